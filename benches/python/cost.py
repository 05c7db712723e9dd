"""What an order over two PostgreSQL databases costs through Triumvir, beside plain and bare prepared commits.

    python benches/python/cost.py

It needs psycopg, the package, and the README's cluster with the participants `orders` and `stock`. It replaces the
table `bench` in both databases.
"""

from __future__ import annotations

import statistics
import time
import uuid
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial

import psycopg

from triumvir import Transaction, Triumvir

DATABASES = ("orders", "stock")
INSERT = "insert into bench values (1)"
ROUNDS = 9
SECONDS = 2

Connections = dict[str, psycopg.Connection]


def plain_commits(connections: Connections) -> None:
    for connection in connections.values():
        connection.execute(INSERT)
        connection.commit()


def bare_prepared(connections: Connections) -> None:
    """Nobody would finish these if the program died."""
    for connection in connections.values():
        connection.tpc_begin(f"bench-{uuid.uuid4()}")
        connection.execute(INSERT)
        connection.tpc_prepare()
    for connection in connections.values():
        connection.tpc_commit()


def through_triumvir(transaction: Transaction) -> None:
    for name in DATABASES:
        with transaction.at(name) as connection:
            connection.execute(INSERT)


def median_millis(way: Callable[[], None]) -> float:
    times = []
    end = time.monotonic() + SECONDS
    while (began := time.monotonic()) < end:
        way()
        times.append(time.monotonic() - began)
    return 1000 * statistics.median(times)


def main() -> None:
    connections = {name: psycopg.connect(dbname=name) for name in DATABASES}
    for connection in connections.values():
        connection.execute("drop table if exists bench; create table bench (n int)")
        connection.commit()
    triumvir = Triumvir(databases={name: partial(nullcontext, one) for name, one in connections.items()})
    ways: dict[str, Callable[[], None]] = {
        "two plain commits": partial(plain_commits, connections),
        "bare prepared transactions": partial(bare_prepared, connections),
        "Triumvir": triumvir.transaction(through_triumvir),
    }
    rounds = [{name: median_millis(way) for name, way in ways.items()} for _ in range(ROUNDS)]
    for way in ways:
        times = sorted(one[way] for one in rounds)
        print(f"{way}: {statistics.median(times):.2f} ms ({times[0]:.2f} to {times[-1]:.2f})")


if __name__ == "__main__":
    main()
