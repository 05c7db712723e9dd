"""`triumvir.django.atomic` in a project with two databases."""

import asyncio
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress

import pytest
import servers
from asgiref.sync import sync_to_async
from django.apps import AppConfig
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import DatabaseError, IntegrityError, OperationalError, connections
from django.db import transaction as plain
from django.db.models import F, signals
from django.db.utils import load_backend
from django.http import HttpResponse
from django.template.response import SimpleTemplateResponse
from django.test import AsyncClient, Client, TestCase, TransactionTestCase, override_settings
from django.urls import path
from project import Item, Order

from triumvir import AlreadyDone, AsyncTriumvir, Conflict, NotPrepared, Triumvir
from triumvir.django import BackendMixin, atomic, client, current, non_atomic_requests
from triumvir.testing import Fake

pytestmark = pytest.mark.usefixtures("triumvir_cluster")


@pytest.fixture(autouse=True)
def fresh_connections():
    yield
    connections.close_all()


def order(number):
    Order.objects.create(number=number, item="book")
    Item.objects.update(in_stock=F("in_stock") - 1)


def test_a_block_commits_everywhere_or_nowhere(shop):
    with atomic("orders", "stock"):
        order(1)
    with pytest.raises(LookupError), atomic("orders", "stock"):
        order(2)
        raise LookupError
    assert (shop.orders(), shop.books()) == ([1], 9)


def test_a_function_is_called_again_and_its_hooks_run_once(shop):
    calls, sent = [], []

    @atomic("orders", "stock")
    def place_order(number):
        """Places an order."""
        calls.append(number)
        order(number)
        plain.on_commit(lambda: sent.append((number, shop.orders())), using="orders")
        current().add("keys", operations=[{"put": {"key": str(number), "value": "book"}}])
        if len(calls) == 1:
            raise OperationalError("the connection is lost")

    place_order(1)
    assert place_order.__doc__ == "Places an order."
    assert (calls, shop.orders(), shop.books()) == ([1, 1], [1], 9)
    # The hook runs after the decision, so it sees the order.
    assert sent == [(1, [1])]


@pytest.mark.parametrize(
    ("options", "setting", "is_prompt"),
    [({}, {}, False), ({"retry": True}, {}, True), ({}, {"prompt": True}, True)],
)
def test_only_work_that_is_retried_has_the_two_seconds_by_default(shop, options, setting, is_prompt):
    def place():
        order(1)
        return current()

    client.cache_clear()
    with override_settings(TRIUMVIR=setting):
        transaction = atomic(**options)(place)()
    assert [part["prepared"] is not True for part in transaction.parts.values()] == [is_prompt] * 2


def test_hooks_do_not_run_without_a_commit(shop):
    sent = []
    with pytest.raises(LookupError), atomic("orders"):
        plain.on_commit(lambda: sent.append(1), using="orders")
        raise LookupError
    with atomic("orders"):
        order(1)
    assert sent == []


def test_a_block_inside_those_of_two_databases_is_refused(shop):
    with pytest.raises(RuntimeError, match="non_atomic_requests"), plain.atomic("orders"), plain.atomic("stock"):
        atomic(order)(1)
    with pytest.raises(TypeError, match="name the databases"):
        atomic(["orders"])
    assert shop.orders() == []


def test_with_the_fake_it_works_inside_the_block_of_a_test_case(shop, triumvir_fake):
    with pytest.raises(LookupError), plain.atomic("orders"), plain.atomic("stock"):
        with pytest.warns(RuntimeWarning, match="outside a test"), atomic("orders", "stock"):
            order(1)
        assert Order.objects.count() == 1
        raise LookupError
    assert [list(one.parts) for one in triumvir_fake.committed] == [["stock", "orders"]]
    assert shop.orders() == []


def test_the_forms_of_django_cover_all_databases_and_never_retry(shop):
    calls = []

    def fail():
        calls.append(order(1))
        raise OperationalError("the connection is lost")

    for decorator in (atomic, atomic(), atomic(savepoint=False, durable=True), atomic("orders", "stock", retry=False)):
        with pytest.raises(OperationalError):
            decorator(fail)()
    atomic(order)(2)
    assert (len(calls), shop.orders(), shop.books()) == (4, [2], 9)


