"""Every supported driver behind one interface, so that each case of the contract is written once.

Programs are coroutines. With a driver for threads they never wait, and run in the calling thread.
"""

import asyncio
import functools
import inspect
from contextlib import asynccontextmanager, closing, contextmanager, nullcontext, suppress
from unittest import mock

import asyncpg
import MySQLdb
import project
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


class Stack:
    """A driver that follows PEP 249, with a pool that resets nothing."""

    is_async = is_registered = False
    size = 8
    """That of the pools."""

    def __init__(self, name, connect=None, autocommit=False):
        self.name, self.connect, self.autocommit = name, connect, autocommit

    def open(self):
        self.idle = {database: [] for database in servers.DATABASES}
        self.loop = asyncio.new_event_loop()
        self.pools = {database: guarded(self.pool(database)) for database in servers.DATABASES}
        self.client = self.new_client()

    def registered(self):
        """The same driver, with its pools registered."""
        self.name, self.is_registered = f"{self.name}-registered", True
        return self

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
        connection = [] if self.is_registered else [self.source(database)]
        return entered(transaction.at(database, *connection, **options), self.is_async)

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

    def __init__(self, name, backends):
        super().__init__(name, autocommit=True)
        self.backends = backends

    def open(self):
        project.use(self.backends)
        super().open()

    def close(self):
        super().close()
        project.use(project.OURS)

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


def both(kind, name, connect):
    """Without and with autocommit."""
    return [
        kind(name, lambda database: connect(database, False)),
        kind(f"{name}-autocommit", lambda database: connect(database, True), autocommit=True),
    ]


if servers.IS_MYSQL:
    DRIVERS = [
        *both(Stack, "pymysql", lambda name, auto: pymysql.connect(**servers.PYMYSQL, database=name, autocommit=auto)),
        *both(Stack, "mysqlclient", lambda name, auto: MySQLdb.connect(**servers.MYSQL, db=name, autocommit=auto)),
        Alchemy("pymysql", with_session=True),
        Alchemy("mysqldb", with_session=False),
        Alchemy("mysqldb", with_session=True, autocommit=True),
    ]
    REGISTERED = [
        Stack("pymysql", lambda name: pymysql.connect(**servers.PYMYSQL, database=name)),
        Stack("mysqlclient", lambda name: MySQLdb.connect(**servers.MYSQL, db=name, autocommit=True), autocommit=True),
        Alchemy("pymysql", with_session=True),
        Alchemy("mysqldb", with_session=False, autocommit=True),
    ]
else:
    DRIVERS = [
        *both(Stack, "psycopg", lambda name, auto: psycopg.connect(dbname=name, autocommit=auto)),
        *both(Stack, "psycopg2", psycopg2_connection),
        *both(
            AsyncPsycopg,
            "psycopg-async",
            lambda name, auto: psycopg.AsyncConnection.connect(dbname=name, autocommit=auto),
        ),
        Asyncpg("asyncpg", lambda name: asyncpg.connect(database=name), autocommit=True),
        Alchemy("psycopg", with_session=True),
        Alchemy("psycopg2", with_session=False),
        Alchemy("psycopg2", with_session=True, autocommit=True),
        Alchemy("asyncpg", with_session=True, is_async=True),
        Alchemy("asyncpg", with_session=False, is_async=True, autocommit=True),
        Alchemy("psycopg", with_session=False, is_async=True),
    ]
    REGISTERED = [
        Stack("psycopg", lambda name: psycopg.connect(dbname=name)),
        AsyncPsycopg("psycopg-async", lambda name: psycopg.AsyncConnection.connect(dbname=name, autocommit=True), True),
        Psycopg2Pool("psycopg2"),
        AsyncpgPool("asyncpg", autocommit=True),
        Alchemy("psycopg", with_session=True),
        Alchemy("psycopg2", with_session=False, autocommit=True),
        Alchemy("asyncpg", with_session=True, is_async=True),
        Alchemy("psycopg", with_session=False, is_async=True),
    ]
REGISTERED = [stack.registered() for stack in REGISTERED]
# The connections of these pools are those of the first two above.
POOLS = []
if not servers.IS_MYSQL:
    POOLS = [PsycopgPool("psycopg-pool", None, True), AsyncPsycopgPool("psycopg-pool-async", None, True)]
    POOLS = [stack.registered() for stack in POOLS]
# Django refuses older servers than these, and so all those of `cargo xtask test --servers oldest`.
HAS_DJANGO = servers.version() >= ((10, 11) if servers.is_mariadb() else (8, 4) if servers.IS_MYSQL else (15, 0))
needs_django = pytest.mark.skipif(not HAS_DJANGO, reason="this server is too old for Django")
DJANGO = [Django("django", project.OURS), Django("django-earlier", project.BUILT_IN)] * HAS_DJANGO
ALL = [*DRIVERS, *REGISTERED, *DJANGO]
