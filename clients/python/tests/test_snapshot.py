"""LOCK TABLE on a passed connection, after statements that the package cannot see. test_registered.py has the rest."""

import asyncio
import io
from contextlib import asynccontextmanager, closing, contextmanager, nullcontext, suppress

import asyncpg
import psycopg
import psycopg2.extras
import pytest
import servers
import sqlalchemy
import stacks
from servers import numbers
from test_contract import Order, having

from triumvir import AsyncTriumvir, NotPrepared, Triumvir
from triumvir.borrowed.snapshot import warned

pytestmark = pytest.mark.usefixtures("triumvir_cluster")

LOCK = "lock table t in share mode"
WARNING = "option `lock`"


@pytest.fixture(autouse=True)
def first_warning():
    warned.clear()
    yield
    assert servers.left_prepared() == []


@contextmanager
def block(orders, **options):
    with closing(orders), Triumvir().begin() as transaction:
        with transaction.at("orders", nullcontext(orders), isolation="repeatable read", **options):
            yield


def value(orders, statement):
    cursor = orders.cursor()
    cursor.execute(statement)
    return cursor.fetchone()[0] if cursor.description else None


def is_committed(number):
    return servers.left_prepared() == [] and servers.rows(number, number)["orders"] == {number}


# A driver, and how it makes a cursor that the package cannot see. Without one, the cursor is older than the block.
UNSEEN = {
    "psycopg-old": (psycopg, None),
    "psycopg-by-hand": (psycopg, psycopg.ClientCursor),
    "psycopg2-old": (psycopg2, None),
    "psycopg2-factory": (psycopg2, lambda orders: orders.cursor(cursor_factory=psycopg2.extras.DictCursor)),
}


@pytest.mark.parametrize("kind", UNSEEN)
@pytest.mark.parametrize("unseen", ["set local shop.tenant = 'ann'", "set shop.tenant = 'ann'", "savepoint own"])
def test_an_unseen_statement_before_the_lock_is_kept(kind, unseen, caplog):
    driver, make = UNSEEN[kind]
    orders, number = driver.connect(dbname="orders"), next(numbers)
    old = orders.cursor()
    with block(orders):
        value(orders, "set local lock_timeout = '77s'")
        (make(orders) if make else old).execute(unseen)
        value(orders, "set local statement_timeout = '78s'")
        value(orders, LOCK)
        value(orders, f"insert into t values ({number})")
        if "savepoint" in unseen:
            value(orders, "release savepoint own")
        else:
            assert value(orders, "show shop.tenant") == "ann"
    assert is_committed(number)
    assert WARNING in caplog.text


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
def test_an_unseen_savepoint_with_an_unseen_error_is_kept(driver):
    orders = driver.connect(dbname="orders")
    old = orders.cursor()
    with block(orders):
        old.execute("savepoint own")
        with suppress(driver.Error):
            old.execute("lock table missing")
        value(orders, "rollback to own")
        value(orders, LOCK)
        value(orders, "release own")


def test_an_unseen_setting_before_an_inner_transaction_is_kept():
    orders = psycopg.connect(dbname="orders")
    with block(orders):
        psycopg.ClientCursor(orders).execute("set local shop.tenant = 'ann'")
        with orders.transaction():
            orders.execute(LOCK)
        assert value(orders, "show shop.tenant") == "ann"


RAW = ("sqlalchemy-psycopg-session", "sqlalchemy-psycopg2-connection", "django", "django-earlier")


@having([stack for stack in stacks.ALL if stack.name in RAW])
def test_a_setting_on_the_driver_below_a_library_is_kept(stack):
    async def program(transaction):
        async with stack.alone("orders") if is_django else stack.at(transaction, "orders", **options) as orders:
            driver = orders.connection() if getattr(stack, "with_session", False) else orders
            cursor = old if is_django else driver.connection.cursor()
            cursor.execute("set local shop.tenant = 'ann'")
            await stack.execute(orders, LOCK)
            return await stack.execute(orders, "show shop.tenant")

    options, is_django = {"isolation": "repeatable read"}, stack in stacks.DJANGO
    old = is_django and stacks.connections["orders"].cursor().cursor
    with stacks.triumvir.django.atomic("orders", **options) if is_django else nullcontext():
        assert (stacks.at_once(program(None)) if is_django else Order(stack).place(program)) == "ann"


TENANT = "set local app.tenant = 'ann'"
BELOW_ALCHEMY = [stack for stack in stacks.DRIVERS if stack.name == "sqlalchemy-asyncpg-session-async"]


