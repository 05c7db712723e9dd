"""The outbox with each library. Most tests read its table, which no cluster relays."""

import enum
import io
import json
import re
import sqlite3
import subprocess
import uuid
from contextlib import closing, nullcontext, suppress
from decimal import Decimal
from unittest import mock

import outboxes
import pytest
import servers
import stacks
from django.core.management import call_command
from django.db import connections
from django.db import transaction as plain
from django.test import override_settings
from opentelemetry.sdk.trace import TracerProvider
from sagas import LONG, Flow, fail
from servers import IS_MYSQL
from sqlalchemy import create_engine, event
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column
from stacks import done

from triumvir import AsyncOutbox, Outbox, Refused, Triumvir
from triumvir.django.outbox import Outbox as DjangoOutbox
from triumvir.testing import Fake
from triumvir.testing.cluster import program

TEXT = "%s %(a)s ' \\ \" \0 ? :a $1 {} ä 😀"
MESSAGE = {"to": "orders", "data": 1}


def using(chosen):
    return pytest.mark.parametrize("stack", chosen, indirect=True, ids=lambda stack: stack.name)


@pytest.fixture(scope="module", autouse=True)
def table():
    outboxes.create_table("stock")


@pytest.fixture
def at():
    """A destination that no other test has."""
    return uuid.uuid4().hex


@pytest.fixture
def lite():
    connection = sqlite3.connect(":memory:")
    connection.execute("create table triumvir_outbox (id integer primary key, at text, part text)")
    return connection


def rows(at):
    query = f"select part from triumvir_outbox where at in ('{at}', 'saga.{at}') order by id"
    return [json.loads(part) for (part,) in servers.query("stock", query)]


def outbox_on(stack, connection):
    if stack in stacks.DJANGO:
        return DjangoOutbox(using=connection.alias)
    return (AsyncOutbox if stack.is_async else Outbox)(connection)


@using([*stacks.DRIVERS, *stacks.DJANGO[:1]])
def test_rows_commit_and_roll_back_with_an_ordinary_transaction(stack, at):
    async def write(connection, end):
        outbox = outbox_on(stack, connection)
        await stack.begin(connection)
        await done(outbox.publish(at, {"to": "a", "data": TEXT, "key": end}, {"to": "b", "data": b"\xff"}))
        await done(outbox.start(at, "'ä%😀", [TEXT, Decimal("0.10")]))
        await done(outbox.signal(at, 7, "paid"))
        assert rows(at) == []
        await (stack.execute(connection, end) if stack.autocommit else stack.call(connection, end))

    async def both():
        for end in "rollback", "commit":
            async with stack.alone("stock") as connection:
                await write(connection, end)

    stack.run(both())
    assert rows(at) == [
        {"publish": [{"to": "a", "data": TEXT, "key": "commit"}, {"to": "b", "base64": "/w=="}]},
        {"start": {"key": "'ä%😀", "input": [TEXT, "0.10"]}},
        {"signal": {"key": "7", "name": "paid", "value": None}},
    ]


@using(stacks.ALL)
def test_rows_commit_and_roll_back_with_a_block(stack, at):
    async def work(transaction, data):
        async with stack.at(transaction, "stock") as stock:
            await done(outbox_on(stack, stock).publish(at, {"to": "a", "data": data}))
        return data or fail(LookupError())

    with pytest.raises(LookupError):
        stack.run(stack.transact(lambda transaction: work(transaction, 0)))
    stack.run(stack.transact(lambda transaction: work(transaction, TEXT)))
    assert servers.left_prepared() == []
    assert rows(at) == [{"publish": [{"to": "a", "data": TEXT}]}]


