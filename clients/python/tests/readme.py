"""Runs the commands and programs of the README, the tutorial and sagas.md. Only the cluster's ports differ."""

import os
import re
import shlex
import signal
import subprocess
import sys
import urllib.request
from contextlib import suppress
from pathlib import Path

import psycopg

from triumvir.testing import LocalCluster
from triumvir.testing.cluster import leased_ports

ROOT = Path(__file__).parents[3]
README, TUTORIAL, SAGAS = (
    (ROOT / page).read_text(encoding="utf-8") for page in ("README.md", "docs/tutorial.md", "docs/use/sagas.md")
)


def query(database, statement):
    with psycopg.connect(dbname=database) as connection:
        return connection.execute(statement).fetchall()


def test_the_orders_of_the_readme_are_in_both_databases():
    [commands] = re.findall(r"```sh\n(createdb.*?)```", README, re.S)
    [program] = re.findall(r"```python\n(.*?)```", README, re.S)
    *setup, dev = commands.splitlines()
    subprocess.run(["sh", "-ec", "\n".join(setup)], check=True)
    binary, command, *options = shlex.split(dev)
    assert (binary, command, {*options[::2]}) == ("triumvir", "dev", {"--participant"})
    with LocalCluster(dict(option.split("=") for option in options[1::2])) as cluster:
        environment = {**os.environ, "TRIUMVIR_REPLICAS": ",".join(cluster.replicas)}
        subprocess.run([sys.executable, "-c", program], env=environment, check=True)
        [saga] = re.findall(r"```python\n(.*?)```", SAGAS, re.S)
        printed = subprocess.check_output([sys.executable, "-c", saga], env=environment, text=True).split()
        assert (printed[:2], printed[-1]) == (["done", "refunding"], "undone")
    assert query("orders", "select * from placed_orders order by 1") == [(1, "book"), (42, "book")]
    assert query("stock", "select * from items") == [("book", 8)]
    assert query("stock", "select gid from pg_prepared_xacts") == []


def test_the_tutorial_ends_as_it_says(tmp_path):
    # The first step builds the program and installs psycopg. The tests have done that.
    steps = TUTORIAL.split("\n## 2. ")[1]
    for name, program in re.findall(r"as `(\w+\.py)`:\n\n```python\n(.*?)```", steps, re.S):
        (tmp_path / name).write_text(program)
    *commands, clean_up = re.findall(r"```sh\n(.*?)```", steps, re.S)
    log = tmp_path / "printed"
    with leased_ports() as port, log.open("w") as printed:
        # The shell waits for a line before it cleans up.
        script = "".join(commands).replace("triumvir dev ", f"triumvir dev --port {port} ")
        script = f"{{\n{script}}} >&2\necho done\nread _\n{clean_up}"
        environment = {
            **os.environ,
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "TRIUMVIR_REPLICAS": ",".join(f"127.0.0.1:{port + above}" for above in range(3)),
            "REPLICAS": ",".join(f"127.0.0.1:{port + 100 + above}" for above in range(3)),
            "XDG_STATE_HOME": str(tmp_path),
        }
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": printed}
        shell = subprocess.Popen(
            ["bash", "-ec", script], cwd=tmp_path, env=environment, start_new_session=True, **pipes
        )
        try:
            assert shell.stdout.readline() == b"done\n", log.read_text()
            check_the_end_of_the_tutorial(log.read_text(), (tmp_path / "dev.log").read_text())
            shell.communicate(b"\n")
            assert shell.returncode == 0, log.read_text()
        finally:
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGTERM)


def check_the_end_of_the_tutorial(printed, log_of_dev):
    for line in ("placed order 1", "order 2 is refused: pen is sold out", "placed order 3"):
        assert line in printed
    [(txn,)] = query("tutorial_orders", "select txn from placed_orders where number = 3")
    assert re.search(f"transaction +{txn}\n.*\noutcome +committed", printed), printed
    assert "SIGKILL" in log_of_dev
    [console] = re.findall(r"what fails: (\S+)", printed)
    with urllib.request.urlopen(console) as page:
        assert b"stock" in page.read()
    assert query("tutorial_orders", "select number, item from placed_orders order by 1") == [
        (1, "book"),
        (3, "book"),
        (4, "book"),
    ]
    assert query("tutorial_stock", "select * from items order by 1") == [("book", 7), ("pen", 0)]
    assert query("tutorial_stock", "select gid from pg_prepared_xacts") == []
