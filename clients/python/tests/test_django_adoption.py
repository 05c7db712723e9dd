"""`triumvir.django.atomic` inside a block of Django's own `atomic`."""

from contextlib import nullcontext, suppress

import pytest
import servers
from django.db import DatabaseError, IntegrityError, OperationalError, connections
from django.db import transaction as plain
from django.db.models import signals
from project import Item, Order
from test_django import block_of_a_test_case, order

from triumvir import Conflict, NotPrepared, Refused, Unknown
from triumvir.django import atomic, client, current
from triumvir.testing import Fake
from triumvir.transactions.context import around

pytestmark = pytest.mark.usefixtures("triumvir_cluster")
place = atomic(order)


@pytest.fixture(autouse=True)
def nothing_is_left(shop):
    yield
    try:
        assert not any(around())
        with pytest.raises(LookupError):
            current()
        for alias in ("orders", "stock"):
            assert connections[alias].get_autocommit()
            assert not connections[alias].run_on_commit
        with plain.atomic("orders"):
            order(99)
        assert 99 in shop.orders()
    finally:
        connections.close_all()


def note(number):
    Order.objects.create(number=number, item="note")


def execute(alias, statement):
    with connections[alias].cursor() as cursor:
        cursor.execute(statement)
        return cursor.description and cursor.fetchone()[0]


def lose(alias):
    servers.query(alias, f"select pg_terminate_backend({execute(alias, 'select pg_backend_pid()')}, 90000)")


@pytest.mark.parametrize("cluster", [nullcontext, Fake])
def test_all_commits_or_rolls_back_with_the_block_of_django(shop, cluster):
    sent = []

    def work(first):
        note(first)
        plain.on_commit(lambda: sent.append(shop.books()), using="orders")
        with atomic() as transaction:
            order(first + 1)
            plain.on_commit(lambda: note(first + 2), using="stock")
            plain.on_commit(lambda: place(first + 3))
        with suppress(IntegrityError), atomic():
            order(first + 4)
            order(first)
        with atomic() as second:
            order(first + 5)
        assert second is transaction
        assert (shop.orders(), shop.books(), sent) == ([], 10, [])

    with cluster():
        with pytest.raises(LookupError), plain.atomic("orders"):
            work(10)
            raise LookupError
        with plain.atomic("orders"):
            work(20)
            plain.set_rollback(True, "orders")
        with plain.atomic("orders"):
            work(1)
    assert (shop.orders(), shop.books(), sent) == ([1, 2, 3, 4, 6], 7, [8])


def test_a_signal_handler_under_get_or_create_is_not_retried(shop):
    calls = []

    @atomic("orders", "stock")
    def take(instance, **_):
        calls.append(instance.number)
        Item.objects.update(in_stock=instance.number)
        if instance.number == 2:
            raise OperationalError("the connection is lost")

    signals.post_save.connect(take, Order)
    try:
        Order.objects.get_or_create(number=1)
        with pytest.raises(OperationalError):
            Order.objects.update_or_create(number=2)
    finally:
        signals.post_save.disconnect(take, Order)
    assert (calls, shop.orders(), shop.books()) == ([1, 2], [1], 1)


@pytest.mark.parametrize("again", [False, True])
def test_an_older_savepoint_takes_the_work_in_all_databases_with_it(shop, again):
    sent = []
    with plain.atomic("orders"):
        note(1)
        with suppress(LookupError), plain.atomic("orders"):
            with plain.atomic("orders"):
                place(2)
            plain.on_commit(lambda: sent.append(2), using="stock")
            raise LookupError
        by_hand = plain.savepoint("orders")
        place(3)
        plain.savepoint_rollback(by_hand, "orders")
        with plain.atomic("orders"):
            (place if again else note)(4)
        assert execute("orders", "show lock_timeout") == ("5s" if again else "0")
    assert (shop.orders(), shop.books(), sent) == ([1, 4], 10 - again, [])


def roll_back_inside_a_block(older):
    with suppress(NotPrepared), atomic():
        plain.savepoint_rollback(older, "orders")
        order(3)


def catch(alias):
    with suppress(LookupError), plain.atomic(alias, savepoint=False):
        raise LookupError


def swallow(error, function, *args):
    with suppress(error):
        function(*args)