@pytest.mark.parametrize("inner", [atomic, lambda: plain.atomic("orders"), lambda: plain.atomic("stock")])
def test_a_nested_block_is_a_savepoint_in_all_databases(shop, inner):
    sent = []
    with atomic() as transaction:
        order(1)
        with pytest.raises(IntegrityError), inner():
            for alias in ("orders", "stock", "default"):
                plain.on_commit(lambda: sent.append("undone"), using=alias)
            current().add("keys", operations=[{"put": {"key": "undone", "value": 1}}])
            order(2)
            order(1)
        with inner():
            order(3)
            plain.on_commit(lambda: sent.append(shop.orders()))
    assert (shop.orders(), shop.books(), sent) == ([1, 3], 8, [[1, 3]])
    assert "keys" not in transaction.parts


def test_a_nested_block_can_name_another_database(shop):
    with atomic("orders"):
        with suppress(LookupError), atomic("orders"), atomic("stock"):
            order(1)
            raise LookupError
        order(2)
    assert (shop.orders(), shop.books()) == ([2], 9)


@pytest.mark.parametrize("alias", ["orders", "stock", "default"])
def test_set_rollback_rolls_back_all_databases(shop, alias):
    @atomic("orders", "stock")
    def try_out(number):
        order(number)
        plain.set_rollback(True, using=alias)
        return "tried"

    assert try_out(1) == "tried"
    with atomic():
        order(2)
        try_out(3)
    assert (shop.orders(), shop.books()) == ([2], 9)


def test_get_rollback_covers_all_databases(shop):
    with atomic():
        assert not plain.get_rollback("stock")
        with suppress(LookupError), atomic("stock", savepoint=False):
            raise LookupError
        assert all(plain.get_rollback(alias) for alias in ("orders", "stock", "default"))


def test_the_arguments_of_django_need_no_keywords(shop):
    with atomic(None, True, True):
        order(1)
        with pytest.raises(RuntimeError, match="durable"), atomic("orders", True, True):
            order(2)
        with suppress(LookupError), atomic("orders", False):
            raise LookupError
    assert (shop.orders(), shop.books()) == ([], 10)


def test_a_failure_that_is_caught_is_not_called_success(shop):
    with pytest.raises(NotPrepared, match="orders: a statement"), atomic():
        order(1)
        with suppress(IntegrityError):
            Order.objects.create(number=1)
    assert (shop.orders(), shop.books()) == ([], 10)


def test_inside_a_transaction_of_the_client_the_hooks_wait_for_that_one(shop):
    sent = []
    with Triumvir().begin():
        with atomic():
            order(1)
            plain.on_commit(lambda: sent.append(shop.orders()), using="stock")
        assert sent == []
    assert sent == [[1]]


def test_threads_share_an_atomic_object(shop):
    shared, both_are_inside = atomic("orders"), threading.Barrier(2, timeout=90)

    def place(number):
        with suppress(LookupError), shared, shared:
            Order.objects.create(number=number, item="book")
            both_are_inside.wait()
            if number == 2:
                raise LookupError
        connections.close_all()

    with ThreadPoolExecutor(2) as threads:
        list(threads.map(place, [1, 2]))
    assert shop.orders() == [1]


def test_the_isolation_level_and_the_wrong_kind_of_function(shop):
    async def coroutine():
        pass

    with atomic(isolation="serializable"), connections["stock"].cursor() as cursor:
        assert cursor.execute("show transaction_isolation").fetchone() == ("serializable",)
    with pytest.raises(TypeError, match="async def"):
        atomic(coroutine)


def test_aliases_are_mapped_to_participants(shop, monkeypatch):
    monkeypatch.setitem(connections.settings, "the_orders", connections.settings["orders"])
    with override_settings(TRIUMVIR={"databases": {"the_orders": "orders"}}), atomic() as transaction:
        Order.objects.using("the_orders").create(number=1, item="book")
    connections["the_orders"].close()
    assert (list(transaction.parts), shop.orders()) == (["orders"], [1])


class Page(SimpleTemplateResponse):
    @property
    def rendered_content(self):
        raise LookupError


def view(request, number):
    order(number)
    if number == 2:
        raise OperationalError("the connection is lost")
    if number == 3:
        # As the exception handler of Django REST framework does.
        plain.set_rollback(True, using="orders")
    if number == 4:
        with suppress(IntegrityError):
            Item.objects.create(name="book", in_stock=1)
    if number == 5:
        with suppress(LookupError), plain.atomic("stock"):
            order(6)
            raise LookupError
        return Page("")
    return HttpResponse(" ".join(alias for alias in connections if connections[alias].in_atomic_block))


