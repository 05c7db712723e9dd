"""Every supported driver behind one interface, so that each case of the contract is written once.

Programs are coroutines. With a driver for threads they never wait, and run in the calling thread.
"""

import asyncio
import functools
import inspect
from contextlib import ExitStack, asynccontextmanager, closing, contextmanager, nullcontext, suppress
from unittest import mock

import asyncpg
import MySQLdb
import project  # noqa: F401
import psycopg
import psycopg2
import psycopg2.pool
import psycopg_pool
import pymysql
import pytest
import servers
import sqlalchemy
from django.db import connections
from django.db import transaction as plain
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, sessionmaker

import triumvir.django
from triumvir import AsyncTriumvir, Triumvir, guarded
from triumvir.borrowed import blocks
from triumvir.borrowed.branch import Loan


async def done(result):
    return await result if inspect.isawaitable(result) else result


def at_once(coroutine):
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a program for threads has waited")


@asynccontextmanager
async def entered(block, is_async=False):
    if is_async:
        async with block as value:
            yield value
    else:
        with block as value:
            yield value


def borrowed(transaction, database, connection, isolation=None, once=None, lock=()):
    """The block that `atomic` opens on the connection below Django's, here on any connection without autocommit."""

    @contextmanager
    def lent():
        """In a test, the end of Django's block ends the transaction."""
        with ExitStack() as end:
            end.push(lambda error, *_: terms.is_in_test and (connection.rollback if error else connection.commit)())
            yield connection

    terms = Loan(transaction, database, isolation, False, once, lock)
    return blocks.block(terms, lent())


class Stack:
    """A driver that follows PEP 249, with a pool that resets nothing."""

    is_async, is_registered = False, True
    size = 8
    """That of the pools."""

    def __init__(self, name, connect=None, autocommit=False):
        self.name, self.connect, self.autocommit = name, connect, autocommit

    def open(self):
        self.idle = {database: [] for database in servers.DATABASES}
        self.loop = asyncio.new_event_loop()
        self.pools = {database: guarded(self.pool(database)) for database in servers.DATABASES}
        self.client = self.new_client()

    def pool(self, database):
        return functools.partial(self.source, database)

    def new_client(self, *replicas, **options):
        databases = self.pools if self.is_registered else None
        return (AsyncTriumvir if self.is_async else Triumvir)(*replicas, **{"databases": databases, **options})

    def close(self):
        self.client.close()
        self.run(self.close_connections())
        self.loop.run_until_complete(asyncio.sleep(0))
        self.loop.close()

    async def close_connections(self):
        for idle in self.idle.values():
            while idle:
                await done(idle.pop().close())

    def run(self, coroutine):
        return self.loop.run_until_complete(coroutine) if self.is_async else at_once(coroutine)

    async def transact(self, program, client=None):
        work = program if self.is_async else lambda transaction: at_once(program(transaction))
        return await done((client or self.client).transact(work))

    def at(self, transaction, database, **options):
        return entered(transaction.at(database, **options), self.is_async)

    def stray(self, database):
        """A connection from the registered object itself."""
        return entered(self.pools[database](), self.is_async)

    def alone(self, database):
        """A connection outside of any distributed transaction."""
        return entered(self.source(database), self.is_async)

    def take(self, database):
        with suppress(IndexError):
            return self.idle[database].pop()

    def is_closed(self, connection):
        return not connection.open if servers.IS_MYSQL else connection.closed

    @contextmanager
    def source(self, database):
        connection = self.take(database) or self.connect(database)
        try:
            yield connection
        finally:
            if not self.is_closed(connection):
                self.idle[database].append(connection)

    async def execute(self, connection, statement):
        with closing(connection.cursor()) as cursor:
            cursor.execute(statement)
            return cursor.fetchone()[0] if cursor.description else None

    async def begin(self, connection):
        await self.execute(connection, "begin" if self.autocommit else "select count(*) from t")

    async def write(self, connection, number):
        await self.execute(connection, f"insert into t values ({number})")

    async def call(self, connection, method):
        await done(getattr(connection, method)())

    @asynccontextmanager
    async def savepoint(self, connection):
        await self.execute(connection, "savepoint own")
        try:
            yield
        except Exception:
            await self.execute(connection, "rollback to savepoint own")
            raise

    @asynccontextmanager
    async def inner(self, connection):
        """A transaction, as code that knows nothing of Triumvir writes it."""
        if hasattr(connection, "transaction"):
            async with entered(connection.transaction(), self.is_async):
                yield
            return
        await self.execute(connection, "begin")
        try:
            yield
        except Exception:
            await self.execute(connection, "rollback")
            raise
        await self.execute(connection, "commit")