MISTAKES = {
    "older savepoint in a block": roll_back_inside_a_block,
    "older savepoint in SQL": lambda older: execute("orders", f'rollback to "{older}"'),
    "commit in SQL": lambda _: swallow(DatabaseError, execute, "orders", "commit"),
    "rollback in SQL": lambda _: execute("orders", "rollback"),
    "caught at the host": lambda _: catch("orders"),
    "caught elsewhere": lambda _: catch("stock"),
    "failed statement": lambda _: swallow(DatabaseError, execute, "orders", "select missing"),
    "host closed": lambda _: swallow(NotPrepared, connections["orders"].close),
    "other closed": lambda _: connections["stock"].close(),
    "host lost": lambda _: lose("orders"),
    "other lost": lambda _: lose("stock"),
    "deferred constraint": lambda _: execute("orders", "insert into late values (1), (1)"),
    "refused part": lambda _: current().add("missing", request=1),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_the_block_of_django_fails_unless_all_is_committed(shop, mistake):
    sent = []
    with pytest.raises((NotPrepared, Refused, DatabaseError)), plain.atomic("orders"):
        note(1)
        plain.on_commit(lambda: sent.append(1), using="orders")
        older = plain.savepoint("orders")
        place(2)
        MISTAKES[mistake](older)
        sent.append("at its end")
    assert (shop.orders(), shop.books(), sent) == ([], 10, ["at its end"])


def test_a_lost_database_does_not_roll_back_an_older_savepoint_silently(shop):
    with pytest.raises(NotPrepared), plain.atomic("orders"):
        note(1)
        with plain.atomic("orders"):
            place(2)
            with suppress(LookupError), plain.atomic("orders"):
                lose("stock")
                raise LookupError
    assert (shop.orders(), shop.books()) == ([], 10)


def test_an_except_clause_hides_no_failure_and_keeps_its_exception(shop):
    with pytest.raises(LookupError), plain.atomic("orders"):
        try:
            raise LookupError
        except LookupError:
            place(1)
            raise
    try:
        raise LookupError
    except LookupError:
        with pytest.raises(NotPrepared), plain.atomic("orders"):
            place(1)
            swallow(IntegrityError, note, 1)
    assert (shop.orders(), shop.books()) == ([], 10)


@pytest.mark.parametrize(("step", "error", "orders"), [("commit", Conflict, []), ("answer", Unknown, [1])])
def test_the_outcome_comes_from_the_block_of_django(shop, triumvir_fake, step, error, orders):
    triumvir_fake.fail(step, error("no luck"))
    with pytest.raises(error), plain.atomic("orders"):
        place(1)
        plain.on_commit(lambda: note(2), using="orders")
    assert (shop.orders(), shop.books()) == (orders, 10 - len(orders))


def test_a_hook_that_fails_says_that_all_is_committed(shop):
    sent = []
    with pytest.raises(IntegrityError) as raised, plain.atomic("orders"):
        plain.on_commit(lambda: note(1), using="orders")
        place(1)
        current().on_commit(lambda: sent.append(note(2)))
    assert (raised.value.triumvir_outcome, shop.orders(), shop.books(), sent) == ("committed", [1, 2], 9, [None])


def test_a_block_that_cannot_begin_leaves_the_earlier_work(shop, monkeypatch):
    monkeypatch.setitem(connections["stock"].settings_dict, "NAME", "orders")
    with plain.atomic("orders"):
        note(1)
        with pytest.raises(NotPrepared, match="another database"):
            place(2)
        note(3)
    connections["stock"].close()
    monkeypatch.undo()
    assert (shop.orders(), shop.books()) == ([1, 3], 10)


def test_refusals_leave_the_block_of_django_alone(shop):
    with plain.atomic("orders"):
        note(1)
        for outer, options, why in [
            (plain.atomic("stock"), {}, "another database"),
            (client().begin(), {}, "another transaction"),
            (client().independent(), {}, "independent"),
            (nullcontext(), {"durable": True}, "durable"),
            (nullcontext(), {"isolation": "serializable"}, "isolation"),
            (nullcontext(), {"once": ("shop", 1)}, "once"),
            (nullcontext(), {"lock": {"stock": "lock table items"}}, "lock"),
        ]:
            with pytest.raises(RuntimeError, match=f"because [^.]*{why}"), outer, atomic(**options):
                order(2)
    plain.set_autocommit(False, "orders")
    with pytest.raises(RuntimeError, match="autocommit is off"), plain.atomic("orders"):
        place(2)
    plain.rollback("orders")
    plain.set_autocommit(True, "orders")
    assert (shop.orders(), shop.books()) == ([1], 10)


def test_the_rest_of_the_block_is_in_the_transaction(shop):
    seen = []

    def trace(execute, *args):
        seen.append(args[0])
        return execute(*args)

    with plain.atomic("orders"):
        with connections["orders"].execute_wrapper(trace):
            place(1)
        seen.clear()
        with pytest.raises(plain.TransactionManagementError):
            plain.commit("orders")
        with pytest.raises(NotPrepared, match="one connection"), client().independent():
            execute("orders", "delete from placed_orders")
        with client().begin() as joined:
            order(3)
        assert (joined.id, shop.books(), seen) == (current().id, 10, [])
    assert (shop.orders(), shop.books()) == ([1, 3], 8)


def test_a_test_case_accepts_it_without_a_warning(shop, recwarn):
    with block_of_a_test_case():
        with plain.atomic("orders", savepoint=False):
            place(1)
        assert (Item.objects.get().in_stock, recwarn.list) == (9, [])
    assert (shop.orders(), shop.books()) == ([], 10)
