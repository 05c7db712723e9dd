"""Asks a running export for its state and progress, and an ended one in a table: python progress.py NUMBER

The table `saga_history` is in the database `orders`.
"""

import sys
import time
from typing import Any

import psycopg
from psycopg.types.json import Jsonb

from triumvir import Call, Step, Triumvir

triumvir = Triumvir(databases={"orders": lambda: psycopg.connect(dbname="orders")})
export = triumvir.saga("export", history="archive")
archive = triumvir.saga("archive")


@export.call
def write(call: Call) -> str:
    # After a failure, the next attempt goes on from the last heartbeat.
    for page in range(call.progress or 0, call.input["pages"]):
        time.sleep(0.1)  # Here, write the page.
        call.heartbeat(page + 1)
    return f"export-{call.saga_key}.csv"


@archive.local("orders")
def store(step: Step, orders: psycopg.Connection[Any]) -> None:
    ended = step.input
    orders.execute("insert into saga_history values (%s, %s, %s)", [ended["name"], ended["state"], Jsonb(ended)])


def archived(key: str) -> str | None:
    """The table keeps a saga for longer than the cluster does, and SQL can search it."""
    query = "select state || ': ' || coalesce(saga #>> '{results,write}', 'no file') from saga_history where name = %s"
    with psycopg.connect(dbname="orders") as orders:
        row = orders.execute(query, [export.handle(key).name]).fetchone()
    return row[0] if row else None


def running(key: str) -> str:
    """The cluster answers this, so it needs no worker."""
    found = export.handle(key).describe()
    if found.step is None:
        return found.state
    return f"{found.state} at {found.step}: page {found.progress or 0} of {found.input['pages']}"


if __name__ == "__main__":
    with psycopg.connect(dbname="orders") as orders:
        orders.execute("create table if not exists saga_history (name text, state text, saga jsonb)")
    export.start(key := sys.argv[1], {"pages": 15})
    with export.working(), archive.working():
        while not (end := archived(key)):
            print(running(key))
            time.sleep(0.3)
        print(end)
