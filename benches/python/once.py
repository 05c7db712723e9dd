"""Transactions over two PostgreSQL databases through the package for Python, with and without `once`.

    python benches/python/once.py

It needs psycopg and the package, the program `triumvir` in PATH, and the databases `orders` and `stock` at the server
in PGHOST, PGPORT and PGUSER. It starts a cluster, and replaces the table `bench` in both databases.
"""

from __future__ import annotations

import os
import statistics
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext

import psycopg

from triumvir import Transaction, Triumvir
from triumvir.testing import LocalCluster

DATABASES = ("orders", "stock")
PAIRS = 9
SECONDS = 2.0

Connections = dict[str, psycopg.Connection]


def rate(triumvir: Triumvir, clients: list[Connections], with_once: bool) -> float:
    """Transactions in a second. Each client is a thread with its own connections."""

    @triumvir.transaction
    def receive(transaction: Transaction, connections: Connections, message: str) -> None:
        for name, connection in connections.items():
            once = ("bench", message) if with_once and name == DATABASES[0] else None
            with transaction.at(name, nullcontext(connection), once=once):
                connection.execute("insert into bench values (1)")

    def client(connections: Connections) -> float:
        began, count = time.monotonic(), 0
        while time.monotonic() < began + SECONDS:
            receive(connections, f"{uuid.uuid4()}/events/1")
            count += 1
        return count / (time.monotonic() - began)

    with ThreadPoolExecutor(len(clients)) as threads:
        return sum(threads.map(client, clients))


def compare(triumvir: Triumvir, count: int) -> None:
    clients = [{name: psycopg.connect(dbname=name) for name in DATABASES} for _ in range(count)]
    rate(triumvir, clients, with_once=True)
    orders = [(False, True) if pair % 2 else (True, False) for pair in range(PAIRS)]
    pairs = [{with_once: rate(triumvir, clients, with_once) for with_once in order} for order in orders]
    ratios = sorted(pair[True] / pair[False] for pair in pairs)
    rates = [round(statistics.median(pair[with_once] for pair in pairs)) for with_once in (True, False)]
    print(
        f"{count} clients: {rates[0]} transactions/s with `once` against {rates[1]}; "
        f"ratio {statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})"
    )


def main() -> None:
    for name in DATABASES:
        with psycopg.connect(dbname=name) as connection:
            connection.execute("drop table if exists bench; create table bench (n int)")
    server = "postgres://{PGUSER}@{PGHOST}:{PGPORT}/".format_map(os.environ)
    with LocalCluster({name: server + name for name in DATABASES}) as cluster:
        for count in (1, 16):
            compare(Triumvir(cluster.replicas), count)


if __name__ == "__main__":
    main()