class Borrowed(Stack):
    """A driver as Django lends it. Django itself uses psycopg2 only where psycopg is not installed."""

    is_registered = False

    @asynccontextmanager
    async def at(self, transaction, database, **options):
        with self.source(database) as connection, borrowed(transaction, database, connection, **options):
            yield connection


class Psycopg2Pool(Stack):
    def pool(self, database):
        return psycopg2.pool.ThreadedConnectionPool(1, self.size, dbname=database)

    @contextmanager
    def source(self, database):
        connection = self.pools[database].getconn()
        try:
            yield connection
        finally:
            self.pools[database].putconn(connection)

    stray = Stack.alone

    async def close_connections(self):
        for pool in self.pools.values():
            pool.closed or pool.closeall()

    def inner(self, connection):
        return entered(connection)


class PsycopgPool(Stack):
    def pool(self, database):
        kind = psycopg_pool.AsyncConnectionPool if self.is_async else psycopg_pool.ConnectionPool
        pool = kind(f"dbname={database}", kwargs={"autocommit": True}, min_size=1, max_size=self.size, open=False)
        self.run(done(pool.open()))
        return pool

    def source(self, database):
        return self.pools[database].connection()

    stray = Stack.alone

    async def close_connections(self):
        for pool in self.pools.values():
            await done(pool.close())


class AsyncPsycopg(Stack):
    is_async = True

    @asynccontextmanager
    async def source(self, database):
        connection = self.take(database) or await self.connect(database)
        try:
            yield connection
        finally:
            if not self.is_closed(connection):
                self.idle[database].append(connection)

    async def execute(self, connection, statement):
        cursor = await connection.execute(statement)
        return (await cursor.fetchone())[0] if cursor.description else None

    def savepoint(self, connection):
        return connection.transaction()


class Asyncpg(AsyncPsycopg):
    def is_closed(self, connection):
        return connection.is_closed()

    async def execute(self, connection, statement):
        return await connection.fetchval(statement)

    async def call(self, connection, method):
        await (connection.close() if method == "close" else connection.execute(method))


class AsyncPsycopgPool(PsycopgPool, AsyncPsycopg):
    pass


class AsyncpgPool(Asyncpg):
    def pool(self, database):
        async def create():
            return await asyncpg.create_pool(database=database, min_size=0, max_size=self.size)

        return self.run(create())

    def source(self, database):
        return self.pools[database].acquire()

    stray = Stack.alone

    async def close_connections(self):
        for pool in self.pools.values():
            await pool.close()


class Alchemy(Stack):
    def __init__(self, driver, with_session, is_async=False, autocommit=False):
        name = ["sqlalchemy", driver, "session" if with_session else "connection"]
        super().__init__("-".join(name + ["async"] * is_async + ["autocommit"] * autocommit), None, autocommit)
        self.driver, self.with_session, self.is_async = driver, with_session, is_async

    def open(self):
        server = f"mysql+{self.driver}://shop@127.0.0.1:{servers.MYSQL['port']}"
        server = server if servers.IS_MYSQL else f"postgresql+{self.driver}://"
        create = create_async_engine if self.is_async else sqlalchemy.create_engine
        options = {"isolation_level": "AUTOCOMMIT"} if self.autocommit else {}
        if self.size == 1:
            options.update(pool_size=1, max_overflow=0, pool_timeout=600)
        if self.driver == "pymysql":
            options["connect_args"] = {"ssl_disabled": True}
        self.engines = {database: create(f"{server}/{database}", **options) for database in servers.DATABASES}
        super().open()

    def pool(self, database):
        engine = self.engines[database]
        return (async_sessionmaker if self.is_async else sessionmaker)(engine) if self.with_session else engine

    stray = Stack.alone

    def inner(self, connection):
        return entered(connection.begin(), self.is_async)

    async def close_connections(self):
        for engine in self.engines.values():
            await done(engine.dispose())

    def source(self, database):
        engine = self.engines[database]
        return (AsyncSession if self.is_async else Session)(engine) if self.with_session else engine.connect()

    async def execute(self, connection, statement):
        result = await done(connection.execute(sqlalchemy.text(statement)))
        return result.scalar() if result.returns_rows else None

    @asynccontextmanager
    async def savepoint(self, connection):
        async with entered(connection.begin_nested(), self.is_async):
            yield


