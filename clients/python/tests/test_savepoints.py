"""What the rollback of a savepoint does to starts, signals, parts and hooks."""

import asyncio
import uuid
from contextlib import suppress

import project  # noqa: F401
import psycopg
import pytest
from django.db import connections
from django.db.transaction import atomic
from django.test import TestCase
from sagas import LONG
from sqlalchemy import event, text
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, sessionmaker
from test_sqlalchemy import Order, engines  # noqa: F401

from triumvir import AsyncTriumvir, NotPrepared, Triumvir
from triumvir.django import settings

# ruff: noqa: F811

pytestmark = pytest.mark.usefixtures("shop", "triumvir_cluster")
KINDS = {}


@pytest.fixture(autouse=True)
def own_kinds():
    """All tests share one cluster."""
    KINDS.update({kind: f"{kind}-{uuid.uuid4().hex[:8]}" for kind in ("order", "cart", "sender")})


@pytest.fixture
def client(engines):
    return Triumvir(databases={name: sessionmaker(engine) for name, engine in engines.items()})


def started(kind="order"):
    return sorted(int(one.name.partition("/")[2]) for one in Triumvir().saga(KINDS[kind]).find())


def add_row(transaction, number):
    transaction.add("stock", sql=[{"text": f"insert into items values ('{number}', {number})"}])


def rows(shop):
    return shop.query("stock", "select in_stock from items where name <> 'book' order by 1")


@pytest.mark.parametrize("form", ["session", "connection", "bound", "psycopg"])
def test_a_savepoint_takes_back_what_was_added_in_it(shop, engines, form):
    def add(number):
        client.saga(KINDS["order"]).start(number)
        client.saga(KINDS["cart"]).signal_or_start(number, "add", transaction=transaction)
        add_row(transaction, number)
        transaction.on_commit(lambda: called.append(number))

    engine, called = engines["orders"], []
    source = {"session": sessionmaker(engine), "psycopg": lambda: psycopg.connect(dbname="orders")}.get(form, engine)
    client = Triumvir(databases={"orders": source})
    with client.begin() as transaction, transaction.at("orders") as handle:
        own = Session(handle) if form == "bound" else handle
        savepoint = own.transaction if form == "psycopg" else own.begin_nested
        for kept in 1, 2:
            with suppress(LookupError), savepoint():
                add(3)
                with savepoint():
                    add(4)
                raise LookupError
            with savepoint():
                add(kept)
    assert started() == started("cart") == rows(shop) == called == [1, 2]


@pytest.mark.parametrize("is_bound", [False, True])
@pytest.mark.parametrize("change", ["pending", "flushed", "failing"])
def test_a_rollback_of_changes_from_before_a_start_fails(client, engines, change, is_bound):
    client = Triumvir(databases=engines) if is_bound else client
    with pytest.raises(NotPrepared, match="were uncommitted"), client.begin() as transaction:
        with transaction.at("orders") as handle:
            session = Session(handle, join_transaction_mode="create_savepoint") if is_bound else handle
            session.add(Order(number=1, item=None if change == "failing" else "book"))
            if change == "flushed":
                session.flush()
            client.saga(KINDS["order"]).start(1)
            if change == "failing":
                with pytest.raises(IntegrityError):
                    session.commit()
            session.rollback()
    assert started() == []


@pytest.mark.parametrize("has_listener", [False, True])
def test_a_start_after_a_commit_stays(shop, client, has_listener):
    with client.begin() as transaction, transaction.at("orders") as session:
        if has_listener:
            event.listen(session, "after_commit", lambda _: None)
        session.add(row := Order(number=1, item="book"))
        session.commit()
        session.execute(text("set local lock_timeout = 0"))
        client.saga(KINDS["order"]).start(row.number)
        session.add(Order(number=2, item="book"))
        session.begin_nested()
        client.saga(KINDS["order"]).start(2)
        session.rollback()
    assert started() == shop.orders() == [1]


