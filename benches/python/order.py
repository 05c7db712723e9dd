"""Orders over two PostgreSQL databases through the package for Python, beside an earlier revision of it.

    python benches/python/order.py REVISION

It needs psycopg, a cluster with the participants `orders` and `stock`, and their server in PGHOST, PGPORT and PGUSER.
If `stock` is on a second server, STOCK_PORT has its port. It replaces the table `bench` in both databases.
"""

from __future__ import annotations

import functools
import inspect
import os
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from pathlib import Path

import psycopg

ROOT = Path(__file__).resolve().parents[2]
# The package, and its place in 3045b71.
SOURCES = ("clients/python/src", "crates/triumvir-python/src")
DATABASES = ("orders", "stock")
PAIRS = 9
SECONDS = 1.5


def connect(name: str) -> psycopg.Connection:
    return psycopg.connect(dbname=name, port=os.environ.get("STOCK_PORT") if name == "stock" else None)


def rate(clients: int) -> float:
    """Orders in a second, with the package in PYTHONPATH. Each client is a thread with its own connections."""
    from triumvir import Transaction, Triumvir

    own = threading.local()
    # An earlier revision gets the connection in each block.
    is_registered = "databases" in inspect.signature(Triumvir).parameters
    pools = {name: functools.partial(lambda name: nullcontext(own.connections[name]), name) for name in DATABASES}

    @(Triumvir(databases=pools) if is_registered else Triumvir()).transaction
    def place(transaction: Transaction) -> None:
        for name, pool in pools.items():
            with transaction.at(name) if is_registered else transaction.at(name, pool()) as connection:
                connection.execute("insert into bench values (1)")

    def client(connections: dict[str, psycopg.Connection]) -> float:
        own.connections = connections
        place()
        began, orders = time.monotonic(), 0
        while time.monotonic() < began + SECONDS:
            place()
            orders += 1
        return orders / (time.monotonic() - began)

    connections = [{name: connect(name) for name in DATABASES} for _ in range(clients)]
    with ThreadPoolExecutor(clients) as threads:
        return sum(threads.map(client, connections))


def measure(source: Path, clients: int) -> float:
    command = [sys.executable, __file__, "--clients", str(clients)]
    return float(subprocess.check_output(command, env={**os.environ, "PYTHONPATH": str(source)}))


def compare(revision: str) -> None:
    for name in DATABASES:
        with connect(name) as connection:
            connection.execute("drop table if exists bench; create table bench (n int)")
    with tempfile.TemporaryDirectory() as earlier:
        source = subprocess.check_output(["git", "ls-tree", "--name-only", revision, *SOURCES], cwd=ROOT, text=True)
        archive = subprocess.check_output(["git", "archive", revision, source.strip()], cwd=ROOT)
        subprocess.run(["tar", "-x", "-C", earlier], input=archive, check=True)
        old, new = Path(earlier, source.strip()), ROOT / SOURCES[0]
        for clients in (1, 16):
            orders = [(old, new) if pair % 2 else (new, old) for pair in range(PAIRS)]
            pairs = [{source: measure(source, clients) for source in order} for order in orders]
            ratios = sorted(pair[new] / pair[old] for pair in pairs)
            rates = [round(statistics.median(pair[source] for pair in pairs)) for source in (new, old)]
            print(
                f"{clients} clients: {rates[0]} orders/s against {rates[1]}; "
                f"ratio {statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})"
            )


if __name__ == "__main__":
    if sys.argv[1:2] == ["--clients"]:
        print(rate(int(sys.argv[2])))
    elif len(sys.argv) == 2:
        compare(sys.argv[1])
    else:
        sys.exit(__doc__)
