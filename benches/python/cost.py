"""What an order over two PostgreSQL databases costs through Triumvir, beside plain and bare prepared commits.

    PYTHONPATH=clients/python/client/src python benches/python/cost.py BINARY

It needs psycopg and the programs of PostgreSQL. It starts one server, and three replicas that host the adapters.
"""

import argparse
import time
import uuid
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from statistics import median

import psycopg
from lab import Postgres, Replicas, in_turns, new_lab, row, spread

from triumvir import Transaction, Triumvir

DATABASES = ("orders", "stock")
INSERT = "insert into bench values (1)"

type Connections = dict[str, psycopg.Connection]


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


def in_blocks(transaction: Transaction, with_once: bool) -> None:
    for name in DATABASES:
        once = ("bench", str(uuid.uuid4())) if with_once and name == DATABASES[0] else None
        with transaction.at(name, once=once) as connection:
            connection.execute(INSERT)


def median_millis(order: Callable[[], None], seconds: float) -> float:
    times = []
    end = time.monotonic() + seconds
    while (began := time.monotonic()) < end:
        order()
        times.append(time.monotonic() - began)
    return 1000 * median(times)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, metavar="BINARY", help="triumvir")
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--seconds", type=float, default=1, help="of each run")
    parser.add_argument("--port", type=int, default=23700, help="the first of seven")
    args = parser.parse_args()
    with new_lab(args.port) as lab:
        server = Postgres(lab, flags=["--max_prepared_transactions=100"])
        for name in DATABASES:
            server.sql("postgres", f"create database {name}")
            server.sql(name, "create table bench (n int)")
        replicas = Replicas(lab, "replica", args.binary, {name: server.url(name) for name in DATABASES})
        connections = {name: lab.enter_context(psycopg.connect(server.url(name))) for name in DATABASES}
        lenders = {name: partial(nullcontext, connection) for name, connection in connections.items()}
        through_triumvir = Triumvir(replicas.http, databases=lenders).transaction(in_blocks)
        ways: dict[str, Callable[[], None]] = {
            "two plain commits": partial(plain_commits, connections),
            "bare prepared transactions": partial(bare_prepared, connections),
            "through Triumvir": partial(through_triumvir, False),
            "through Triumvir, with `once=` in one database": partial(through_triumvir, True),
        }
        row("way to commit", "median ms")
        for way, times in in_turns(list(ways), args.rounds, lambda way: median_millis(ways[way], args.seconds)).items():
            row(way, spread(times, 1))


if __name__ == "__main__":
    main()
