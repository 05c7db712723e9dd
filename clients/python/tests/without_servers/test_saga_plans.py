"""Declarations of sagas, and how the fake runs them."""

import asyncio
import datetime
import sqlite3
from contextlib import nullcontext

import pytest

from triumvir import AsyncTriumvir, Conflict, Later, Refused, Triumvir, Unknown

HOUR, DAY = datetime.timedelta(hours=1), datetime.timedelta(days=1)


def fail(error):
    raise error


def test_the_fake_runs_steps_in_the_test_and_advances_the_time(triumvir_fake):
    fake, order, database = triumvir_fake, Triumvir().saga("order"), sqlite3.connect(":memory:")
    database.execute("create table t (n)")

    @order.step
    def reserve(step):
        with step.at("orders", nullcontext(database)):
            database.execute("insert into t values (1)")

    order.wait("first", within=DAY, otherwise=1)
    order.wait("second", within=DAY, otherwise=2)
    order.call(name="charge")(lambda call: fail(OSError()))
    saga = order.start(1)
    for step, error, state in ("commit", Conflict("a lock"), "running"), ("answer", Unknown("lost"), "waiting"):
        fake.fail(step, error)
        fake.advance(0.1)
        fake.work(order)
        assert saga.describe().state == state
    fake.advance(2 * DAY)
    fake.work(order)
    assert (saga.cancel().state, saga.describe().step) == ("running", "charge")
    fake.advance(DAY / 2)
    assert "12 hours" in saga.describe().stuck
    assert database.execute("select n from t").fetchall() == [(1,)]


def test_the_fake_runs_coroutines(triumvir_fake):
    order = AsyncTriumvir().saga("order")

    @order.step
    async def reserve(step):
        async def refuse():
            raise Refused("sold out")

        async with asyncio.TaskGroup() as group:
            group.create_task(refuse())

    async def test():
        saga = await order.start(1)
        await triumvir_fake.work(order)
        assert await saga.wait(0) == "undone"

    asyncio.run(test())


def test_wrong_declarations_are_refused_at_once(triumvir_fake):
    client = Triumvir()
    order = client.saga("order")

    def plain(step): ...

    async def coroutine(step): ...

    def generator(step):
        yield

    declared = order.step(plain)
    declared.undo(plain)
    for text, wrong in {
        "use AsyncTriumvir": lambda: order.call(coroutine),
        "use Triumvir": lambda: AsyncTriumvir().saga("order").step(plain),
        "generator": lambda: declared.undo(generator),
        "one argument": lambda: order.step(client.transaction(plain)),
        "name=": lambda: order.step("reserve"),
        "two steps": lambda: order.call(plain),
        "compensation already": lambda: declared.undo(plain),
        "at most 0:05:00": lambda: order.step(name="slow", timeout=DAY)(plain),
        "timedelta": lambda: order.wait("sleep", within="2d"),
        "kind": lambda: client.saga("a/b"),
        "key": lambda: order.start(".."),
        "signal's name": lambda: order.handle(1).signal("../cancel"),
        "no JSON": lambda: order.start(1, float("nan")),
        "no steps": lambda: client.saga("empty").work(),
        "no option `attempt`": lambda: order.call(name="a", attempt=5)(plain),
        "1 to 1000000": lambda: order.call(name="a", attempts=0)(plain),
        "at most 1 day": lambda: order.call(name="a", pause=2 * DAY)(plain),
        "longer than `pause_max`": lambda: order.call(name="a", pause=2, pause_max=1)(plain),
        "`version` is": lambda: client.saga("order", version=0),
        "needs a version": lambda: order.elsewhere("charge"),
        "name the database": lambda: order.local(plain),
        "two arguments": lambda: order.local("stock", name="a")(plain),
        "not registered": lambda: (one := client.saga("local")).local("stock", name="a")(lambda *_: 0) and one.work(),
        "at least one": lambda: order.work(0),
        "at most 32": lambda: [order.wait(f"w{number}") for number in range(32)],
    }.items():
        with pytest.raises((TypeError, ValueError), match=text):
            wrong()
    with order.working(), pytest.raises(RuntimeError, match="declare all steps first"):
        order.wait("late")


def test_wrong_declarations_and_values_are_refused_at_once(triumvir_fake):
    client = Triumvir()
    order = client.saga("order")
    order.wait("plain")
    order.wait("several", signals=["add"])
    for text, wrong in {
        "list of names": lambda: order.wait("a", signals="add"),
        "1 to 32 different": lambda: order.wait("a", signals=[]),
        "plain is the name of a plain wait": lambda: order.wait("a", signals=["plain"]),
        "add is the name of a plain wait": lambda: order.wait("add"),
        "`at_once` is": lambda: client.saga("order", at_once=0),
        "1 to 100000": lambda: order.call(name="a", per_second=0.5)(print),
        "`history`": lambda: client.saga("order", history="a/b"),
        "signal's id": lambda: order.handle(1).signal("add", id=""),
        "no transaction": lambda: order.handle(1).signal("add", transaction=client),
        "schedule's name": lambda: order.schedule("a b", "* * * * *"),
        "are text": lambda: order.schedule("a", "* * * * *", zone=datetime.UTC),
        "up to 100 years": lambda: Later(40_000 * DAY),
        "the progress has": lambda: Later(1, progress="x" * 20_000),
    }.items():
        with pytest.raises((TypeError, ValueError), match=text):
            wrong()


def test_only_a_plan_without_new_fields_suits_older_replicas():
    def suits(declare=lambda order: None, **options):
        order = Triumvir().saga("order", DAY, **options)
        order.call(name="a", timeout=1, pivot=True)(print).undo(print)
        order.wait("b", within=1, otherwise=None)
        declare(order)
        return order._plan.suits_older_replicas()

    assert suits() and not any([suits(history="archive"), suits(at_once=1), suits(per_second=1)])
    assert not suits(lambda order: order.join("c"))
    assert not suits(lambda order: order.wait("c", signals=["d"]))
    assert not suits(lambda order: order.wait("c", otherwise=None))
    assert not suits(lambda order: order.call(name="c", at_once=1)(print))


def test_the_fake_stands_in_for_other_services_and_skips_the_pauses_of_a_policy(triumvir_fake):
    database = sqlite3.connect(":memory:")
    database.execute("create table t (n)")
    order, calls = Triumvir(databases={"stock": lambda: nullcontext(database)}).saga("order", version=1), []

    @order.local("stock")
    def reserve(step, stock):
        stock.execute("insert into t values (1)")

    reserve.undo(lambda step, stock: stock.execute("insert into t values (-1)"))
    order.elsewhere("check")

    @order.call(pause=HOUR, deadline=3.5 * HOUR)
    def charge(call):
        calls.append(call.result_of("check"))
        raise OSError

    charge.undo(lambda call: calls.append(call.given_up))
    saga = order.start(1)
    triumvir_fake.fail("commit", Refused("lost", {}))
    for _ in range(2):
        triumvir_fake.advance(1)
        triumvir_fake.work(order)
    assert saga.describe().step == "check"
    triumvir_fake.elsewhere(order, "check", "fine")
    triumvir_fake.work(order)
    assert (saga.wait(0), calls) == ("undone", [*["fine"] * 4, True])
    triumvir_fake.elsewhere(order, "check", Refused("fraud"))
    saga = order.start(2)
    triumvir_fake.work(order)
    assert (saga.wait(0), saga.describe().cause) == ("undone", "fraud")
    assert database.execute("select n from t").fetchall() == [(1,), (-1,)] * 2