@plain.non_atomic_requests("stock")
def half(request):
    return view(request, 1)


@plain.non_atomic_requests("orders")
@plain.non_atomic_requests("stock")
def own(request):
    return atomic(durable=True)(view)(request, 7)


@non_atomic_requests
def alone(request):
    return view(request, 8)


def taken(request, how):
    order(1)
    with suppress(DatabaseError):
        Order.objects.create(number=1) if how != "raw" else connections["stock"].cursor().execute("select missing")
    return Empty("", status=409) if how == "template" else HttpResponse(status=409)


class Empty(SimpleTemplateResponse):
    rendered_content = ""


urlpatterns = [
    path("taken/<how>", taken),
    path("<int:number>", view),
    path("half", half),
    path("own", own),
    path("alone", alone),
]


@pytest.fixture
def atomic_requests(monkeypatch):
    for alias in ("orders", "stock"):
        monkeypatch.setitem(connections.settings[alias], "ATOMIC_REQUESTS", True)


@pytest.mark.parametrize("server", ["wsgi", "asgi"])
def test_atomic_requests_are_one_transaction(shop, atomic_requests, server):
    async def post_all():
        browser = AsyncClient(raise_request_exception=False)
        answers = [await browser.post(path) for path in paths]
        await sync_to_async(forget_connections)()
        return answers

    def forget_connections():
        for alias in connections:
            connections[alias].close()
            del connections[alias]

    paths = [f"/{number}" for number in range(1, 6)]
    answers = map(Client(raise_request_exception=False).post, paths) if server == "wsgi" else asyncio.run(post_all())
    found = [answer.exc_info[0] if answer.exc_info else answer.status_code for answer in answers]
    # As with Django alone, a template is rendered after the commit.
    assert found == [200, OperationalError, 200, NotPrepared, LookupError]
    assert (shop.orders(), shop.books()) == ([1, 5], 8)


def test_a_view_that_catches_a_failure_can_answer_with_an_error(shop, atomic_requests):
    assert [Client().post(f"/taken/{how}").status_code for how in ("save", "raw", "template")] == [409] * 3
    assert (shop.orders(), shop.books()) == ([], 10)


def test_errors_name_the_database_and_a_remedy_that_django_has(shop):
    with pytest.raises(NotPrepared, match=r"^orders: a statement"), atomic():
        with suppress(DatabaseError), connections["orders"].cursor() as cursor:
            cursor.execute("select missing")
    with pytest.raises(ValueError, match="one outermost block"), client().begin():
        atomic(order)(1)
        atomic(order)(2)


def test_a_view_can_leave_out_databases(shop, atomic_requests, triumvir_fake):
    assert [Client().post(path).content for path in ("/half", "/own", "/alone")] == [b"orders", b"orders stock", b""]
    assert [sorted(one.parts) for one in triumvir_fake.committed] == [["orders"], ["orders", "stock"]]


def test_a_request_whose_commit_fails_has_no_effect(shop, atomic_requests, triumvir_fake):
    triumvir_fake.fail("commit", Conflict("a lock"))
    # The second database keeps a transaction of its own.
    with override_settings(TRIUMVIR={"databases": {"orders": "orders"}}), pytest.raises(Conflict):
        Client().post("/1")
    assert (shop.orders(), shop.books()) == ([], 10)


def test_a_request_in_a_test_case(shop, atomic_requests):
    with block_of_a_test_case():
        browser = Client(raise_request_exception=False)
        assert [browser.post(f"/{number}").status_code for number in (1, 2, 3)] == [200, 500, 200]
        assert [one.number for one in Order.objects.all()] == [1]
    assert shop.orders() == []


def test_the_middleware_checks_its_place():
    wrong = ["triumvir.django.AtomicRequestsMiddleware", "django.middleware.common.CommonMiddleware"]
    with override_settings(MIDDLEWARE=wrong), pytest.raises(ImproperlyConfigured, match="last"):
        Client().get("/own")
    with pytest.raises(ImproperlyConfigured, match="AtomicRequestsMiddleware"):
        AppConfig.create("triumvir.django.AtomicRequests").ready()


