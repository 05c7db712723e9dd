"""Runs the snippets in the README and sagas.md, on a server without databases. Only the cluster's ports differ."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import servers

from triumvir.testing import LocalCluster

README = (Path(__file__).parents[3] / "README.md").read_text(encoding="utf-8")
SAGAS = (Path(__file__).parents[3] / "docs/use/sagas.md").read_text(encoding="utf-8")


def test_the_orders_are_in_both_databases():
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
        assert servers.left_prepared() == []
    assert servers.query("orders", "select * from placed_orders order by 1") == [(1, "book"), (42, "book")]
    assert servers.query("stock", "select * from items") == [("book", 8)]
