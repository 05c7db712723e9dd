"""What an order over two PostgreSQL databases costs through Triumvir, beside plain and bare prepared commits.

    python benches/python/cost.py

It needs psycopg, the package, and the README's cluster with the participants `orders` and `stock`. It replaces the
table `bench` in both databases.
"""

from __future__ import annotations

import statistics
import time
import uuid
from contextlib import nullcontext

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


@Triumvir().transaction
def through_triumvir(transaction: Transaction, connections: Connections) -> None:
    for name, connection in connections.items():
        with transaction.at(name, nullcontext(connection)):
            connection.execute(INSERT)


WAYS = {"two plain commits": plain_commits, "bare prepared transactions": bare_prepared, "Triumvir": through_triumvir}


def median_millis(way: str, connections: Connections) -> float:
    times = []
    end = time.monotonic() + SECONDS
    while (began := time.monotonic()) < end:
        WAYS[way](connections)
        times.append(time.monotonic() - began)
    return 1000 * statistics.median(times)


def main() -> None:
    connections = {name: psycopg.connect(dbname=name) for name in DATABASES}
    for connection in connections.values():
        connection.execute("drop table if exists bench; create table bench (n int)")
        connection.commit()
    rounds = [{way: median_millis(way, connections) for way in WAYS} for _ in range(ROUNDS)]
    for way in WAYS:
        times = sorted(one[way] for one in rounds)
        print(f"{way}: {statistics.median(times):.2f} ms ({times[0]:.2f} to {times[-1]:.2f})")


if __name__ == "__main__":
    main()