class Django(Stack):
    """One block covers both databases."""

    is_registered = False

    async def close_connections(self):
        connections.close_all()

    async def transact(self, program, client=None):
        module = inspect.getmodule(triumvir.django.atomic)
        with mock.patch.object(module, "client", lambda: client) if client else nullcontext():
            return triumvir.django.atomic(*servers.DATABASES)(lambda: at_once(program(triumvir.django.current())))()

    def at(self, transaction, database):
        return self.alone(database)

    @contextmanager
    def source(self, database):
        yield connections[database]

    async def call(self, connection, method):
        # Django refuses its own methods in a block.
        getattr(connection.connection, method)()

    def savepoint(self, connection):
        return entered(plain.atomic(using=connection.alias))


def psycopg2_connection(database, autocommit):
    connection = psycopg2.connect(dbname=database)
    connection.autocommit = autocommit
    return connection


def psycopg_connection(kind, autocommit):
    return lambda name: kind.connect(dbname=name, autocommit=autocommit)


def mysqlclient_connection(autocommit):
    return lambda name: MySQLdb.connect(**servers.MYSQL, db=name, autocommit=autocommit)


def pymysql_connection(autocommit):
    return lambda name: pymysql.connect(**servers.PYMYSQL, database=name, autocommit=autocommit)


# REGISTERED has each library, and VARIANTS has their other modes. The connections of POOLS are those of the first two.
if servers.IS_MYSQL:
    REGISTERED = [
        Stack("pymysql", pymysql_connection(False)),
        Stack("mysqlclient", mysqlclient_connection(True), autocommit=True),
        Alchemy("pymysql", with_session=True),
        Alchemy("mysqldb", with_session=False, autocommit=True),
    ]
    VARIANTS = [
        Stack("pymysql-autocommit", pymysql_connection(True), autocommit=True),
        Stack("mysqlclient-transactions", mysqlclient_connection(False)),
        Alchemy("mysqldb", with_session=False),
        Alchemy("mysqldb", with_session=True, autocommit=True),
    ]
    POOLS = BORROWED = []
else:
    REGISTERED = [
        Stack("psycopg", psycopg_connection(psycopg, False)),
        AsyncPsycopg("psycopg-async", psycopg_connection(psycopg.AsyncConnection, True), autocommit=True),
        Psycopg2Pool("psycopg2"),
        AsyncpgPool("asyncpg", autocommit=True),
        Alchemy("psycopg", with_session=True),
        Alchemy("psycopg2", with_session=False, autocommit=True),
        Alchemy("asyncpg", with_session=True, is_async=True),
        Alchemy("psycopg", with_session=False, is_async=True),
    ]
    VARIANTS = [
        Stack("psycopg-autocommit", psycopg_connection(psycopg, True), autocommit=True),
        AsyncPsycopg("psycopg-async-transactions", psycopg_connection(psycopg.AsyncConnection, False)),
        Stack("psycopg2-autocommit", lambda name: psycopg2_connection(name, True), autocommit=True),
        Asyncpg("asyncpg-function", lambda name: asyncpg.connect(database=name), autocommit=True),
        Alchemy("psycopg2", with_session=False),
        Alchemy("psycopg2", with_session=True, autocommit=True),
        Alchemy("asyncpg", with_session=False, is_async=True, autocommit=True),
    ]
    POOLS = [PsycopgPool("psycopg-pool", None, True), AsyncPsycopgPool("psycopg-pool-async", None, True)]
    BORROWED = [
        Borrowed("psycopg-borrowed", psycopg_connection(psycopg, False)),
        Borrowed("psycopg2-borrowed", lambda name: psycopg2_connection(name, False)),
    ]
DRIVERS = [*REGISTERED, *VARIANTS]
# Django refuses older servers than these, and so all those of `cargo xtask test --servers oldest`.
HAS_DJANGO = servers.version() >= ((10, 11) if servers.is_mariadb() else (8, 4) if servers.IS_MYSQL else (15, 0))
needs_django = pytest.mark.skipif(not HAS_DJANGO, reason="this server is too old for Django")
DJANGO = [Django("django", autocommit=True)] * HAS_DJANGO
ALL = [*DRIVERS, *BORROWED[1:], *DJANGO]