def test_a_conflict_is_retried_after_a_rollback(shop, client):
    def work(transaction):
        with transaction.at("orders") as session:
            session.add(Order(number=1, item="book"))
            client.saga(KINDS["order"]).start(1)
            try:
                session.execute(text(statements.pop()))
            except Exception:
                session.rollback()
                raise

    statements = ["select 1", "do $$begin raise sqlstate '40P01'; end$$"]
    client.transact(work)
    assert started() == shop.orders() == [1]


def test_a_session_that_has_only_read_keeps_the_start(client, engines):
    with client.begin() as transaction, transaction.at("orders") as session:
        session.get(Order, 1)
        client.saga(KINDS["order"]).start(1)
        session.rollback()
    with Triumvir(databases=engines).begin() as transaction, transaction.at("orders") as connection:
        with Session(connection, join_transaction_mode="create_savepoint") as session:
            session.get(Order, 2)
            client.saga(KINDS["order"]).start(2)
    assert started() == [1, 2]


def test_a_savepoint_around_a_block_at_another_database_fails(shop, client):
    with pytest.raises(NotPrepared, match="another database"), client.begin() as transaction:
        with transaction.at("stock") as stock, stock.begin_nested() as savepoint:
            with transaction.at("orders") as orders:
                orders.add(Order(number=1, item="book"))
            client.saga(KINDS["order"]).start(1)
            savepoint.rollback()
    assert started() == shop.orders() == []


def test_a_savepoint_around_a_start_in_a_new_thread_fails(client):
    with pytest.raises(NotPrepared, match="another thread"), client.begin() as transaction:
        with transaction.at("orders") as session, session.begin_nested() as savepoint:
            asyncio.run(asyncio.to_thread(client.saga(KINDS["order"]).start, 1, transaction=transaction))
            savepoint.rollback()


def test_a_block_with_a_savepoint_fails_its_transaction(client):
    with pytest.raises(NotPrepared, match="cannot take back"), client.begin() as transaction:
        with suppress(LookupError), transaction.at("orders", savepoint=True):
            client.saga(KINDS["order"]).start(1)
            raise LookupError


def test_the_additions_of_another_task_stay(shop):
    async def main():
        async def add(number):
            await is_open.wait()
            await client.saga(KINDS["order"]).start(number, transaction=transaction)
            add_row(transaction, number)

        engine, is_open = create_async_engine("postgresql+asyncpg:///orders"), asyncio.Event()
        client = AsyncTriumvir(databases={"orders": async_sessionmaker(engine)})
        async with client.begin() as transaction, transaction.at("orders") as session:
            other = asyncio.create_task(add(1))
            async with session.begin_nested() as savepoint:
                is_open.set()
                await add(2)
                await other
                await savepoint.rollback()
        await engine.dispose()

    asyncio.run(main())
    assert started() == rows(shop) == [1]


def test_a_step_does_not_commit_a_signal_that_it_has_rolled_back(client):
    sender, waiting = client.saga(KINDS["sender"]), client.saga(KINDS["order"])
    waiting.wait("go")

    @sender.step(attempts=1, timeout=LONG)
    def send(step):
        with step.at("orders") as session, session.begin_nested() as savepoint:
            receiver.signal("go", transaction=step)
            savepoint.rollback()

    receiver, saga = waiting.start(1), sender.start(1)
    with waiting.working(), sender.working():
        saga.wait(LONG)
    assert "cannot take back" in saga.describe().cause
    assert not receiver.describe().signals


def test_a_start_in_djangos_own_atomic_warns_once(caplog, monkeypatch):
    class Case(TestCase):
        databases = frozenset({"orders"})

    own = settings.client.__wrapped__()
    monkeypatch.setattr(type(own), "_has_warned", False, raising=False)
    blocks = Case._enter_atomics()
    try:
        own.saga(KINDS["order"]).start(1)
        assert "triumvir.django.atomic" not in caplog.text
        with atomic("orders"):
            own.saga(KINDS["order"]).start(2)
            own.saga(KINDS["order"]).start(3)
            assert started() == [1, 2, 3]
    finally:
        Case._rollback_atomics(blocks)
        connections.close_all()
    assert caplog.text.count("triumvir.django.atomic") == 1
