"""The fixture for the real engine: its clock, its workers, and tests that roll back their own transaction."""

import asyncio
import os
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from datetime import timedelta

import pytest
import servers
import sqlalchemy
import stacks
from django.db import connections
from django.test import TestCase
from interpreter import together
from sagas import LONG, Flow, fail, written, written_locally
from servers import DATABASES, numbers
from sqlalchemy.orm import sessionmaker
from stacks import done, entered
from test_contract import Order, OutOfStock, having

from triumvir import AlreadyDone, AsyncTriumvir, NotPrepared, Refused, Triumvir
from triumvir.django import atomic, client
from triumvir.steps import run
from triumvir.testing import TestServer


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


def test_the_fake_refuses_what_is_newer(triumvir_fake):
    with pytest.raises(NotImplementedError, match="triumvir_server"):
        run(Triumvir()._sagas.markers(11))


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
@pytest.mark.parametrize("is_passed", [False, True])
def test_a_session_joins_an_external_transaction(stack, triumvir_server, is_passed):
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
                with transaction.at("orders", *[sessions()] * is_passed) as orders:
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
def test_a_test_case_of_django_runs_sagas(stack, triumvir_server):
    def insert(*aliases):
        for alias in aliases:
            connections[alias].cursor().execute(f"insert into t values ({next(numbers)})")

    first, order = next(numbers), client().saga("order")
    order.step(atomic(*DATABASES)(lambda step: insert(*DATABASES) or step.failures or fail(OSError())), name="a")
    order.local("stock", name="b")(lambda step, _: insert("stock") or step.failures or fail(OSError()))

    class Case(TestCase):
        databases = frozenset(DATABASES)

    Case.setUpClass()
    try:
        with atomic(*DATABASES):
            insert(*DATABASES)
            saga = order.start(1)
        with pytest.raises(TypeError, match="pass the sagas to `advance`"):
            triumvir_server.work(order)
        triumvir_server.advance(60, order, timeout=LONG)
        assert saga.wait(0) == "done"
        count = f"select count(*) from t where n between {first} and {next(numbers)}"
        assert [stack.run(stack.execute(connections[alias], count)) for alias in DATABASES] == [2, 3]
    finally:
        Case.tearDownClass()
        Case.doClassCleanups()
    assert servers.rows(first, next(numbers)) == {"orders": set(), "stock": set()}
