"""Cancels, the policies of schedules, searches and traces, with the test server."""

from datetime import timedelta

import pytest
from gateway import gateway
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from sagas import LONG
from stacks import done
from test_sagas import DAY, flow, using  # noqa: F401
from test_server import stack  # noqa: F401

from triumvir import Refused, Triumvir

# ruff: noqa: F811

both = using("psycopg", "asyncpg")


def test_the_retry_of_a_cancel_spares_the_successor(triumvir_server):
    def lose_first(path, answer):
        if len(paths) > 1:
            return answer
        cart.signal_or_start(1, "add", input="second")
        return 502, {}

    cart = Triumvir().saga("cart")
    cart.wait("change", signals=["add"])
    cart.wait("paid")
    cart.call(lambda call: None, name="ship")
    saga = cart.signal_or_start(1, "add", input="first")
    triumvir_server.advance(0, cart, timeout=LONG)
    with gateway(triumvir_server.replicas[0], lose_first) as (address, paths):
        (behind := Triumvir([address]).saga("cart").handle(1)).cancel()
        triumvir_server.advance(0, cart, timeout=LONG)
        found = saga.describe()
        assert (found.input, found.state, found.cancel) == ("second", "waiting", None)
        assert (behind.cancel().cancel, saga.wait(LONG)) == ("accepted", "undone")


def test_a_cancel_undoes_the_last_call_or_is_too_late(triumvir_server):
    def cancel(call):
        try:
            return order.handle(1).cancel().cancel
        except Refused as error:
            return error.reason_code

    order = Triumvir().saga("final")
    order.call(cancel, pivot=True, timeout=LONG)
    saga, seen = order.start(1), []
    triumvir_server.advance(0, order, timeout=LONG)
    assert (saga.wait(0), saga.describe().results) == ("done", {"cancel": "cancel-too-late"})
    order = Triumvir().saga("refundable")
    order.call(cancel, timeout=LONG).undo(lambda call: seen.append(call.result_of("cancel")))
    saga = order.start(1)
    triumvir_server.advance(0, order, timeout=LONG)
    assert (saga.wait(0), seen) == ("undone", ["accepted"])


@both
async def test_a_schedule_skips_and_pauses(flow, triumvir_server):
    async def after_days():
        triumvir_server.advance(3 * DAY, kinds=[])
        return await done(report.find())

    report, options = flow.saga, {"overlap": "skip", "catch_up": timedelta(hours=1)}
    await done(report.schedule("daily", "0 0 * * *", **options))
    [first], [daily] = await after_days(), await done(report.schedules())
    assert (daily.overlap, daily.catch_up_millis, daily.last) == ("skip", 3_600_000, first.name)
    assert daily.left_out_millis > first.started_millis
    await done(report.pause_schedule("daily"))
    await done(report.handle(first.name.partition("/")[2]).cancel())
    daily = await done(report.schedule("daily", "0 0 * * *"))
    assert (daily.paused, daily.overlap, daily.catch_up_millis, len(await after_days())) == (True, "skip", 3_600_000, 1)
    await done(report.resume_schedule("daily"))
    assert len(await after_days()) == 2
    with pytest.raises(Refused, match="skip"):
        await done(report.schedule("daily", "0 0 * * *", overlap=""))
    with pytest.raises(Refused, match="misspelt"):
        await done(report.pause_schedule("misspelt"))


@both
async def test_sagas_are_found_newest_first_in_pages(flow, triumvir_server):
    prefix, sagas = "ä/ +&%", []
    for key in f"{prefix}2", f"{prefix}3", f"{prefix}1", "other":
        sagas.insert(0, await flow.start(key))
        triumvir_server.advance(1, kinds=[])
    Triumvir().saga("another").start(prefix)
    await done(sagas[2].cancel())
    first = await done(flow.saga.find(prefix, limit=2))
    second = await done(flow.saga.find(prefix, limit=2, after=first[-1]))
    assert [one.name for one in first + second] == [saga.name for saga in sagas[1:]]
    assert ([one.state for one in first], len(await done(flow.saga.find()))) == (["running", "undone"], 4)
    with pytest.raises(TypeError, match="last description"):
        await done(flow.saga.find(after=first[-1].name))


@both
async def test_a_step_runs_in_the_trace_of_its_start(flow):
    async def note(call):
        seen[call.saga_key] = call.traceparent, trace.get_current_span().get_span_context().span_id
        if call.saga_key == "start":
            call.start_child(flow.saga, "child")

    seen = {}
    flow.add("note", note, "call")
    flow.saga.wait("go")
    with TracerProvider().get_tracer("shop").start_as_current_span("request") as span:
        await flow.start("start")
        await done(flow.saga.signal_or_start("signal", "go"))
        await flow.stack.transact(lambda transaction: flow.start("transaction"))
    async with flow.working(1):
        await flow.until(await flow.start("untraced"), lambda _: len(seen) == 5)
    assert seen.pop("untraced") == (None, 0)
    [(header, current)] = {*seen.values()}
    assert current == span.context.span_id and header.startswith(f"00-{span.context.trace_id:032x}-{current:016x}-")
