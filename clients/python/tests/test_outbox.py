"""The outbox with each library. Most tests read its table, which no cluster relays."""

import io
import json
import re
import subprocess
import uuid
from contextlib import closing, nullcontext, suppress
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path

import outboxes
import pytest
import servers
import stacks
from django.core.management import call_command
from django.db import connections, migrations
from django.db import transaction as plain
from django.db.migrations.state import ProjectState
from django.test import override_settings
from sagas import LONG, Flow, fail
from servers import IS_MYSQL
from stacks import done

from triumvir import AsyncOutbox, Outbox, Triumvir
from triumvir.django.outbox import Outbox as DjangoOutbox
from triumvir.django.outbox.operations import STATEMENTS, ExtendTable
from triumvir.testing.cluster import program

TEXT = "%s %(a)s ' \\ \" \0 ? :a $1 {} ä 😀"
MESSAGE = {"to": "orders", "data": 1}


def using(chosen):
    return pytest.mark.parametrize("stack", chosen, indirect=True, ids=lambda stack: stack.name)


@pytest.fixture(scope="module", autouse=True)
def table():
    outboxes.create_table("stock")


@pytest.fixture
def extended():
    """The table after `triumvir outbox migration`."""
    outboxes.create_table("stock")
    for statement in STATEMENTS["mysql" if IS_MYSQL else "postgresql"]:
        servers.query("stock", statement)
    yield
    outboxes.create_table("stock")


@pytest.fixture
def at():
    """A destination that no other test has."""
    return uuid.uuid4().hex


def rows(at):
    query = f"select part from triumvir_outbox where at in ('{at}', 'saga.{at}') order by id"
    return [json.loads(part) for (part,) in servers.query("stock", query)]


def outbox_on(stack, connection):
    if stack in stacks.DJANGO:
        return DjangoOutbox(using=connection.alias)
    return (AsyncOutbox if stack.is_async else Outbox)(connection)


@using([*stacks.DRIVERS, *stacks.DJANGO])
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


@pytest.fixture(scope="module")
def autumn():
    if IS_MYSQL:
        with closing(servers.connect("mysql", "root")) as root, root.cursor() as cursor:
            for statement in (Path(__file__).parents[2] / "autumn.sql").read_text().split(";")[:-1]:
                cursor.execute(statement)


@using(stacks.ALL)
def test_a_row_keeps_its_time_in_any_time_zone(stack, at, extended, autumn):
    time = datetime.fromtimestamp(2_000_000_000, timezone(timedelta(hours=-7))).replace(microsecond=1)

    async def work(transaction):
        async with stack.at(transaction, "stock") as stock:
            outbox = outbox_on(stack, stock)
            await stack.execute(stock, "set time_zone = 'Autumn'" if IS_MYSQL else "set local timezone = 'Asia/Tokyo'")
            await done(outbox.publish(at, MESSAGE, not_before=time))
            await done(outbox.start(at, 1, not_before=time))
            await done(outbox.signal(at, 1, "paid", not_before=time))
            await done(outbox.signal_or_start(at, 1, "paid", not_before=time))
            await done(outbox.publish(at, MESSAGE))
            await done(outbox.publish(at, MESSAGE, not_before=datetime.fromtimestamp(1_900_000_600, UTC)))
            if IS_MYSQL:
                await stack.execute(stock, "set time_zone = default")
                with pytest.raises(ValueError, match="at most 2038"):
                    await done(outbox.start(at, 2, not_before=time.replace(year=2039)))

    stack.run(stack.transact(work))
    assert servers.left_prepared() == []
    seconds = "unix_timestamp(not_before)" if IS_MYSQL else "extract(epoch from not_before)"
    stored = servers.query("stock", f"select {seconds} from triumvir_outbox order by id")
    *others, repeated = [one and f"{one:.6f}" for (one,) in stored]
    assert others == ["2000000000.000001"] * 4 + [None]
    # MariaDB 11.8 is exact. Older versions and MySQL are an hour late.
    is_exact = not IS_MYSQL or servers.query("stock", "select 0 /*M!110800 + 1 */")[0][0] == 1
    assert repeated == ("1900000600.000000" if is_exact else "1900004200.000000")


def test_with_autocommit_a_row_commits_at_once(at):
    with servers.connect("stock") as connection:
        Outbox(connection).publish(at, MESSAGE)
        assert rows(at) == [{"publish": [MESSAGE]}]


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

    def test_the_extension_is_that_of_the_program():
        kind = "mysql" if IS_MYSQL else "postgres"
        printed = subprocess.check_output([program(), "outbox", "migration", kind], text=True)
        statements = re.sub("(?m)^--.*", "", printed).split(";")[:-1]
        own = STATEMENTS["mysql" if IS_MYSQL else "postgresql"]
        assert [one.split() for one in own] == [one.split() for one in statements]

    def test_a_migration_of_the_project_extends_the_table(monkeypatch):
        migration = migrations.Migration("0002_extend_outbox", "shop")
        migration.operations = [ExtendTable()]

        def run(direction):
            with connections["orders"].schema_editor() as editor:
                direction(ProjectState(), editor)
            with connections["orders"].cursor() as cursor:
                cursor.execute("select * from triumvir_outbox")
                return {column[0] for column in cursor.description} >= {"not_before", "sent_at"}

        connections.close_all()
        monkeypatch.setitem(connections["orders"].settings_dict, "USER", "app")
        outboxes.create_table("orders")
        with closing(connections["orders"]):
            with monkeypatch.context() as patch:
                patch.setattr("project.Router.allow_migrate", lambda _, db, app: app == "shop", raising=False)
                assert not run(migration.apply)
            assert [run(one) for one in (migration.apply, migration.unapply, migration.apply)] == [True] * 3
        outboxes.create_table("orders")

    @pytest.mark.parametrize("atomic", [nullcontext, plain.atomic])
    def test_django_needs_no_block_of_the_package(atomic, at):
        with suppress(LookupError), atomic("stock"):
            DjangoOutbox(using="stock").publish(at, MESSAGE)
            raise LookupError
        connections.close_all()
        assert len(rows(at)) == (atomic is nullcontext)
