"""The fixture for the real engine: its clock, its workers, and tests that roll back their own transaction."""

import asyncio
import os
import time
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from datetime import timedelta

import psycopg
import pytest
import servers
import sqlalchemy
import stacks
from django.db import connections
from django.test import TestCase
from interpreter import together
from sagas import LONG, Flow, fail, written, written_locally
from servers import DATABASES, numbers
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session, sessionmaker
from stacks import done, entered
from test_contract import Order, OutOfStock, having

from triumvir import AlreadyDone, AsyncTriumvir, NotPrepared, Refused, Triumvir, Unavailable
from triumvir.django import atomic, client
from triumvir.testing import TestServer

SERIALIZABLE = "set transaction isolation level serializable"


@pytest.fixture
def stack(request, triumvir_participants, triumvir_server):
    """The server knows neither database."""
    request.param.open()
    yield request.param
    request.param.close()


def test_the_clock_fires_schedules_and_names_a_step_without_a_worker(triumvir_server):
    report, days = Triumvir().saga("report"), []
    report.call(lambda call: days.append(call.now.date()), name="write")
    report.start("first")
    with pytest.raises(Refused, match="report/first") as refusal:
        triumvir_server.advance(timeout=0.1)
    assert refusal.value.reason_code == "step-due"
    triumvir_server.advance(60, kinds=[])
    triumvir_server.work(report)
    report.schedule("daily", "0 0 * * *")
    triumvir_server.advance(timedelta(days=3), timeout=LONG)
    assert len({*days}) == 4
    with pytest.raises(Refused) as refusal:
        report.start("first", "another input")
    assert refusal.value.reason_code == "other-input"


def test_the_clock_waits_for_workers_in_the_event_loop(triumvir_server):
    order = AsyncTriumvir().saga("order")
    order.wait("paid", within=timedelta(days=7))

    async def main():
        async with order.working():
            saga = await order.start(1)
            await triumvir_server.advance_async(timedelta(days=8), timeout=LONG)
            assert await saga.wait(0) == "undone"

    asyncio.run(main())


def test_a_client_follows_each_server_and_keeps_no_connection_to_the_last():
    triumvir, before = Triumvir(), {**os.environ}
    for _ in range(2):
        with TestServer({"keys": "kv"}), triumvir.begin() as transaction:
            transaction.add("keys", operations=[{"put": {"key": "a", "value": "b"}}])
    assert sum(map(len, triumvir._cluster.connections._idle.values())) == 1
    assert os.environ == before
    with pytest.raises(RuntimeError, match="nonsense"), TestServer({"keys": "nonsense"}):
        pass


@asynccontextmanager
async def rolled_back(stack, server):
    """Yields a function that counts the rows which the test sees in each database."""

    async def count(rows):
        return [await stack.execute(one, f"select count(*) from {rows}") for one in outer]

    outer = []
    async with AsyncExitStack() as blocks:
        for database in DATABASES:
            is_alchemy = isinstance(stack, stacks.Alchemy)
            source = stack.engines[database].connect() if is_alchemy else stack.source(database)
            outer.append(connection := await blocks.enter_async_context(entered(source, stack.is_async)))
            await stack.begin(connection)
            blocks.push_async_callback(stack.execute, connection, "rollback")
            server.use_transaction(database, connection)
        yield count


@having(stacks.REGISTERED)
def test_transactions_are_savepoints_in_that_of_the_test(stack, triumvir_server):
    async def receive(transaction):
        async with stack.at(transaction, "orders", once=("shop", 1)):
            pass

    async def refused(transaction):
        await Order(stack)(transaction)
        transaction.add("nowhere", request=1)

    async def main():
        async with rolled_back(stack, triumvir_server) as count:
            await together(stack, [stack.transact(one) for one in (receive, Order(stack), Order(stack))])
            for program, error in [
                (Order(stack, lambda _: fail(OutOfStock())), OutOfStock),
                (Order(stack, lambda orders: stack.execute(orders, "commit")), NotPrepared),
                (Order(stack, lambda orders: stack.execute(orders, "rollback")), NotPrepared),
                (Order(stack, lambda orders: stack.write(orders, "null")), Exception),
                (refused, Refused),
                (receive, AlreadyDone),
            ]:
                with pytest.raises(error):
                    await stack.transact(program)
                assert await count(f"t where n between {first} and {next(numbers)}") == [2, 2]

    first = next(numbers)
    stack.run(main())
    assert servers.rows(first, next(numbers)) == {"orders": set(), "stock": set()}