@having(BELOW_ALCHEMY)
@pytest.mark.parametrize("how", ["driver", "prepared", "raw cursor"])
def test_a_setting_on_asyncpg_below_sqlalchemy_is_kept(stack, how, caplog):
    async def program(transaction):
        async with stack.at(transaction, "orders", isolation="repeatable read") as orders:
            pooled = await (await orders.connection()).get_raw_connection()
            if how == "driver":
                await pooled.driver_connection.execute(TENANT)
            elif how == "prepared":
                await (await pooled.driver_connection.prepare(TENANT)).fetch()
            else:
                await orders.run_sync(lambda _: pooled.cursor().execute(TENANT))
            await stack.execute(orders, LOCK)
            return await stack.execute(orders, "show app.tenant")

    assert Order(stack).place(program) == "ann"
    assert WARNING in caplog.text


@having(BELOW_ALCHEMY)
def test_asyncpg_below_sqlalchemy_is_not_refused_after_an_unseen_query(stack, caplog):
    async def program(transaction):
        once = ("snapshot", str(order.number))
        async with stack.at(transaction, "orders", isolation="repeatable read", once=once) as orders:
            await orders.run_sync(lambda session: value(session.connection().connection, "select 1"))
            await stack.execute(orders, LOCK)
            await stack.execute(orders, f"insert into t select {order.number} from (select count(*) from t) counted")

    order = Order(stack)
    order.place(program)
    assert is_committed(order.number)
    assert WARNING in caplog.text


@having([stack for stack in stacks.DRIVERS if stack.name == "sqlalchemy-psycopg2-connection"])
@pytest.mark.parametrize("event", ["begin", "before_cursor_execute", "after_cursor_execute", "do_execute"])
def test_a_setting_from_a_listener_of_sqlalchemy_is_kept(stack, event, caplog):
    def set_tenant(source, *_):
        value(source.connection, TENANT)

    async def program(transaction):
        async with stack.at(transaction, "orders", isolation="repeatable read") as orders:
            await stack.execute(orders, LOCK)
            return await stack.execute(orders, "show app.tenant")

    engine = stack.engines["orders"]
    # The first connection has statements of its own.
    engine.connect().close()
    sqlalchemy.event.listen(engine, event, set_tenant, once=True)
    assert Order(stack).place(program) == "ann"
    assert WARNING in caplog.text


@pytest.mark.parametrize("where", ["pipeline", "once", "one text"])
@pytest.mark.parametrize("program", ["reads", "only writes", "has read unseen"])
def test_without_a_restart_only_a_block_that_begins_with_the_lock_and_reads_fails(where, program, caplog):
    orders, number = psycopg.connect(dbname="orders"), next(numbers)
    old, options = orders.cursor(), {"once": ("snapshot", str(number))} if where == "once" else {}
    work = [LOCK, *["select from t"] * (program != "only writes"), f"insert into t values ({number})"]
    with pytest.raises(NotPrepared, match=WARNING) if program == "reads" else nullcontext():
        with block(orders, **options), orders.pipeline() if where == "pipeline" else nullcontext():
            if program == "has read unseen":
                orders.execute("set local lock_timeout = '77s'")
                old.execute("select 1")
            for statement in ["; ".join(work)] if where == "one text" else work:
                orders.execute(statement)
    assert is_committed(number) == (WARNING in caplog.text) == (program != "reads")


def test_a_setting_in_a_pipeline_before_the_lock_is_kept(caplog):
    orders = psycopg.connect(dbname="orders")
    with block(orders):
        with orders.pipeline():
            orders.execute("set local shop.tenant = 'ann'")
        orders.execute(LOCK)
        orders.execute("select from t")
        assert value(orders, "show shop.tenant") == "ann"
    assert WARNING in caplog.text


@pytest.mark.parametrize("unseen", ["prepared", "cursor", "copy"])
def test_asyncpg_is_not_refused_after_a_statement_that_its_logger_misses(unseen, caplog):
    async def place():
        orders = await asyncpg.connect(database="orders")
        prepared = await orders.prepare("select 1")
        async with AsyncTriumvir().begin() as transaction:
            async with transaction.at("orders", lent(orders), isolation="repeatable read"):
                if unseen == "prepared":
                    await prepared.fetch()
                elif unseen == "cursor":
                    await (await orders.cursor("select 1")).fetch(1)
                else:
                    await orders.copy_from_query("select 1", output=io.BytesIO())
                await orders.execute(LOCK)
                await orders.execute("insert into t select $1::int from (select count(*) from t) counted", number)
        await orders.close()

    @asynccontextmanager
    async def lent(orders):
        yield orders

    number = next(numbers)
    asyncio.run(place())
    assert is_committed(number)
    assert WARNING in caplog.text


def test_each_text_of_a_lock_gets_one_warning(caplog):
    for lock in (LOCK, LOCK, "lock table late"):
        orders = psycopg.connect(dbname="orders")
        with block(orders), orders.pipeline():
            orders.execute(lock)
    assert caplog.text.count(WARNING) == 2
