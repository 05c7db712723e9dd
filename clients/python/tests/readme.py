"""Runs the commands and programs of the README, and of the pages that it leads to.

Only the ports and the duration of the chaos differ, and the Rust example is built already.
tests/main_job/readme.rs starts each of these tests.
"""

import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import textwrap
import urllib.request
from contextlib import ExitStack, suppress
from pathlib import Path

import psycopg
import pytest
from servers import until

from triumvir.testing import LocalCluster
from triumvir.testing.cluster import leased_ports

ROOT = Path(__file__).parents[3]
README, TUTORIAL, DEVELOPMENT, SAGAS, OUTBOX, SERVICES, PURCHASE = (
    (ROOT / page).read_text(encoding="utf-8")
    for page in (
        "README.md",
        "docs/tutorial.md",
        "docs/use/development.md",
        "docs/use/sagas.md",
        "docs/use/outbox.md",
        "docs/use/services.md",
        "crates/triumvir-client/examples/purchase.rs",
    )
)


def blocks(page, heading, language="sh"):
    section = page.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(f"```{language}\n(.*?)```", section, re.S)


class Clone:
    """Stands for a clone in which the demo has run. It has a first terminal that stays open, and ports of its own."""

    def __init__(self, directory, stack):
        (directory / "docs").symlink_to(ROOT / "docs")
        (directory / "target/debug").mkdir(parents=True)
        (directory / "target/debug/triumvir").symlink_to(shutil.which("triumvir"))
        self.port, self.web_port = (stack.enter_context(leased_ports()) for _ in range(2))
        environment = {
            # A replica refuses variables of other tests, such as TRIUMVIR_TEST_TEMPLATES.
            **{name: value for name, value in os.environ.items() if not name.startswith("TRIUMVIR_TEST_")},
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "TRIUMVIR_REPLICAS": ",".join(f"127.0.0.1:{self.port + above}" for above in range(3)),
            "XDG_STATE_HOME": str(directory),
        }
        self.options = {"cwd": directory, "env": environment, "text": True}
        self.log = directory / "printed"
        printed = stack.enter_context(self.log.open("a"))
        pipes = {"stdin": subprocess.PIPE, "stdout": printed, "stderr": printed}
        self.terminal = subprocess.Popen(["bash", "-eo", "pipefail"], start_new_session=True, **pipes, **self.options)
        stack.enter_context(self.terminal)
        stack.callback(self.close)

    def close(self):
        with suppress(ProcessLookupError):
            os.killpg(self.terminal.pid, signal.SIGTERM)
        # pytest shows this after a failure.
        for log in [self.log, *self.log.parent.glob("target/*.log")]:
            print(log.read_text())

    def with_own_ports(self, lines):
        lines = re.sub(r"\b740([123])\b", lambda found: str(self.port + int(found[1]) - 1), lines)
        lines = re.sub(r"\b(8000|8080)\b", str(self.web_port), lines)
        return lines.replace("triumvir dev ", f"triumvir dev --port {self.port} ")

    def type(self, lines):
        """Types into the first terminal, which ends if a command fails."""
        print(self.with_own_ports(lines), file=self.terminal.stdin, flush=True)

    def interrupt(self):
        """Stands for Ctrl-C in the first terminal, while `triumvir` runs in its foreground."""
        for status in Path("/proc").glob("[0-9]*/stat"):
            with suppress(OSError):
                if re.match(rf"\d+ \(triumvir\) . {self.terminal.pid} ", status.read_text()):
                    os.kill(int(status.parent.name), signal.SIGINT)

    def wait_for(self, text):
        until(lambda: text in self.log.read_text() or self.terminal.poll() is not None)
        assert text in self.log.read_text()

    def run(self, lines, statuses=(0,)):
        """Runs lines in another terminal, and returns what they print."""
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        ended = subprocess.run(["bash", "-ec", self.with_own_ports(lines)], check=False, **pipes, **self.options)
        assert ended.returncode in statuses, ended.stdout
        return ended.stdout

    def stored(self, participant):
        rows = map(json.loads, self.run(f"triumvir kv scan --at {participant} --output json").splitlines())
        return {row["key"]: row["value"] for row in rows}


@pytest.fixture
def clone(tmp_path):
    with ExitStack() as stack:
        yield Clone(tmp_path, stack)


def query(database, statement):
    with psycopg.connect(dbname=database) as connection:
        return connection.execute(statement).fetchall()


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def test_the_three_uses_of_the_readme(clone):
    [deploy] = blocks(README, "Deploy three nodes")
    connect, buy = blocks(README, "Connect participants through gRPC")
    [rust] = blocks(README, "Connect participants through gRPC", "rust")
    [kill] = blocks(README, "Kill nodes")

    clone.type(deploy + connect)
    assert until(lambda: clone.run("triumvir cluster status", statuses=(0, 6)).count("up 3/3") == 2)

    assert textwrap.indent(rust, "    ") in PURCHASE
    buy = buy.replace("cargo run --example purchase --", '"$PURCHASE"')
    assert re.search(r"^chair +1$", clone.run(buy), re.M)
    # The second purchase finds too few chairs.
    clone.run(buy.splitlines()[1], statuses=(2,))
    assert list(clone.stored("orders").values()) == ["two chairs"]
    assert clone.stored("inventory") == {"chair": 1}

    # With the README's seed, the first fault kills the leader within two seconds.
    clone.terminal.communicate(kill.replace("--for 1m", "--for 6s"))
    assert clone.terminal.returncode == 0
    assert re.search(r"^GOOD +[1-9][\d,]* committed.*^kill leader", clone.log.read_text(), re.M | re.S)
    assert not any(listens(clone.port + above) for above in range(3))


def test_a_row_of_the_outbox_reaches_a_webhook(clone):
    start, order = blocks(OUTBOX, "Try it")
    [received] = re.findall("The first terminal prints `(.*?)`", OUTBOX)
    clone.type(start)
    clone.wait_for("The cluster is ready")
    clone.run(order)
    clone.wait_for(received)
    assert query("shop", "select * from orders") == [(42, "book")]
    assert until(lambda: query("shop", "select id from triumvir_outbox") == [])


def test_a_service_refuses_the_sixth_payment(clone):
    def paid():
        with urllib.request.urlopen(f"http://127.0.0.1:{clone.web_port}/accounts/ann") as answer:
            return json.load(answer)

    start, order = blocks(SERVICES, "Try it")
    clone.type(start)
    clone.wait_for("The cluster is ready")
    assert until(lambda: listens(clone.web_port))
    for number in "12345":
        clone.run(order.replace("put:1=", f"put:{number}="))
    assert "no-money" in clone.run(order.replace("put:1=", "put:6="), statuses=(3,))
    assert clone.stored("orders") == dict.fromkeys("12345", "book")
    assert until(lambda: paid() == 100)

    # The same lines start both again, with their data.
    clone.interrupt()
    clone.type(f"kill $!\nwait\n{start}")
    assert until(lambda: clone.log.read_text().count("The cluster is ready") == 2 and listens(clone.web_port))
    assert "no-money" in clone.run(order.replace("put:1=", "put:7="), statuses=(3,))
    assert clone.stored("orders") == dict.fromkeys("12345", "book")


def test_the_orders_of_the_readme_are_in_both_databases():
    [commands] = re.findall(r"```sh\n(createdb.*?)```", README, re.S)
    [program] = blocks(DEVELOPMENT, "A first program", "python")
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