@having(stacks.REGISTERED)
def test_steps_are_savepoints_in_the_transaction_of_the_test(stack, triumvir_server):
    async def start(transaction):
        await Order(stack)(transaction)
        return await flow.start()

    async def main():
        async with rolled_back(stack, triumvir_server) as count:
            saga = await stack.transact(start)
            if stack.is_async:
                await triumvir_server.advance_async(3600, flow.saga, timeout=LONG)
            else:
                triumvir_server.work(flow.saga)
                triumvir_server.advance(3600, timeout=LONG)
            assert await done(saga.wait(0)) == "undone"
            assert await count(f"steps where saga in ('{saga.name}', '{saga.name.encode().hex()}')") == [2, 4]
        assert written(saga) == written_locally(saga) == []

    flow = Flow(stack)
    flow.step("a", lambda step: step.failures or fail(OSError()))
    flow.local("b", lambda step, _: step.failures or fail(OSError()))
    flow.step("c", lambda step: fail(Refused("no")))
    stack.run(main())


@having([one for one in stacks.REGISTERED if isinstance(one, stacks.Alchemy)][:1])
def test_a_session_joins_an_external_transaction(stack, triumvir_server):
    def insert(session, number):
        session.execute(sqlalchemy.text(f"insert into t values ({number})"))

    own, kept, failed = (next(numbers) for _ in range(3))
    with stack.engines["orders"].connect() as connection:
        connection.begin()
        sessions = sessionmaker(connection, join_transaction_mode="create_savepoint")
        triumvir_server.use_transaction("orders", connection)
        triumvir, session = Triumvir(databases={"orders": sessions}), sessions()
        insert(session, own)
        for number in kept, failed:
            with suppress(OutOfStock), triumvir.begin() as transaction:
                with transaction.at("orders") as orders:
                    insert(orders, number)
                    orders.commit()
                if number == failed:
                    raise OutOfStock
        session.commit()
        assert {*session.scalars(sqlalchemy.text(f"select n from t where n between {own} and {next(numbers)}"))} == {
            own,
            kept,
        }
    assert servers.rows(own, failed)["orders"] == set()


@having(stacks.DJANGO)
@pytest.mark.parametrize("has_workers", [False, True])
def test_a_test_case_of_django_runs_sagas(stack, triumvir_server, has_workers):
    def insert(*aliases):
        for alias in aliases:
            connections[alias].cursor().execute(SERIALIZABLE)
            connections[alias].cursor().execute(f"insert into t values ({next(numbers)})")

    first, order = next(numbers), client().saga("order")
    order.step(atomic(*DATABASES)(lambda step: insert(*DATABASES) or step.failures or fail(OSError())), name="a")
    order.local("stock", name="b")(lambda step, _: insert("stock") or step.failures or fail(OSError()))

    class Case(TestCase):
        databases = frozenset(DATABASES)

    triumvir_server.work(*[order] * has_workers)
    Case.setUpClass()
    try:
        with atomic(*DATABASES):
            insert(*DATABASES)
            saga = order.start(1)
        triumvir_server.advance(60, *[order] * (not has_workers), timeout=LONG)
        assert saga.wait(0) == "done"
        count = f"select count(*) from t where n between {first} and {next(numbers)}"
        assert [stack.run(stack.execute(connections[alias], count)) for alias in DATABASES] == [2, 3]
        order.start(2)
    finally:
        Case.tearDownClass()
        Case.doClassCleanups()
    time.sleep(0.3)
    assert servers.rows(first, next(numbers)) == {"orders": set(), "stock": set()}