@pytest.mark.parametrize("alias", ["default", "stock"])
def test_a_database_without_the_mixin_is_refused(shop, alias):
    def refusals():
        return [one.msg for one in checks.run_checks() if one.id == "triumvir.E001"]

    assert refusals() == []
    own = connections[alias]
    connections[alias] = load_backend(
        own.settings_dict["ENGINE"].replace("triumvir.django", "django.db")
    ).DatabaseWrapper(own.settings_dict, alias)
    try:
        assert refusals() == [f"The database {alias!r} needs an engine with triumvir.django.BackendMixin."]
        with pytest.raises(ImproperlyConfigured, match=f"{alias}.*BackendMixin"), atomic():
            order(1)
        with override_settings(INSTALLED_APPS=["triumvir.django.outbox"]):
            assert refusals() == []
    finally:
        connections[alias] = own
    assert shop.orders() == []


def test_a_project_can_test_with_sqlite(triumvir_fake):
    class DatabaseWrapper(BackendMixin, load_backend("django.db.backends.sqlite3").DatabaseWrapper):
        pass

    own = connections["stock"]
    connections["stock"] = lite = DatabaseWrapper({**own.settings_dict, "NAME": ":memory:"}, "stock")
    try:
        lite.cursor().execute("create table t (n)")
        with atomic("stock"):
            lite.cursor().execute("insert into t values (1)")
        with pytest.raises(NotPrepared, match="COMMIT"), atomic("stock"):
            lite.cursor().execute("insert into t values (2)")
            lite.connection.commit()
        assert lite.cursor().execute("select n from t").fetchall() == [(1,)]
    finally:
        connections["stock"] = own


def test_an_async_step_writes_through_sync_to_async(shop):
    async def main():
        saga = await sagas.start(1)
        async with sagas.working(1):
            assert await saga.wait(90) == "done"
        await sync_to_async(connections.close_all)()

    sagas = AsyncTriumvir().saga(uuid.uuid4().hex)

    @sagas.step(timeout=90)
    async def place(step):
        await sync_to_async(atomic(order))(1)

    asyncio.run(main())
    assert (shop.orders(), shop.books()) == ([1], 9)


def test_a_test_case_without_a_server_takes_the_start_of_a_saga(shop):
    with block_of_a_test_case(), atomic():
        assert client().saga("order").start(1).name == "order/1"
        client().saga("order").handle(2).signal("paid")


@contextmanager
def block_of_a_test_case():
    class Case(TestCase):
        databases = frozenset({"orders", "stock"})

    blocks = Case._enter_atomics()
    try:
        yield
    finally:
        Case._rollback_atomics(blocks)


def test_a_test_case_warns_about_a_block_that_would_fail_elsewhere(shop, recwarn):
    with block_of_a_test_case(), block_of_a_test_case():
        atomic(order)(1)
        assert not recwarn.list
        with pytest.warns(RuntimeWarning, match="outside a test"), plain.atomic("stock"), plain.atomic("orders"):
            atomic(order)(2)


@pytest.mark.filterwarnings("ignore:outside a test")
def test_a_test_case_captures_only_the_hooks_that_would_run(shop):
    with block_of_a_test_case(), plain.atomic("orders"), plain.atomic("stock"), atomic():
        with TestCase.captureOnCommitCallbacks(using="stock") as hooks:
            plain.on_commit(print, using="stock")
            with suppress(LookupError), plain.atomic("orders"):
                plain.on_commit(repr, using="stock")
                with suppress(IntegrityError):
                    Item.objects.create(name="book", in_stock=1)
                plain.on_commit(ascii, using="stock")
                assert connections["stock"].needs_rollback
                raise LookupError
    assert hooks == [print]


def test_only_a_robust_hook_may_fail(shop, caplog):
    sent = []
    with pytest.raises(ZeroDivisionError), atomic():
        order(1)
        plain.on_commit(lambda: sent[0], robust=True)
        plain.on_commit(lambda: sent.append(1))
        plain.on_commit(lambda: 1 / 0)
        plain.on_commit(lambda: sent.append(2))
    assert (sent, shop.orders()) == ([1], [1])
    assert "IndexError" in caplog.text


