"""The three steps of `saga.py`, and how Triumvir runs them. As a program, it is the worker."""

import functools
import os
import threading
from contextlib import nullcontext

import psycopg

from triumvir import Step, Transaction, Triumvir

THREADS = 8
TABLES = {
    "orders": "create table placed (number int); create table paid (number int)",
    "stock": "create table shipped (number int); create table items (id int primary key, taken int);"
    "insert into items select generate_series(0, 999), 0",
}
# What each step does in each database. No statement is idempotent.
STEPS = {
    "reserve": {
        "orders": "insert into placed values (%s)",
        "stock": "update items set taken = taken + 1 where id = mod(%s, 1000)",
    },
    "pay": {"orders": "insert into paid values (%s)"},
    "ship": {"stock": "insert into shipped values (%s)"},
}
# Each of these is the number of orders.
COUNTS = {
    "orders": "select count(*) from placed union select count(*) from paid",
    "stock": "select sum(taken) from items union select count(*) from shipped",
}

thread = threading.local()


def connection(database: str) -> psycopg.Connection:
    """Each thread keeps its own."""
    kept: dict[str, psycopg.Connection] = vars(thread)
    if database not in kept:
        kept[database] = psycopg.connect(os.environ[f"{database.upper()}_URL"])
    return kept[database]


def lend(database: str) -> nullcontext[psycopg.Connection]:
    return nullcontext(connection(database))


triumvir = Triumvir(databases={name: functools.partial(lend, name) for name in TABLES})
order = triumvir.saga("order")


def write(transaction: Transaction, name: str, number: int) -> None:
    for database, statement in STEPS[name].items():
        with transaction.at(database) as opened:
            opened.execute(statement, [number])


def run_step(name: str, step: Step) -> None:
    write(step, name, step.input)


def with_saga(number: int) -> None:
    order.start(number, number).wait(60)


def without_saga(number: int) -> None:
    for name in STEPS:
        triumvir.transact(write, name, number)


if __name__ == "__main__":
    for name in STEPS:
        order.step(name=name)(functools.partial(run_step, name))
    order.work(THREADS)
