"""Sagas over days and months, with the clock of the test server."""

import asyncio
import datetime
import sqlite3
from contextlib import nullcontext

import pytest
from sagas import LONG, fail

from triumvir import AsyncTriumvir, Child, Later, QueuedSignal, Refused, Triumvir

HOUR, DAY = datetime.timedelta(hours=1), datetime.timedelta(days=1)


def test_work_runs_when_it_falls_due_in_parents_and_children(triumvir_server):
    client, times = Triumvir(), []
    month, invoice = client.saga("month"), client.saga("invoice")

    @month.call(pivot=True)
    def bill(call):
        times.append(call.now)
        call.start_child(invoice, call.visit)

    month.join("paid")

    @month.call
    def rest(call):
        call.go_to("bill")
        call.wake_after(28 * DAY)

    @invoice.call
    def collect(call):
        if not call.progress:
            raise Later(DAY, progress=True)

    invoice.wait("settled", within=DAY, otherwise=None)
    saga = month.start(1)
    triumvir_server.advance(365 * DAY, month, invoice)
    assert [round((time - times[0]) / HOUR) for time in times] == [30 * 24 * number for number in range(13)]
    assert (saga.describe().state, saga.describe().children) == ("waiting", [Child("invoice/13", "bill", 13, "done")])


def test_coroutines_run_when_they_fall_due(triumvir_server):
    order = AsyncTriumvir().saga("order")

    @order.call
    async def again(call):
        call.go_to("again")
        call.wake_at(call.now + DAY)

    async def test():
        saga = await order.start(1)
        await triumvir_server.advance_async(10 * DAY + HOUR, order)
        assert (await saga.describe()).visit == 12

    asyncio.run(test())
    with pytest.raises(TypeError, match="with asyncio"):
        triumvir_server.work(order)


def test_a_schedule_names_its_sagas_by_their_times(triumvir_server):
    report = Triumvir().saga("report")
    report.call(name="write")(lambda call: call.input)
    made = report.schedule("nightly", "30 2 * * *", zone="Asia/Tokyo", input=7)
    assert report.schedules() == [made]
    triumvir_server.advance(DAY, report)
    [first] = report.find()
    assert first.name.startswith("report/nightly@") and first.name.endswith("+09:00")
    assert report.handle(first.name.partition("/")[2]).describe().results == {"write": 7}
    report.unschedule("nightly")
    triumvir_server.advance(DAY, report)
    assert len(report.find("nightly")) <= 1
    with pytest.raises(Refused, match="zone"):
        report.schedule("nightly", "30 2 * * *", zone="Nowhere")


def test_an_endless_loop_is_stuck(triumvir_server):
    order = Triumvir().saga("order")
    order.call(name="a")(lambda call: call.go_to("a"))
    saga = order.start(1)
    triumvir_server.advance(0, order, timeout=LONG)
    assert "1,000 steps" in saga.describe().stuck


def test_signals_start_their_saga_and_fill_its_queue(triumvir_server):
    cart = Triumvir().saga("cart")
    cart.wait("gate")
    cart.wait("next", signals=["add"])
    saga = cart.signal_or_start(1, "add", 1, input="first", id=1)
    saga.signal("add", 2, id=1)
    saga.signal("add", 3)
    triumvir_server.advance(0, cart)
    found = saga.describe()
    assert (found.input, found.queued) == ("first", [QueuedSignal("add", 1), QueuedSignal("add", 3)])
    for _ in range(254):
        saga.signal("add")
    with pytest.raises(Refused, match="TV0065"):
        saga.signal("add")


def test_a_call_that_fails_for_half_a_day_is_stuck(triumvir_server):
    order = Triumvir().saga("order")
    order.wait("first", within=DAY, otherwise=1)
    order.wait("second", within=DAY, otherwise=2)
    order.call(name="charge", pause=HOUR, pause_max=HOUR)(lambda call: fail(OSError()))
    saga = order.start(1)
    triumvir_server.advance(2 * DAY + HOUR, order)
    assert (saga.cancel().state, saga.describe().step) == ("running", "charge")
    triumvir_server.advance(DAY / 2 + HOUR, order)
    assert "12 hours" in saga.describe().stuck


def test_a_refusal_in_a_task_group_undoes_the_saga(triumvir_server):
    order = AsyncTriumvir().saga("order")

    @order.step
    async def reserve(step):
        async def refuse():
            raise Refused("sold out")

        async with asyncio.TaskGroup() as group:
            group.create_task(refuse())

    async def test():
        saga = await order.start(1)
        await triumvir_server.advance_async(0, order)
        assert await saga.wait(0) == "undone"

    asyncio.run(test())


def test_another_service_runs_a_step_and_a_deadline_gives_a_call_up(triumvir_server):
    database = sqlite3.connect(":memory:")
    database.execute("create table t (n)")
    triumvir_server.use_transaction("stock", database)
    client, calls = Triumvir(databases={"stock": lambda: nullcontext(database)}), []
    order, checker = client.saga("order", version=1), client.saga("order", version=1)

    @order.local("stock")
    def reserve(step, stock):
        stock.execute("insert into t values (1)")

    reserve.undo(lambda step, stock: stock.execute("insert into t values (-1)"))
    order.elsewhere("check")

    @order.call(pause=HOUR, pause_max=HOUR, deadline=3.5 * HOUR)
    def charge(call):
        calls.append(call.result_of("check"))
        raise OSError

    charge.undo(lambda call: calls.append(call.given_up))
    checker.elsewhere("reserve")
    checker.call(name="check")(lambda call: call.input or fail(Refused("fraud")))
    checker.elsewhere("charge")
    given_up, refused = order.start(1, "fine"), order.start(2)
    triumvir_server.advance(5 * HOUR, order, checker)
    assert (given_up.wait(0), {*calls[:-1]}, calls[-1], len(calls) > 4) == ("undone", {"fine"}, True, True)
    assert (refused.wait(0), refused.describe().cause) == ("undone", "fraud")
    assert sorted(database.execute("select n from t")) == [(-1,), (-1,), (1,), (1,)]
