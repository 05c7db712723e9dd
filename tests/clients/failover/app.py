"""Runs local steps, and a transaction for each line of its input, while its database server fails over.

Its argument is `python` for threads, or `asyncio`.
"""

import asyncio
import functools
import os
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import asyncpg
import psycopg
import pymysql

from triumvir import AlreadyDone, AsyncTriumvir, Driver, Refused, Triumvir, Unknown

KIND = sys.argv[1]
IS_POSTGRES = os.environ["DATABASE"] == "postgres"
SERVER = {"host": "127.0.0.1", "port": int(os.environ["DATABASE_PORT"]), "user": "app"}
DATABASES = ("orders", "stock")
POLICY = {"timeout": 3, "pause_max": 1}
ATTEMPTS_AT_ONCE = 8


def connect(database):
    if IS_POSTGRES:
        return psycopg.connect(**SERVER, dbname=database)
    return pymysql.connect(**SERVER, database=database, ssl_disabled=True)


async def connect_async(database):
    if IS_POSTGRES:
        return await asyncpg.connect(**SERVER, database=database)
    return InThread(await asyncio.to_thread(connect, database))


class InThread(Driver):
    """PyMySQL for asyncio, because the package has no such driver for MariaDB."""

    def __init__(self, connection):
        self.connection, self.thread = connection, ThreadPoolExecutor(1)

    def call(self, function):
        return asyncio.wrap_future(self.thread.submit(function))

    def execute(self, statement):
        def execute():
            with self.connection.cursor() as cursor:
                cursor.execute(statement)
                return (cursor.fetchone() or [None])[0]

        return self.call(execute)

    def handle(self, block):
        return self

    def rollback(self):
        return self.call(self.connection.rollback)

    def release(self, close):
        return self.call(self.connection.close)


def insert(database, name):
    statement = f"insert into effects values ('{name}')"
    return (database if KIND == "asyncio" else database.cursor()).execute(statement)


def refuse_if_asked(step):
    if step.input is False:
        raise Refused("the input is false")


def blocks(transaction, verb, name):
    yield transaction.at("orders", once=(KIND, name) if verb == "once" else None)
    if verb not in ("single", "one-phase"):
        yield transaction.at("stock")


@contextmanager
def reporting(name):
    outcome = "committed"
    try:
        yield
    except Exception as error:
        traceback.print_exc()
        outcome = {AlreadyDone: "already", Unknown: "unknown"}.get(type(error), "failed")
    # One write, so that the lines of two threads do not mix.
    os.write(sys.stdout.fileno(), f"order {name} {outcome}\n".encode())


def with_threads():
    databases = {name: functools.partial(connect, name) for name in DATABASES}
    triumvir, one_phase = Triumvir(databases=databases), Triumvir(databases=databases, one_phase=True)
    saga = triumvir.saga(KIND)

    @saga.local("orders", **POLICY)
    def write(step, orders):
        insert(orders, step.saga_key)

    @write.undo
    def undo(step, orders):
        insert(orders, f"undo {step.saga_key}")

    @saga.local("orders", **POLICY)
    def check(step, orders):
        refuse_if_asked(step)

    def order(transaction, verb, name):
        for block in blocks(transaction, verb, name):
            with block as database:
                insert(database, name)

    def handle(verb, name):
        with reporting(name):
            (one_phase if verb == "one-phase" else triumvir).transact(order, verb, name)

    with saga.working(ATTEMPTS_AT_ONCE):
        for line in sys.stdin:
            threading.Thread(target=handle, args=line.split()).start()


async def with_asyncio():
    databases = {name: functools.partial(connect_async, name) for name in DATABASES}
    triumvir, one_phase = AsyncTriumvir(databases=databases), AsyncTriumvir(databases=databases, one_phase=True)
    saga = triumvir.saga(KIND)

    @saga.local("orders", **POLICY)
    async def write(step, orders):
        await insert(orders, step.saga_key)

    @write.undo
    async def undo(step, orders):
        await insert(orders, f"undo {step.saga_key}")

    @saga.local("orders", **POLICY)
    async def check(step, orders):
        refuse_if_asked(step)

    async def order(transaction, verb, name):
        for block in blocks(transaction, verb, name):
            async with block as database:
                await insert(database, name)

    async def handle(verb, name):
        with reporting(name):
            await (one_phase if verb == "one-phase" else triumvir).transact(order, verb, name)

    tasks = []
    async with saga.working(ATTEMPTS_AT_ONCE):
        while line := await asyncio.to_thread(sys.stdin.readline):
            tasks.append(asyncio.create_task(handle(*line.split())))
        await asyncio.gather(*tasks)


if KIND == "asyncio":
    asyncio.run(with_asyncio())
else:
    with_threads()