@using(stacks.REGISTERED)
def test_only_the_attempt_at_a_local_step_that_commits_has_rows(stack, at, monkeypatch):
    async def work(step, stock):
        await done(outbox_on(stack, stock).publish(at, {"to": "a", "data": step.failures}))
        return step.failures or fail(OSError())

    async def run():
        async with flow.working(1):
            await flow.reaches(await flow.start(), "done")

    monkeypatch.setattr("triumvir.sagas.worker.CLAIM_WAIT", 0.01)
    if IS_MYSQL:
        servers.query("stock", "grant create on stock.* to shop")
    flow = Flow(stack)
    flow.local("a", work, pause=0.001)
    stack.run(run())
    assert rows(at) == [{"publish": [{"to": "a", "data": 1}]}]


def test_with_autocommit_a_row_commits_at_once(at):
    with servers.connect("stock") as connection:
        Outbox(connection).publish(at, MESSAGE)
        assert rows(at) == [{"publish": [MESSAGE]}]


def test_a_session_takes_its_locks_before_the_row():
    class Base(DeclarativeBase):
        pass

    class Item(Base):
        __tablename__ = "items"
        number: Mapped[int] = mapped_column(primary_key=True)

    engine, tables = create_engine("sqlite://"), []
    Base.metadata.create_all(engine)
    with Session(engine) as session:
        session.connection().exec_driver_sql("create table triumvir_outbox (at, part)")
        event.listen(engine, "before_cursor_execute", lambda *sent: tables.append(sent[2].split()[2]))
        session.add(Item(number=1))
        Outbox(session).publish("events", MESSAGE)
    assert tables == ["items", "triumvir_outbox"]
    with pytest.raises(TypeError, match="not a pool, an engine"):
        Outbox(engine)


def test_what_could_never_be_delivered_is_refused_at_once(lite):
    outbox, endless = Outbox(lite), []
    endless.append(endless)

    def publish(**fields):
        return lambda: outbox.publish("events", MESSAGE, {**MESSAGE, **fields})

    for text, wrong in [
        ("not the name", lambda: outbox.publish("saga.order", MESSAGE)),
        ("0 messages", lambda: outbox.publish("events")),
        ("1001 messages", lambda: outbox.publish("events", *[MESSAGE] * 1001)),
        ("argument of its own", lambda: outbox.publish("events", [MESSAGE])),
        ("has `to`", lambda: outbox.publish("events", {"data": 1})),
        ("has `to`", publish(header={})),
        ("`to` must be", publish(to="")),
        ("is None", publish(data=None)),
        ("one of", publish(tombstone=True)),
        ("text or bytes", publish(key=42)),
        ("text or bytes", publish(headers=None)),
        ("cannot hold", publish(data=float("nan"))),
        ("no JSON value", publish(data="\ud800")),
        ("no JSON value", publish(data=endless)),
        ("may have 2097152", publish(data="x" * 2**21)),
        ("kind", lambda: outbox.start("a/b", 1)),
        ("key", lambda: outbox.start("order", "..")),
        ("no JSON value", lambda: outbox.start("order", 1, object())),
        ("may have 16384", lambda: outbox.start("order", 1, "x" * 20_000)),
        ("signal's name", lambda: outbox.signal("order", 1, 'a"')),
    ]:
        with pytest.raises((TypeError, ValueError), match=text):
            wrong()
    outbox.publish(enum.Enum("Name", {"EVENTS": "events"}, type=str).EVENTS, MESSAGE)
    assert lite.execute("select at from triumvir_outbox").fetchall() == [("events",)]


def test_messages_carry_the_current_span(triumvir_fake):
    outbox, own = Outbox(mock.Mock()), {**MESSAGE, "headers": {"traceparent": "own"}}
    with TracerProvider().get_tracer("shop").start_as_current_span("request") as span:
        outbox.publish("events", MESSAGE, own)
    [(_, part)] = triumvir_fake.relay(outbox)
    assert f"-{span.context.trace_id:032x}-{span.context.span_id:016x}-" in part["publish"][0]["headers"]["traceparent"]
    assert (part["publish"][1], list(MESSAGE)) == (own, ["to", "data"])