def test_advance_returns_the_time_and_takes_sagas_as_kinds(triumvir_server, nobody):
    idle, due = Triumvir().saga("idle"), Triumvir().saga("due")
    due.start(1)
    before = triumvir_server.advance(kinds=[idle])
    assert (triumvir_server.advance(timedelta(days=3), kinds=[idle, "other"]) - before).days == 3
    with pytest.raises(Refused, match="due/1"):
        triumvir_server.advance(kinds=[due], timeout=0.1)
    triumvir_server.replicas = [nobody]
    with pytest.raises(Unavailable):
        triumvir_server.advance()


def test_advance_lasts_as_long_as_the_steps_make_progress(triumvir_server):
    report = Triumvir().saga("report")
    report.call(lambda call: time.sleep(0.5), name="write")
    report.schedule("daily", "0 0 * * *")
    triumvir_server.work(report)
    triumvir_server.advance(timedelta(days=42), timeout=5)


def test_advance_and_wait_outlast_the_functions_for_on_commit(triumvir_server):
    def hook(number):
        time.sleep(0.05)
        called.append(number)
        if number:
            chain.start(number - 1, number - 1)

    chain, called = Triumvir().saga("chain"), []
    chain.step(lambda step: step.on_commit(lambda: hook(step.input)), name="link")
    triumvir_server.work(chain)
    assert (chain.start("alone", 0).wait(LONG), called) == ("done", [0])
    chain.start(2, 2)
    triumvir_server.advance(timeout=LONG)
    assert called == [0, 2, 1, 0]


@having(stacks.REGISTERED)
def test_a_worker_that_outlives_the_transaction_of_the_test_commits_nothing(stack, triumvir_server):
    async def main():
        async with flow.working():
            async with rolled_back(stack, triumvir_server) as count:
                assert await done((saga := await flow.start()).wait(LONG)) == "done"
                assert await count(f"steps where saga in ('{saga.name}', '{saga.name.encode().hex()}')") == [1, 2]
                late = await flow.start(2)
            await done((asyncio if stack.is_async else time).sleep(0.2))
        assert (keys, written_locally(saga), written_locally(late)) == (["1"], [], [])

    flow, keys = Flow(stack), []
    flow.local("a", lambda step, _: keys.append(step.saga_key))
    flow.step("b")
    stack.run(main())


@having(stacks.DRIVERS)
def test_blocks_of_any_form_choose_a_level_under_the_transaction_of_the_test(stack, triumvir_server):
    async def program(transaction):
        for database, isolation in zip(DATABASES, [None, "serializable"]):
            async with stack.at(transaction, database, isolation=isolation) as connection:
                if isinstance(connection, psycopg.Connection):
                    connection.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
                await stack.execute(connection, SERIALIZABLE)
                await stack.write(connection, next(numbers))

    async def main():
        async with rolled_back(stack, triumvir_server) as count:
            await together(stack, [stack.transact(program) for _ in range(2)])
            with pytest.raises(OutOfStock):
                await stack.transact(Order(stack, lambda _: fail(OutOfStock())))
            assert await count(f"t where n between {first} and {next(numbers)}") == [2, 2]

    first = next(numbers)
    stack.run(main())
    assert servers.rows(first, next(numbers)) == {"orders": set(), "stock": set()}


@having([one for one in stacks.REGISTERED if getattr(one, "with_session", False)])
def test_a_session_that_has_only_read_takes_no_transaction_back(stack, triumvir_server):
    kind, first = AsyncSession if stack.is_async else Session, next(numbers)
    count = f"select count(*) from t where n between {first} and {first + 9}"

    async def write():
        async with entered(stack.client.begin(), stack.is_async) as transaction:
            async with entered(transaction.at("orders"), stack.is_async) as orders:
                await stack.write(orders, next(numbers))

    async def main():
        async with entered(stack.engines["orders"].connect(), stack.is_async) as connection:
            await done(connection.begin())
            triumvir_server.use_transaction("orders", connection)
            async with entered(kind(connection, join_transaction_mode="create_savepoint"), stack.is_async) as reader:
                for before in range(2):
                    assert await stack.execute(reader, count) == before
                    await write()
                await stack.write(reader, first)
            assert await stack.execute(connection, count) == 2
            async with stack.alone("orders") as elsewhere:
                assert await stack.execute(elsewhere, count) == 0
            await done(connection.rollback())
            with pytest.raises(NotPrepared, match="has ended"):
                await write()

    stack.run(main())
