"""The shop's databases on the PostgreSQL server that PGHOST, PGPORT and PGUSER name, and a cluster for them."""

import json
import os
import signal
import subprocess
import time

import psycopg
import pytest

from triumvir.testing import LocalCluster
from triumvir.testing.cluster import program

TABLES = {
    "orders": ["create table placed_orders (number int primary key, item text not null)"],
    "stock": [
        "create table items (name text primary key, in_stock int not null)",
        "insert into items values ('book', 10)",
    ],
}


class Shop:
    """What is in the databases."""

    def query(self, database: str, query: str) -> list:
        with psycopg.connect(dbname=database, autocommit=True) as connection:
            return [row[0] for row in connection.execute(query)]

    def orders(self) -> list[int]:
        return self.query("orders", "select number from placed_orders order by number")

    def books(self) -> int:
        return self.query("stock", "select in_stock from items where name = 'book'")[0]

    def prepared(self) -> list[str]:
        """What stays prepared. The cluster answers an abort before the databases have undone their work."""
        query = "select gid from pg_prepared_xacts where gid like 'triumvir/%'"
        # After ten minutes, the adapters would roll it back also without an abort.
        until = time.monotonic() + 90
        while (names := self.query("orders", query)) and time.monotonic() < until:
            time.sleep(0.02)
        return names


@pytest.fixture(scope="session")
def triumvir_participants():
    server = "{PGUSER}@{PGHOST}:{PGPORT}".format_map(os.environ)
    urls = {name: f"postgres://{server}/{name}" for name in TABLES}
    return {**urls, "keys": "kv"}


@pytest.fixture
def shop():
    for database, statements in TABLES.items():
        with psycopg.connect(dbname=database) as connection:
            connection.execute("drop table if exists placed_orders, items")
            for statement in statements:
                connection.execute(statement)
    shop = Shop()
    yield shop
    assert shop.prepared() == []


def run(cluster: LocalCluster, *command: str) -> str:
    """Runs a command of the program `triumvir`, and returns what it prints."""
    first = int(cluster.replicas[0].rpartition(":")[2]) - 100
    replicas = ",".join(f"127.0.0.1:{port}" for port in range(first, first + 3))
    environment = {**os.environ, "TRIUMVIR_REPLICAS": replicas}
    return subprocess.run([program(), *command], env=environment, stdout=subprocess.PIPE, check=False, text=True).stdout


def kill_leader(cluster: LocalCluster) -> None:
    """Kills the leader with SIGKILL. `triumvir dev` starts it again after 3 seconds."""
    leaders: list[int] = []
    while len(leaders) != 1:
        status = json.loads(run(cluster, "cluster", "status", "--output", "json"))
        leaders = [replica["pid"] for replica in status["replicas"] if replica["role"] == "leader"]
    os.kill(leaders[0], signal.SIGKILL)