def test_a_test_case_needs_no_cluster(shop):
    class Case(TestCase):
        databases = frozenset({"orders", "stock"})

    blocks = Case._enter_atomics()
    with Case.captureOnCommitCallbacks(using="orders") as hooks, atomic(durable=True):
        order(1)
        plain.on_commit(print, using="orders")
    assert (Order.objects.count(), hooks) == (1, [print])
    Case._rollback_atomics(blocks)
    assert shop.orders() == []


def test_a_test_case_remembers_messages_until_its_end(shop):
    class Case(TestCase):
        databases = frozenset({"orders", "stock"})

    receive = atomic(once=lambda number: ("shop", number))(order)
    for _ in range(2):
        blocks = Case._enter_atomics()
        receive(1)
        with pytest.raises(AlreadyDone):
            receive(1)
        Case._rollback_atomics(blocks)


@pytest.mark.parametrize("base", [TestCase, TransactionTestCase])
def test_a_block_without_names_covers_only_the_databases_of_the_test(shop, base):
    class Case(base):
        databases = frozenset({"orders"})

    Case.setUpClass()
    try:
        with atomic() as transaction:
            Order.objects.create(number=1, item="book")
    finally:
        Case.tearDownClass()
        Case.doClassCleanups()
    assert list(transaction.parts) == ["orders"]


def test_a_test_database_is_refused_with_the_way_out(monkeypatch):
    if not servers.query("orders", "select 1 from pg_database where datname = 'test_refused'"):
        servers.query("orders", "create database test_refused")
    connections["orders"].close()
    monkeypatch.setitem(connections["orders"].settings_dict, "NAME", "test_refused")
    with pytest.raises(NotPrepared, match="In a test, use"), atomic():
        pass
    with Fake(), atomic():
        pass


def test_a_nested_block_without_names_covers_all_databases(shop):
    with pytest.raises(LookupError), atomic("orders"):
        atomic(order)(1)
        raise LookupError
    assert (shop.orders(), shop.books()) == ([], 10)


def test_other_failures_that_are_caught_are_not_called_success(shop):
    with pytest.raises(NotPrepared), atomic():
        order(1)
        with suppress(ValueError):
            Order.objects.create(number="no number")
    with pytest.raises(NotPrepared), atomic():
        order(1)
        with plain.atomic("orders"), suppress(IntegrityError):
            Item.objects.create(name="book", in_stock=1)
    assert (shop.orders(), shop.books()) == ([], 10)


@pytest.mark.parametrize(("end", "orders"), [(plain.savepoint_commit, [1]), (plain.savepoint_rollback, [])])
def test_savepoints_by_hand_in_each_database(shop, end, orders):
    with atomic():
        savepoints = {alias: plain.savepoint(alias) for alias in ("orders", "stock")}
        order(1)
        for alias, savepoint in savepoints.items():
            end(savepoint, alias)
    assert (shop.orders(), shop.books()) == (orders, 10 - len(orders))


@pytest.mark.parametrize("failing", ["orders", "stock"])
def test_an_error_that_is_caught_in_a_nested_block_rolls_back_only_that(shop, failing):
    with atomic():
        order(1)
        with pytest.raises(DatabaseError, match="is aborted"), atomic():
            order(2)
            with suppress(DatabaseError), connections[failing].cursor() as cursor:
                cursor.execute("select missing")
        order(3)
    assert (shop.orders(), shop.books()) == ([1, 3], 8)


def test_a_block_in_a_signal_handler_works(shop):
    @atomic
    def put_back(**_):
        Item.objects.update(in_stock=F("in_stock") + 1)

    order(1)
    signals.post_delete.connect(put_back, Order)
    try:
        Order.objects.get().delete()
    finally:
        signals.post_delete.disconnect(put_back, Order)
    assert (shop.orders(), shop.books()) == ([], 10)


@pytest.mark.parametrize("block", [atomic, atomic("orders"), plain.atomic("orders"), lambda work: work])
def test_independent_work_cannot_use_the_connection_of_the_block(shop, block):
    with pytest.raises(NotPrepared, match="one connection"), atomic():
        order(1)
        with client().independent():
            assert Order.objects.count() == 1
            block(order)(2)
    assert (shop.orders(), shop.books()) == ([], 10)


