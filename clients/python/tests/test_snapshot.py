"""LOCK TABLE on a connection of Django, after statements that the package cannot see."""

from contextlib import closing, contextmanager, nullcontext, suppress

import psycopg
import psycopg2.extras
import pytest
import servers
import stacks
from servers import numbers
from test_contract import having

from triumvir import NotPrepared, Triumvir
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
        with stacks.borrowed(transaction, "orders", orders, isolation="repeatable read", **options):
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


@having(stacks.DJANGO)
def test_a_setting_on_the_driver_below_django_is_kept(stack):
    orders = stacks.connections["orders"]
    old = orders.cursor().cursor
    with stacks.triumvir.django.atomic("orders", isolation="repeatable read"):
        old.execute("set local shop.tenant = 'ann'")
        value(orders, LOCK)
        assert value(orders, "show shop.tenant") == "ann"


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


def test_each_text_of_a_lock_gets_one_warning(caplog):
    for lock in (LOCK, LOCK, "lock table late"):
        orders = psycopg.connect(dbname="orders")
        with block(orders), orders.pipeline():
            orders.execute(lock)
    assert caplog.text.count(WARNING) == 2