def test_the_fake_relays_what_is_committed(triumvir_fake, lite):
    fake, outbox, order = triumvir_fake, Outbox(lite), Triumvir().saga("order")
    order.wait("paid")
    with suppress(LookupError), lite:
        outbox.start("order", 1)
        raise LookupError
    with lite:
        outbox.start("order", 2, {"item": "book"})
        outbox.signal("order", 2, "paid", 20)
        outbox.publish("events", MESSAGE)
    assert fake.relay(outbox)[1:] == [
        ("saga.order", {"signal": {"key": "2", "name": "paid", "value": 20}}),
        ("events", {"publish": [MESSAGE]}),
    ]
    fake.work(order)
    found = order.handle(2).describe()
    assert (found.state, found.input, found.results, fake.relay(outbox)) == ("done", {"item": "book"}, {"paid": 20}, [])
    outbox.signal("order", 1, "paid")
    with pytest.raises(Refused, match="TV0063"):
        fake.relay(outbox)


@using([stack for stack in stacks.DRIVERS if stack.autocommit] + stacks.DJANGO[:1])
def test_the_fake_reads_with_each_library(stack):
    async def relay():
        async with stack.alone("stock") as connection:
            outbox = outbox_on(stack, connection)
            await done(outbox.publish("events", MESSAGE))
            return [await done(fake.relay(outbox)) for _ in range(2)]

    servers.query("stock", "delete from triumvir_outbox")
    with Fake() as fake:
        assert stack.run(relay()) == [[("events", {"publish": [MESSAGE]})], []]


if not IS_MYSQL:  # There, the tests' user cannot create a database.

    def test_relayed_rows_start_and_signal_a_saga():
        # In the row, the input is three times as long.
        key, large = "'ä/😀", "ä" * 7000 + TEXT
        with outboxes.relayed("saga.order") as (cluster, database), servers.connect(database) as connection:
            order, outbox = Triumvir(cluster.replicas).saga("order"), Outbox(connection)
            order.wait("paid")
            outbox.start("order", key, large)
            outbox.signal("order", key, "paid", 2**70)
            for number in 1, 2:
                outbox.signal_or_start("order", "new", "paid", number, input=number, id="ä")
            assert outboxes.undelivered(database) == []
            with order.working(1):
                assert order.handle(key).wait(LONG) == "done"
                assert (new := order.handle("new")).wait(LONG) == "done"
            assert (new.describe().input, new.describe().results) == (1, {"paid": 1})
            found = order.handle(key).describe()
        assert (found.input, found.results) == (large, {"paid": 2**70})


if stacks.HAS_DJANGO:

    def test_the_migration_creates_the_table_of_the_program(monkeypatch):
        def words(text):
            return re.search("CREATE TABLE[^;]*", text)[0].split()

        printed = subprocess.check_output(
            [program(), "outbox", "table", "mysql" if IS_MYSQL else "postgres"], text=True
        )

        def manage(*command):
            with override_settings(INSTALLED_APPS=["triumvir.django.outbox"]):
                call_command(*command, database="orders", stdout=(output := io.StringIO()))
            return output.getvalue()

        connections.close_all()
        monkeypatch.setitem(connections["orders"].settings_dict, "USER", "app")
        servers.query("orders", "drop table if exists triumvir_outbox, django_migrations")
        with closing(connections["orders"]):
            assert words(manage("sqlmigrate", "triumvir_outbox", "0001")) == words(printed)
            manage("migrate")
            DjangoOutbox("orders").start("order", 1)
            assert servers.query("orders", "select at from triumvir_outbox") == [("saga.order",)]
            manage("migrate", "triumvir_outbox", "zero")
            monkeypatch.setattr("project.Router.allow_migrate", lambda *_: False, raising=False)
            manage("migrate")
            assert "triumvir_outbox" not in connections["orders"].introspection.table_names()

    @pytest.mark.parametrize("atomic", [nullcontext, plain.atomic])
    def test_django_needs_no_block_of_the_package(atomic, at):
        with suppress(LookupError), atomic("stock"):
            DjangoOutbox(using="stock").publish(at, MESSAGE)
            raise LookupError
        connections.close_all()
        assert len(rows(at)) == (atomic is nullcontext)
