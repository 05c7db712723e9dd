"""What only the fake does with sagas: it moves the time, and fires schedules by hand."""

import asyncio
import datetime
from unittest import mock

import pytest

from triumvir import AsyncTriumvir, Child, Later, Outbox, QueuedSignal, Refused, Triumvir

DAY = datetime.timedelta(days=1)


def test_work_runs_when_it_falls_due_in_parents_and_children(triumvir_fake):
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
    triumvir_fake.advance(365 * DAY, month, invoice)
    assert [time - times[0] for time in times] == [30 * DAY * number for number in range(13)]
    assert (saga.describe().state, saga.describe().children) == ("waiting", [Child("invoice/13", "bill", 13, "done")])


def test_coroutines_run_when_they_fall_due(triumvir_fake):
    order = AsyncTriumvir().saga("order")

    @order.call
    async def again(call):
        call.go_to("again")
        call.wake_at(call.now + DAY)

    async def test():
        saga = await order.start(1)
        await triumvir_fake.advance(10 * DAY, order)
        assert (await saga.describe()).visit == 12

    asyncio.run(test())
    with pytest.raises(TypeError, match="threads or for asyncio"):
        triumvir_fake.work(order, Triumvir().saga("other"))


@pytest.mark.parametrize(("timeout", "granted"), [(2, 2.5), (60, 61)])
def test_a_heartbeat_also_grants_the_time_in_which_others_are_dropped(triumvir_fake, timeout, granted):
    video, workers = Triumvir().saga("video"), []

    @video.call(timeout=timeout, attempts=1)
    def encode(call):
        call.heartbeat()
        for seconds in granted - 0.125, 0.125:
            triumvir_fake.advance(seconds)
            workers.append(saga.describe().worker is not None)

    saga = video.start(1)
    triumvir_fake.work(video)
    assert workers == [True, False]


def test_a_test_fires_a_schedule(triumvir_fake):
    report = Triumvir().saga("report")
    report.call(name="write")(lambda call: call.input)
    made = report.schedule("nightly", "30 2 * * *", zone="Asia/Tokyo", input=7)
    first = triumvir_fake.fire(report, "nightly")
    assert (report.schedules(), triumvir_fake.fire(report, "nightly").name) == ([made], first.name)
    triumvir_fake.advance(DAY, report)
    assert first.name.startswith("report/nightly@") and first.name.endswith("+09:00")
    assert (first.describe().results, triumvir_fake.fire(report, "nightly").describe().state) == (
        {"write": 7},
        "running",
    )
    report.unschedule("nightly")
    with pytest.raises(LookupError, match="no schedule"):
        triumvir_fake.fire(report, "nightly")
    with pytest.raises(Refused, match="zone"):
        report.schedule("nightly", "30 2 * * *", zone="Nowhere")


@pytest.mark.parametrize(("pivot", "limit"), [(False, "1,000 steps"), (True, "repeated 50 steps")])
def test_an_endless_loop_is_stuck(triumvir_fake, monkeypatch, pivot, limit):
    monkeypatch.setattr("triumvir.testing.fake.path.SPINS_MAX", 50 if pivot else 10_000)
    order = Triumvir().saga("order")
    order.call(name="a", pivot=pivot)(lambda call: call.go_to("a"))
    saga = order.start(1)
    triumvir_fake.work(order)
    assert limit in saga.describe().stuck


def test_relayed_signals_start_their_saga_and_fill_its_queue(triumvir_fake):
    cart, outbox = Triumvir().saga("cart"), Outbox(mock.NonCallableMock(["cursor"]))
    cart.wait("gate")
    cart.wait("next", signals=["add"])
    outbox.signal_or_start("cart", 1, "add", 1, input="first", id=1)
    outbox.signal("cart", 1, "add", 2, id=1)
    outbox.signal("cart", 1, "add", 3)
    triumvir_fake.relay(outbox)
    triumvir_fake.work(cart)
    found = cart.handle(1).describe()
    assert (found.input, found.queued) == ("first", [QueuedSignal("add", 1), QueuedSignal("add", 3)])
    for _ in range(254):
        cart.handle(1).signal("add")
    with pytest.raises(Refused, match="TV0065"):
        cart.handle(1).signal("add")
