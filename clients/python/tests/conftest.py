"""The shop's databases on the server that `servers.py` finds, and a cluster for them."""

import json
import os
import signal
import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
import servers
from gateway import post

from triumvir import sql
from triumvir.registered import sources
from triumvir.testing import LocalCluster
from triumvir.testing.cluster import program
from triumvir.testing.fixtures import triumvir_cluster, triumvir_fake, triumvir_server, triumvir_server_participants  # noqa: F401
from triumvir.transactions import terms

TABLES = {
    "orders": ["create table placed_orders (number int primary key, item text not null)"],
    "stock": [
        "create table items (name text primary key, in_stock int not null)",
        "insert into items values ('book', 10)",
    ],
}


def pytest_terminal_summary(terminalreporter, config):
    if config.args == config.getini("testpaths"):
        count = len(list(Path(__file__).parent.glob("test_*.py")))
        terminalreporter.write_line(f"Left out: the {count} files clients/python/tests/test_*.py, which need servers.")
        terminalreporter.write_line(
            "Run them, and any test that lacks a library, with `cargo xtask test --lane python`."
        )


class Shop:
    """What is in the databases."""

    def query(self, database: str, query: str) -> list:
        with servers.connect(database) as connection:
            return [row[0] for row in connection.execute(query)]

    def orders(self) -> list[int]:
        return self.query("orders", "select number from placed_orders order by number")

    def books(self) -> int:
        return self.query("stock", "select in_stock from items where name = 'book'")[0]

    def prepared(self) -> list[str]:
        """What stays prepared. The cluster answers an abort before the databases have undone their work."""
        return servers.left_prepared()


@pytest.fixture(scope="session")
def triumvir_participants():
    servers.create_tables()
    return {**{name: servers.url(name) for name in TABLES}, "keys": "kv", "spare": "kv"}


@pytest.fixture(autouse=True)
def patient_cluster(request, monkeypatch):
    """Gives prompt work another name, which the cluster does not abort after a pause of two seconds."""
    if "real_promise" not in request.fixturenames:
        monkeypatch.setattr(terms, "PROMPT", "patient")
        monkeypatch.setattr(sql, "PROMPT", "patient")
        monkeypatch.setattr(sql, "MYSQL_PROMPT", "")


@pytest.fixture(autouse=True)
def patient_pools(monkeypatch):
    """A slow machine takes long to open a connection, and tests count the attempts."""
    monkeypatch.setattr(sources, "POOL_TIMEOUT", 600)
    monkeypatch.setattr(sources, "BRIEF_TIMEOUT", 600)
    monkeypatch.setattr("triumvir.sql.opening.FURTHER_TIMEOUT", 600)


@pytest.fixture
def real_promise():
    """For tests that any number of retries cannot fail."""


@pytest.fixture
def offers(triumvir_cluster):  # noqa: F811
    """A new cluster makes its first offers for carried votes after some seconds."""

    def has_offers(replica):
        _, answer = post(replica, "/v1/transactions?carries=true", {"participants": servers.DATABASES})
        return all("carried" in one for one in answer.get("participants", [{}]))

    assert not servers.can_carry() or servers.until(lambda: all(map(has_offers, triumvir_cluster.replicas)))


@pytest.fixture
def nobody():
    """An address that refuses connections. No other process can take it."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{bound.getsockname()[1]}"


@pytest.fixture
def shop():
    for database, statements in TABLES.items():
        with servers.connect(database) as connection, connection.transaction():
            connection.execute("drop table if exists placed_orders, items")
            for statement in statements:
                connection.execute(statement)
    shop = Shop()
    yield shop
    assert shop.prepared() == []


@pytest.fixture
def stack(request, triumvir_cluster):  # noqa: F811
    """The driver that the test names as a parameter. Afterwards, nothing may stay prepared."""
    request.param.open()
    yield request.param
    request.param.close()
    assert servers.left_prepared() == []


def environment_for(cluster: LocalCluster) -> dict[str, str]:
    first = int(cluster.replicas[0].rpartition(":")[2]) - 100
    replicas = ",".join(f"127.0.0.1:{port}" for port in range(first, first + 3))
    # A server refuses variables that it does not know.
    own = {name: value for name, value in os.environ.items() if not name.startswith("TRIUMVIR_TEST_")}
    return {**own, "TRIUMVIR_REPLICAS": replicas}


def run(cluster: LocalCluster, *command: str) -> str:
    """Runs a command of the program `triumvir`, and returns what it prints."""
    environment = environment_for(cluster)
    return subprocess.run([program(), *command], env=environment, stdout=subprocess.PIPE, check=False, text=True).stdout


def leader(cluster: LocalCluster) -> int:
    """Its process."""
    leaders: list[int] = []
    while len(leaders) != 1:
        status = json.loads(run(cluster, "cluster", "status", "--output", "json"))
        leaders = [replica["pid"] for replica in status["replicas"] if replica["role"] == "leader"]
    return leaders[0]


def kill_leader(cluster: LocalCluster) -> None:
    """`triumvir dev` starts it again after 3 seconds."""
    os.kill(leader(cluster), signal.SIGKILL)


@contextmanager
def stopped(cluster: LocalCluster, participant: str):
    """Stops the process of a participant."""

    def is_wanted(process):
        try:
            return wanted in (process / "cmdline").read_bytes()
        except OSError:
            return False

    port = int(cluster.replicas[0].rpartition(":")[2]) - 100
    wanted = f"--name\0{participant}\0--replicas\000127.0.0.1:{port},".encode()
    [process] = [int(process.name) for process in Path("/proc").glob("[0-9]*") if is_wanted(process)]
    os.kill(process, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(process, signal.SIGCONT)


@contextmanager
def away(cluster: LocalCluster, participant: str):
    """Stops a participant. Begins when all replicas say that it is away, and ends when none does."""

    def reasons():
        answers = (post(one, "/v1/transactions", {"participants": [participant]})[1] for one in cluster.replicas)
        return [answer.get("code") == "TV0057" for answer in answers]

    try:
        with stopped(cluster, participant):
            assert servers.until(lambda: all(reasons()))
            yield
    finally:
        assert servers.until(lambda: not any(reasons()))