def test_independent_work_at_another_database_commits_by_itself(shop):
    sent = []
    with pytest.raises(LookupError), atomic("orders") as outer:
        with client().independent(), atomic("stock"):
            Item.objects.update(in_stock=5)
            plain.on_commit(lambda: sent.append("inner"))
        plain.on_commit(lambda: sent.append("outer"))
        Order.objects.create(number=1, item="book")
        assert current() is outer
        raise LookupError
    assert (shop.orders(), shop.books(), sent) == ([], 5, ["inner"])


def lose_first(calls):
    calls.append(None)
    if len(calls) == 1:
        raise OperationalError("the connection is lost")


@pytest.mark.parametrize("how", ["alone", "own block", "block around", "rolled back", "independent", "joined"])
def test_no_retry_repeats_a_write_that_the_block_does_not_cover(shop, triumvir_fake, how):
    blocks = {"own block": plain.atomic, "rolled back": plain.atomic, "joined": atomic}
    calls, is_retried = [], how in ("rolled back", "independent", "joined")

    @atomic("orders")
    def place():
        with client().independent() if how == "independent" else blocks.get(how, nullcontext)("stock"):
            order(1) if how != "independent" else Item.objects.update(in_stock=9)
            if how == "rolled back":
                lose_first(calls)
        lose_first(calls)

    with plain.atomic("stock") if how == "block around" else nullcontext():
        with nullcontext() if is_retried else pytest.raises(OperationalError):
            place()
    assert shop.books() == 9


def test_a_retry_gets_its_arguments_as_they_were(shop, triumvir_fake):
    @atomic("orders", "stock")
    def sell(item, *, placed):
        item.in_stock -= 1
        item.save()
        if placed.item != "sold":
            placed.item = "sold"
            placed.save()

    triumvir_fake.fail("commit", Conflict("a lock"))
    sell(Item.objects.get(), placed=Order(number=1))
    assert (shop.orders(), shop.books()) == ([1], 9)


@pytest.mark.parametrize("fails", ["in the save", "after it"])
def test_a_retry_cannot_change_another_instance_twice(shop, triumvir_fake, fails):
    def lose(execute, *args):
        fails == "in the save" and lose_first(calls)
        return execute(*args)

    @atomic("stock")
    def change(new):
        item.in_stock = new(item.in_stock)
        with connections["stock"].execute_wrapper(lose):
            item.save()
        lose_first(calls)

    item, calls = Item.objects.get(), []
    with pytest.raises(NotPrepared, match="`in_stock` may have been changed twice"):
        change(lambda before: before - 1)
    assert shop.books() == 10
    calls.clear()
    change(lambda before: 5)
    assert shop.books() == 5


def after_one_attempt(function, kind="step"):
    """It runs in this thread, which has the test's connections."""
    sagas = client().saga(uuid.uuid4().hex)
    getattr(sagas, kind)(function, timeout=90, pause=90)
    saga = sagas.start(1)

    def has_run():
        sagas._work_off()
        return (found := saga.describe()) and (found.error or found.state == "done") and found

    return servers.until(has_run)


@pytest.mark.parametrize(
    "block",
    [nullcontext, lambda: plain.atomic(using="orders"), lambda: atomic("stock"), lambda: suppress(NotPrepared)],
    ids=["no-block", "block-of-django", "other-database", "caught"],
)
def test_a_step_cannot_write_outside_its_transaction(shop, block):
    def place(step):
        with block():
            order(1)

    saga = after_one_attempt(place)
    assert (shop.orders(), shop.books(), saga.state) == ([], 10, "running")
    assert "at orders outside the step" in saga.error
    order(2)


def test_a_step_keeps_the_wrapper_that_a_tracer_adds(shop):
    def trace(execute, *args):
        return execute(*args)

    def traced(step):
        connections["orders"].execute_wrappers.append(trace)

    before = [*connections["orders"].execute_wrappers]
    after_one_attempt(traced)
    assert connections["orders"].execute_wrappers == [*before, trace]
    connections["orders"].execute_wrappers.remove(trace)


def test_reads_hooks_calls_and_independent_work_of_a_saga_need_no_block(shop):
    def place(step):
        assert Item.objects.count() == 1
        with client().independent():
            order(1)
        with atomic():
            order(2)
            plain.on_commit(lambda: order(3))

    def charge(call):
        order(4)

    assert after_one_attempt(place).state == after_one_attempt(charge, "call").state == "done"
    assert shop.orders() == [1, 2, 3, 4]
