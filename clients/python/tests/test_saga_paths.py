"""Branches, timers, queued signals, children, heartbeats, schedules, limits and history."""

import asyncio
import datetime
import threading
import time
from contextlib import suppress

import pytest
import servers
from gateway import gateway, post
from sagas import LONG, Flow, fail, nest, written, written_locally
from stacks import done
from test_sagas import DAY, everywhere, flow, refused, using  # noqa: F401

from triumvir import Child, Interrupted, Later, NotPrepared, QueuedSignal, Refused, Triumvir
from triumvir.django import atomic, current
from triumvir.sagas.attempt import Attempt

# ruff: noqa: F811

threads = using("psycopg")


def is_at(step, state="waiting"):
    return lambda found: (found.step, found.state) == (step, state)


async def sleep(flow, seconds):
    await done((asyncio if flow.stack.is_async else time).sleep(seconds))


@everywhere
async def test_a_loop_is_undone_in_reverse_with_the_result_and_key_of_each_visit(flow):
    keys, undone = {}, []

    async def charge(call):
        keys[call.visit] = call.key
        call.end()
        call.go_to("a" if call.visit < 3 else "last")
        return call.result_of("charge", 0) + 10

    async def refund(call):
        undone.append((call.visit, call.result_of("a"), call.result_of("charge"), call.step_key))

    flow.step("a", lambda step: step.visit)
    flow.add("charge", charge, "call", refund)
    flow.step("passed")
    flow.step("last", lambda step: fail(Refused("no")))
    async with flow.working():
        await flow.reaches(saga := await flow.start(), "undone")
    assert written(saga) == ["a"] * 3 + ["-a"] * 3
    assert undone == [(visit, visit, 10 * visit, keys[visit]) for visit in (3, 2, 1)] and len({*keys.values()}) == 3


@threads
async def test_a_step_ends_its_saga_and_a_failed_attempt_has_chosen_nothing(flow):
    def choose(step):
        if not step.failures:
            step.end()
        return step.input or step.failures or fail(OSError())

    flow.step("a", choose, pause=0.001)
    flow.step("b")
    async with flow.working():
        early, late = await flow.start(1, True), await flow.start(2)
        assert (early.wait(LONG), late.wait(LONG)) == ("done", "done")
    assert (written(early), written(late)) == (["a"], ["a", "b"])
    with refused("TV0064"):
        early.cancel()


@threads
async def test_timers_delay_a_step_and_end_a_wait(flow):
    def first(step):
        step.wake_after(DAY if step.input else 0.2)
        return step.now

    def second(step):
        step.wake_after(-DAY)
        step.wake_at(step.now - DAY)
        return step.now

    flow.step("a", first)
    flow.step("b", second)
    flow.saga.wait("answer", within=DAY, otherwise="late")
    async with flow.working():
        soon, far = await flow.start(1), await flow.start(2, True)
        await flow.until(far, is_at("b"))
        far.cancel()
        assert (soon.wait(LONG), far.wait(LONG), written(far)) == ("done", "undone", ["a", "-a"])
    results = soon.describe().results
    began, woke = (datetime.datetime.fromisoformat(results[step]) for step in "ab")
    assert results["answer"] == "late" and (woke - began).total_seconds() >= 0.2
    assert abs(began - datetime.datetime.now(datetime.UTC)) < DAY


@everywhere
async def test_signals_queue_and_start_their_saga(flow):
    async def update(step):
        change = step.result_of("change")
        if change["signal"] == "add":
            step.go_to("change")
        return [*step.result_of("update", [step.input]), change["value"]]

    flow.saga.wait("change", signals=["add", "checkout"])
    flow.add("update", update, pivot=True)
    for value in 1, 2:
        saga = await done(flow.saga.signal_or_start("ä/1", "add", value, input=f"input {value}"))
    for value in 3, 4:
        await done(saga.signal("add", value, id="ä &?"))
    async with flow.working():
        assert (await flow.until(saga, lambda found: found.visit == 4)).state == "waiting"
    for name, value in ("checkout", 5), ("add", 6):
        await done(saga.signal(name, value, id=value))
    async with flow.working():
        found = await flow.reaches(saga, "done")
    assert (found.results["update"], found.queued) == (["input 1", 1, 2, 3, 5], [QueuedSignal("add", 6)])
    await done(saga.signal("checkout", id=5))
    with refused("TV0064"):
        await done(saga.signal("add"))


@threads
async def test_a_plain_wait_needs_a_new_signal_for_each_visit(flow):
    flow.saga.wait("go")
    flow.step("a", lambda step: step.result_of("go") and step.go_to("go"))
    async with flow.working():
        (saga := await flow.start()).signal("go", True, id=1)
        await flow.until(saga, lambda found: found.visit == 2)
        assert saga.signal("go", True, id=1).state == "waiting"
        saga.signal("go", False)
        assert (saga.wait(LONG), written(saga)) == ("done", ["a", "a"])


@using("psycopg", "asyncpg", "django")
async def test_a_signal_in_a_transaction_arrives_only_with_its_commit(flow):
    stack, sender, number = flow.stack, Flow(flow.stack), next(servers.numbers)
    flow.saga.wait("gate")
    flow.saga.wait("next", signals=["add"])
    saga = await flow.start()

    async def rolled_back(transaction):
        await done(saga.signal("add", "lost", transaction=transaction))
        await done(saga.signal("add", "at once"))
        raise OSError

    async def aborted(transaction):
        async with stack.at(transaction, "orders") as connection:
            await stack.write(connection, number)
        await done(saga.signal("add", "lost", id=1, transaction=transaction))
        await done(flow.saga.signal_or_start("lost", "add", transaction=transaction))
        await done(flow.saga.handle("nobody").signal("add", transaction=transaction))

    async def swallowed(transaction):
        with suppress(TypeError):
            await done(saga.signal("add", b"no JSON", transaction=transaction))

    async def alone(transaction):
        await done(saga.signal("add", "alone", id=1, transaction=transaction))
        await done(flow.saga.signal_or_start("new", "add", 1, input=2, transaction=transaction))
        await done((await flow.start("started")).signal("add", 3, transaction=transaction))

    async with flow.working():
        await flow.reaches(saga, "waiting")
    for error, work in (OSError, rolled_back), (Refused, aborted), (NotPrepared, swallowed):
        with pytest.raises(error):
            await stack.transact(work)
    await stack.transact(alone)
    await flow.until(saga, lambda found: len(found.queued) > 1)
    sender.step("a", lambda step: saga.signal("add", "step", transaction=step))
    async with sender.working(), flow.working():
        await sender.reaches(await sender.start(), "done")
        for key in "new", "started":
            await flow.reaches(flow.saga.handle(key), "waiting")
    for key, values in (1, ["at once", "alone", "step"]), ("new", [1]), ("started", [3]):
        assert [one.value for one in (await done(flow.saga.handle(key).describe())).queued] == values
    with refused("TV0063"):
        await done(flow.saga.handle("lost").describe())
    assert not servers.rows(number, number)["orders"]


@threads
async def test_a_transaction_that_only_repeats_a_signal_commits(flow):
    saga = flow.saga.signal_or_start(1, "add", "first", id=1)
    flow.stack.client.transact(lambda transaction: saga.signal("add", "second", id=1, transaction=transaction))
    assert saga.describe().queued == [QueuedSignal("add", "first")]


@using("django")
async def test_a_savepoint_of_django_takes_a_signal_back(flow):
    flow.saga.wait("gate")
    flow.saga.wait("next", signals=["add"])
    async with flow.working():
        await flow.reaches(saga := await flow.start(), "waiting")
    with atomic():
        saga.signal("add", "kept", transaction=current())
        with suppress(OSError), atomic():
            saga.signal("add", "dropped", transaction=current())
            raise OSError
    assert (await flow.until(saga, lambda found: found.queued)).queued == [QueuedSignal("add", "kept")]


async def receivers(flow):
    """One saga that queues signals, and one that has ended."""
    flow.saga.wait("gate")
    flow.saga.wait("next", signals=["add"])
    waiting, ended = await flow.start("waiting"), await flow.start("ended")
    await done(ended.cancel())
    async with flow.working():
        await flow.reaches(waiting, "waiting")
    return waiting, ended


async def queued(flow, saga, count):
    return [one.value for one in (await flow.until(saga, lambda found: len(found.queued) >= count)).queued]


@using("psycopg", "asyncpg", "django")
async def test_a_step_catches_the_refusal_of_its_signal_and_commits(flow):
    (waiting, ended), sender = await receivers(flow), Flow(flow.stack)
    for _ in range(4):
        await done(waiting.signal("add", "x" * 16_000))

    async def send(step):
        codes = []
        for saga in ended, flow.saga.handle("nobody"), waiting:
            with pytest.raises(Refused) as refusal:
                await done(saga.signal("add", "x" * 16_000, transaction=step))
            codes.append(refusal.value.code)
        await done(waiting.signal("add", step.failures, transaction=step))
        return codes if step.failures else fail(OSError())

    sender.step("a", send, attempts=2, pause=0.001)
    async with sender.working():
        found = await sender.reaches(saga := await sender.start(), "done")
    assert (found.results["a"], written(saga)) == (["TV0064", "TV0063", "TV0065"], ["a"])
    assert (await queued(flow, waiting, 5))[4:] == [1]


@everywhere
async def test_the_signal_of_a_step_does_not_overtake_what_waits_for_the_commit(flow):
    (waiting, _), sender = await receivers(flow), Flow(flow.stack)

    async def send(step):
        await done(waiting.signal("add", 1, transaction=step))
        await done(flow.saga.signal_or_start("waiting", "add", 2, transaction=step))
        await done(waiting.signal("add", 3, transaction=step))
        await done((await flow.start("new")).signal("add", 4, transaction=step))

    sender.add("a", send, attempts=1)
    async with sender.working():
        await sender.reaches(await sender.start(), "done")
    assert (await queued(flow, waiting, 3), await queued(flow, flow.saga.handle("new"), 1)) == ([1, 2, 3], [4])


@using("django")
async def test_a_step_defers_only_the_signals_inside_a_savepoint_of_django(flow):
    (waiting, ended), sender = await receivers(flow), Flow(flow.stack)

    @sender.saga.step(attempts=1, timeout=LONG)
    @atomic
    def send(step):
        with suppress(OSError), atomic():
            waiting.signal("add", "dropped", transaction=step)
            raise OSError
        with suppress(Refused):
            ended.signal("add", transaction=current())
        with atomic():
            waiting.signal("add", 1, transaction=step)
        waiting.signal("add", 2, transaction=step)

    async with sender.working():
        await sender.reaches(await sender.start(), "done")
    assert await queued(flow, waiting, 2) == [1, 2]


@using("psycopg")
async def test_the_savepoint_of_a_block_cannot_take_back_the_signal_of_a_step(flow):
    (waiting, _), sender = await receivers(flow), Flow(flow.stack)

    @sender.saga.step(attempts=1, timeout=LONG)
    def send(step):
        with suppress(OSError), step.at("orders", savepoint=True):
            waiting.signal("add", transaction=step)
            raise OSError

    async with sender.working():
        assert "cannot take back" in (await sender.reaches(await sender.start(), "undone")).cause


@using("psycopg")
async def test_a_step_does_not_commit_while_its_signal_is_in_doubt(flow, triumvir_cluster):
    (waiting, _), sender, attempts = await receivers(flow), Flow(flow.stack), []

    def lose(path, answer):
        if not path.endswith("/signals") or attempts[-1] == "answered":
            return answer
        attempts.append("lost")
        is_refused = attempts[-3:] == [1, "lost", "lost"]
        return (429, {"code": "TV0065", "retry": "no"}) if is_refused else (502, {})

    def send(step):
        attempts.append(step.failures if step.failures < 2 else "answered")
        with suppress(Exception):
            waiting.signal("add", step.failures, transaction=step)

    with gateway(triumvir_cluster.replicas[0], lose) as (address, _):
        order = Triumvir([address], patience=2).saga(sender.kind)
        order.step(timeout=LONG, pause=0.001)(send)
        with order.working(1, lease=LONG):
            await sender.reaches(await sender.start(), "done")
    assert await queued(flow, waiting, 1) == [2]


@threads
async def test_a_queued_signal_starts_a_successor_once_its_saga_has_ended(flow):
    cart, keys = flow.saga, []

    def again(transaction, error=None):
        cart.signal_or_start(1, "add", "b", input="second", id=2, transaction=transaction)
        saga.signal("add", "c", transaction=transaction)
        return error and cart.handle("nobody").signal("add", transaction=transaction)

    cart.wait("next", signals=["add"])
    flow.step("a", lambda step: keys.append(step.key))
    cart.wait("gate")
    async with flow.working():
        await flow.until(saga := cart.signal_or_start(1, "add", "a", input="first", id=1), is_at("gate"))
        with refused("TV0064"):
            cart.signal_or_start(2, "unknown")
        with refused("TV0063"):
            cart.handle(2).describe()
    saga.cancel()
    with refused("TV0065"):
        cart.signal_or_start(1, "add")
    async with flow.working():
        assert saga.wait(LONG) == "undone"
        for wrong in lambda: saga.signal("add"), lambda: cart.signal_or_start(1, "gate"), lambda: cart.start(1, 2):
            with refused("TV0064"):
                wrong()
        cart.signal_or_start(1, "add", id=1)
        with refused("TV0063"):
            flow.stack.client.transact(lambda transaction: again(transaction, True))
        assert cart.start(1, "first").describe().state == "undone"
        flow.stack.client.transact(again)
        saga.signal("add", "repeat", id=1)
        found = await flow.until(saga, is_at("gate"))
    assert (found.input, found.results["next"]["value"], found.queued) == ("second", "b", [QueuedSignal("add", "c")])
    assert len({*keys}) == 2


@threads
async def test_the_signals_of_signal_or_start_that_are_left_move_to_a_successor(flow):
    cart = flow.saga
    cart.wait("gate")
    cart.wait("next", signals=["add"])

    async def begins_with(input):
        found = await flow.until(saga, lambda found: (found.input, found.step) == (input, "gate"))
        return [one.value for one in found.queued]

    async with flow.working():
        saga = cart.signal_or_start(1, "add", "a", input="a", id="a")
        await begins_with("a")
        saga.signal("add", "plain", id="plain")
        for one in "bcd":
            cart.signal_or_start(1, "add", one, input=one, id=one)
        saga.signal("gate")
        await begins_with("b")
        for one in "a", "c", "plain":
            saga.signal("add", one, id=one)
        assert await begins_with("b") == ["b", "c", "d", "plain"]
        for rest in ["c", "d"], ["d"]:
            saga.cancel()
            assert await begins_with(rest[0]) == rest
        saga.cancel()
        assert saga.wait(LONG) == "undone"
        cart.signal_or_start(1, "add", "d", input="again", id="d")
        assert await begins_with("again") == ["d"]


@threads
async def test_a_step_is_retried_if_the_saga_has_ended_since_its_signal(flow):
    (waiting, _), sender = await receivers(flow), Flow(flow.stack)

    def send(step):
        with suppress(Refused):
            waiting.signal("add", transaction=step)
            waiting.cancel()
        return step.failures

    sender.step("a", send, pause=0.001)
    async with sender.working():
        found = await sender.reaches(saga := await sender.start(), "done")
    assert (found.results["a"], written(saga), waiting.describe().queued) == (1, ["a"], [])


@threads
async def test_a_parent_is_stuck_for_a_running_child_that_has_passed_its_pivot(flow):
    child = Flow(flow.stack)
    child.step("firm", pivot=True)
    child.saga.wait("end")
    flow.step("split", lambda step: step.start_child(child.saga, step.saga_key))
    flow.saga.wait("gate")
    flow.saga.join("all", within=0.001, otherwise="none")
    async with flow.working(), child.working():
        late, undone = await flow.start("late"), await flow.start("undone")
        for key, saga in ("late", late), ("undone", undone):
            await flow.until(saga, is_at("gate"))
            await flow.until(child.saga.handle(key), is_at("end"))
        undone.cancel()
        why = (await flow.reaches(undone, "stuck")).stuck
        assert why == f"its child {child.kind}/undone cannot be undone: it has passed its pivot"
        late.signal("gate")
        why = (await flow.reaches(late, "stuck")).stuck
        assert why.startswith(f"its child {child.kind}/late is late, and cannot be undone")
        child.saga.handle("late").signal("end", 7)
        assert (late.wait(LONG), late.describe().results["all"]) == ("done", [7])


def family(flow, **join):
    """A child with the input "wait" never finishes, and one with "no" is undone."""
    child = Flow(flow.stack)
    child.step("c", lambda step: step.go_to("never" if step.input == "wait" else "d"))
    child.saga.wait("never")
    child.step("d", lambda step: fail(Refused("no")) if step.input == "no" else [step.input, step.parent])

    def split(step):
        for number, input in enumerate(step.input):
            step.start_child(child.saga if number else child.kind, f"{step.saga_key}-{number}", input)
        if "wait" in step.input:
            step.wake_after(0.2)

    flow.step("split", split)
    flow.saga.join("all", **join)
    flow.saga.wait("ok")
    flow.step("close", lambda step: step.result_of("ok") or fail(Refused("no")))
    return child


@everywhere
async def test_children_are_joined_and_undone_with_their_parent(flow):
    child = family(flow)
    async with flow.working(), child.working():
        good, bad, failed = await flow.start("good", [1, 2]), await flow.start("bad", [3]), await flow.start(3, ["no"])
        for saga, value in (good, True), (bad, False):
            found = await flow.until(saga, is_at("ok"))
            first = child.saga.handle(saga.name.partition("/")[2] + "-0")
            assert found.children[0] == Child(first.name, "split", 1, "finished")
            found = await done(first.describe())
            assert (found.state, found.finished, found.parent) == ("waiting", True, saga.name)
            with refused("TV0064"):
                await done(first.cancel())
            await done(saga.signal("ok", value))
        assert [await done(saga.wait(LONG)) for saga in (good, bad, failed)] == ["done", "undone", "undone"]
        assert await done(child.saga.handle("good-1").wait(LONG)) == "done"
    assert (await done(good.describe())).results["all"] == [[1, good.name], [2, good.name]]
    assert written(child.saga.handle("bad-0")) == ["c", "d", "-d", "-c"]
    assert written(bad) == written(failed) == ["split", "-split"]
    query = f"select step from steps where saga in ('{bad.name}', '{child.kind}/bad-0') order by n"
    assert servers.query("orders", query)[-2:] == [("-c",), ("-split",)]


@threads
async def test_a_join_stands_in_for_children_that_are_undone_or_late(flow):
    child = family(flow, otherwise="none")
    taken = await child.start("taken-0", 1)
    async with flow.working(), child.working():
        mixed, late = await flow.start("mixed", [1, "no"]), await flow.start("late", ["wait"])
        assert (await flow.until(mixed, is_at("ok"))).results["all"] == [[1, mixed.name], "none"]
        found = await flow.until(late, is_at("ok"))
        assert (found.results["all"], found.children[0].state) == (["none"], "undone")
        assert taken.name in (await flow.until(await flow.start("taken", [1]), lambda found: found.stuck)).stuck


@everywhere
async def test_heartbeats_outlast_the_timeout_and_leave_their_progress(flow):
    async def encode(call):
        if call.progress is None:
            await done(call.heartbeat({"part": 1}))
            raise OSError
        return call.progress

    async def long(call):
        until = time.monotonic() + 1.2 * 2 ** min(call.failures, 3)
        while time.monotonic() < until:
            await done(call.heartbeat())
            await sleep(flow, 0.05)

    flow.add("encode", encode, "call", pause=0.001)
    # A slow machine may lose an attempt, and the next one has more time. So each runs for longer than its own.
    flow.add("long", long, "call", timeout=0.8)
    async with flow.working():
        found = await flow.reaches(await flow.start(), "done")
    assert found.results["encode"] == {"part": 1}


@everywhere
async def test_the_last_progress_survives_although_its_heartbeat_was_dropped(flow, monkeypatch):
    monkeypatch.setattr("triumvir.sagas.heartbeats.FLUSH_TIMEOUT", LONG)
    # Each heartbeat also goes to the other replicas, and those copies can arrive after a newer one.
    monkeypatch.setattr("triumvir.cluster.sending.HEDGE", 0)
    seen = []

    async def encode(call):
        seen.append(call.progress)
        for part in range(1, 6):
            await done(call.heartbeat((call.progress or 0) + part))
        await done(call.heartbeat())
        raise [OSError(), Later(0), Later(0, progress=20), Refused("no")][len(seen) - 1]

    flow.add("encode", encode, "call", pause=0.001)
    async with flow.working():
        await flow.reaches(await flow.start(), "undone")
    assert seen == [None, 5, 10, 20]


@using("psycopg")
async def test_a_delayed_heartbeat_does_not_bring_its_progress_back(flow, triumvir_cluster, monkeypatch):
    monkeypatch.setattr("triumvir.sagas.heartbeats.EVERY", 0)
    monkeypatch.setattr("triumvir.cluster.requests.HEARTBEAT_PATIENCE", LONG)
    replica, delayed = triumvir_cluster.replicas[0], []

    def delay(path, asked):
        if path.endswith("/heartbeat") and not delayed:
            delayed.extend([path, asked])
            return 504, {}

    def encode(call):
        call.heartbeat("earlier")
        call.heartbeat("later")
        return [post(replica, *delayed)[0], flow.saga.handle(1).describe().progress]

    with gateway(replica, instead=delay) as (address, _):
        video = Triumvir([address]).saga(flow.kind)
        video.call(timeout=LONG)(encode)
        with video.working(1, lease=LONG):
            assert (await flow.reaches(await flow.start(), "done")).results == {"encode": [200, "later"]}


@threads
async def test_an_open_saga_takes_the_signals_that_a_later_plan_adds(flow):
    def plan(version, signals):
        deployed = Flow(flow.stack, flow.kind, version=version)
        deployed.saga.wait("change", signals=signals)
        deployed.step("update", lambda step: step.go_to("change") or step.result_of("change")["signal"])
        return deployed

    async with plan(1, ["add"]).working():
        await flow.until(saga := await flow.start(), is_at("change"))
        with refused("TV0064"):
            saga.signal("remove")
    async with plan(2, ["remove"]).working():
        await flow.until(await flow.start(2), lambda found: found.version == 2)
        for name in "remove", "add":
            saga.signal(name)
            await flow.until(saga, lambda found, name=name: found.results.get("update") == name)


@threads
async def test_the_results_of_repeated_visits_have_their_own_limit(flow):
    async def again(call):
        call.go_to("again")
        return "x" * 16_000

    flow.add("again", again, "call")
    async with flow.working():
        found = await flow.reaches(saga := await flow.start(), "stuck")
        assert found.visit == 68 and "1 MiB" in found.stuck
        saga.cancel()
        assert saga.wait(LONG) == "undone"


@everywhere
async def test_a_heartbeat_ends_a_call_whose_saga_is_cancelled(flow, monkeypatch):
    monkeypatch.setattr("triumvir.sagas.heartbeats.EVERY", 0.02)
    seen = []

    async def encode(call):
        with pytest.raises(Interrupted, match="to be undone: cancelled"):
            while True:
                await done(call.heartbeat(7))
                await sleep(flow, 0.01)
        raise Refused("no") if call.input else OSError

    async def remove(call):
        seen.append((call.given_up, call.progress))

    flow.add("encode", encode, "call", remove)
    async with flow.working():
        for refuses in 0, 1:
            await flow.until(saga := await flow.start(refuses, refuses), lambda found: found.progress == 7)
            await done(saga.cancel())
            assert (await flow.reaches(saga, "undone")).failed == []
    assert seen == [(True, 7)] * 2


@everywhere
async def test_a_worker_that_stops_hands_a_call_with_heartbeats_back(flow, monkeypatch):
    monkeypatch.setattr("triumvir.sagas.heartbeats.EVERY", LONG)
    ends, seen, sent = [OSError(), Refused("no"), Later(0, progress="own")], [], []

    async def encode(call):
        seen.append(call.progress)
        if len(seen) <= len(ends):
            with pytest.raises(Interrupted, match="worker is stopping"):
                for part in range(1500):
                    await done(call.heartbeat([len(seen), part]))
                    await sleep(flow, 0.01)
            sent.append([len(seen), part])
            raise ends[len(seen) - 1]

    flow.add("encode", encode, "call", attempts=1)
    saga = await flow.start()
    for number in 1, 2, 3:
        async with flow.working(1):
            await flow.until(saga, lambda found, first=[number, 0]: found.progress == first or found.failed)
    async with flow.working(1):
        assert (await flow.reaches(saga, "done")).failed == []
    assert seen == [None, *sent[:2], "own"]


@everywhere
async def test_a_value_that_the_cluster_would_refuse_is_fatal(flow):
    wrong = {"32 levels": nest(33), "same key": {1: 1, "1": 2}, "surrogates": {"cut \ud83d": 1}}
    uses = {
        "result": lambda call, value: value,
        "child": lambda call, value: call.start_child("child", 1, value),
        "heartbeat": lambda call, value: call.heartbeat(value),
        "later": lambda call, value: fail(Later(0, progress=value)),
    }

    async def use(call):
        return await done(uses[call.input[0]](call, wrong[call.input[1]])) if call.input else nest(32, [])

    flow.add("use", use, "call", pause=LONG)
    async with flow.working():
        for how in uses:
            for text in wrong:
                found = await flow.until(await flow.start(how + text, [how, text]), lambda found: found.error)
                assert text in (found.stuck or "") and "is no JSON value" in found.stuck, found.error
        assert (await flow.reaches(await flow.start(), "done")).results == {"use": nest(32, [])}


@using("psycopg", "asyncpg")
async def test_a_step_with_a_malformed_part_is_retried(flow):
    flow.step("a", lambda step: step.add("keys", operations=[{"put": {"key": "a"}}]), pause=LONG)
    async with flow.working():
        found = await flow.until(saga := await flow.start(), lambda found: found.error)
    assert found.state == "running", found.error
    assert written(saga) == []


@using("psycopg")
async def test_heartbeats_are_thinned_out_survive_an_outage_and_move_the_deadline(flow, triumvir_cluster, monkeypatch):
    monkeypatch.setattr("triumvir.cluster.requests.HEARTBEAT_PATIENCE", 0)
    attempts, usual, sent, is_down = [], Attempt.call, [], True
    monkeypatch.setattr(Attempt, "call", lambda attempt, call: attempts.append(attempt) or usual(attempt, call))

    def outage(path, asked):
        if path.endswith("/heartbeat"):
            sent.append(asked["progress"])
            return (502, {}) if is_down else None

    def encode(call):
        nonlocal is_down
        if call.failures:
            return call.progress
        monkeypatch.setattr("triumvir.sagas.heartbeats.EVERY", LONG)
        deadline = attempts[0].deadline
        for part in 1, 2:
            call.heartbeat(part)
        assert attempts[0].deadline == deadline
        monkeypatch.setattr("triumvir.sagas.heartbeats.EVERY", 0)
        is_down = False
        call.heartbeat(3)
        assert attempts[0].deadline > deadline
        flow.stack.client.abort(attempts[0].transaction.id)
        with pytest.raises(Interrupted, match="taken the attempt back"):
            call.heartbeat(4)
        sent.append("interrupted")

    with gateway(triumvir_cluster.replicas[0], instead=outage) as (address, _):
        video = Triumvir([address]).saga(flow.kind)
        video.call(timeout=LONG)(encode)
        with video.working(1, lease=LONG):
            assert (await flow.reaches(await flow.start(), "done")).results == {"encode": 3}
    assert sent == [1, 3, 4, "interrupted"]


@everywhere
async def test_later_rolls_back_and_is_no_failure(flow):
    seen = []

    def poll(step):
        seen.append((step.progress, step.failures, step.visit, step.key))
        if len(seen) < 3:
            raise Later(0.01, progress="ä" * 8000) if len(seen) == 1 else Later(0)

    async def submit(call):
        raise Later(DAY, progress="job")

    async def withdraw(call):
        seen.append(call.given_up)

    flow.step("poll", poll, attempts=1)
    flow.add("submit", submit, "call", withdraw)
    flow.saga.wait("never")
    async with flow.working():
        found = await flow.until(saga := await flow.start(), is_at("submit"))
        assert (found.progress, found.failed, written(saga)) == ("job", [], ["poll"])
        await done(saga.cancel())
        await flow.reaches(saga, "undone")
    assert seen == [*[(progress, 0, 1, seen[0][3]) for progress in (None, "ä" * 8000, "ä" * 8000)], True]


@threads
async def test_a_wrong_choice_commits_nothing_and_is_stuck(flow):
    def swallow(step):
        with suppress(ValueError):
            step.go_to(None)

    mistakes = {
        "only a, retired, undone": lambda step: step.go_to("shipp"),
        "no step None": swallow,
        "cannot set a timer": lambda step: (step.wake_after(1), step.end()),
        "up to 100 years": lambda step: step.wake_after(40_000 * DAY),
        "100 years from now": lambda step: step.wake_at(step.now + 40_000 * DAY),
        "with a time zone": lambda step: step.wake_at(datetime.datetime(2030, 1, 1)),
        "key has 1 to 200": lambda step: step.start_child("child", ""),
        "two children": lambda step: [step.start_child("child", 1) for _ in range(2)],
        "at most 1000 children": lambda step: [step.start_child("child", key) for key in range(1001)],
        "bytes together": lambda step: [step.start_child("child", key, "x" * 16_000) for key in range(66)],
        # The worker has it, but the saga's plan does not.
        "retired": lambda step: step.go_to("retired"),
    }

    async def undo(step):
        step.go_to("a")

    flow.step("a", lambda step: mistakes.get(step.saga_key, lambda step: None)(step), undo=undo)
    flow.step("retired", retired=True)
    flow.step("undone", lambda step: fail(Refused("no")))
    async with flow.working():
        sagas = {text: await flow.start(text) for text in [*mistakes, "a compensation cannot"]}
        for text, saga in sagas.items():
            assert text in (await flow.until(saga, lambda found: found.stuck)).stuck
            assert written(saga) == ([] if text in mistakes else ["a"])


@using("psycopg", "asyncpg")
async def test_a_local_step_reports_the_choice_in_its_marker(flow, monkeypatch):
    child, usual, runs = Flow(flow.stack), Attempt.returned, []

    def returned(attempt, result):
        usual(attempt, result)
        if attempt.claim["step"] == "a" and len(runs) == 1:
            attempt.state.doom("the report is lost")

    def choose(step, stock):
        runs.append(step.key)
        step.go_to("loop" if len(runs) == 1 else "wrong")
        step.start_child(child.saga, "ä'\\", len(runs))
        return len(runs)

    def loop(step, stock):
        if step.progress is None:
            raise Later(0, progress=1)
        step.go_to("loop") if step.visit == 1 else step.end()
        return "x" * 10_000

    monkeypatch.setattr(Attempt, "returned", returned)
    flow.local("a", choose, pause=0.001)
    flow.local("wrong")
    flow.local("loop", loop, pivot=True)
    async with flow.working():
        found = await flow.reaches(saga := await flow.start(), "done")
    assert (found.results["a"], len(found.failed), written_locally(saga)) == (1, 1, ["a", "loop", "loop"])
    assert (await done(child.saga.handle("ä'\\").describe())).input == 1


@using("psycopg", "asyncpg")
async def test_a_schedule_starts_a_saga_for_each_time(flow):
    seen = {}

    async def report(call):
        seen[call.saga_key] = call.input

    flow.add("report", report, "call")
    with pytest.raises(Refused):
        await done(flow.saga.schedule("often", "no cron"))
    async with flow.working():
        for _ in range(2):
            made = await done(flow.saga.schedule("often", "* * * * * *", zone="Asia/Tokyo", input=[1]))
        [listed] = await done(flow.saga.schedules())
        for one in made, listed:
            assert (one.name, one.cron, one.zone, one.input) == (f"{flow.kind}/often", "* * * * * *", "Asia/Tokyo", [1])
        until = time.monotonic() + LONG
        while not seen and time.monotonic() < until:
            await sleep(flow, 0.01)
        for _ in range(2):
            await done(flow.saga.unschedule("often"))
    assert made.next_millis and await done(flow.saga.schedules()) == []
    assert seen and all(key.startswith("often@") and key.endswith("+09:00") and seen[key] == [1] for key in seen)


@using("psycopg")
async def test_limits_hold_over_all_workers(flow):
    workers, alone, times = [Flow(flow.stack, flow.kind, at_once=50) for _ in range(2)], threading.Lock(), []

    async def one(call):
        if not alone.acquire(blocking=False):
            raise Refused("another attempt is out")
        time.sleep(0.02)
        alone.release()

    async def rated(call):
        times.append(call.now)

    for worker in workers:
        worker.add("one", one, "call", at_once=1)
        worker.add("rated", rated, "call", per_second=3)
    sagas = [await flow.start(key) for key in range(5)]
    async with workers[0].working(), workers[1].working():
        assert [saga.wait(LONG) for saga in sagas] == ["done"] * 5
    assert (max(times) - min(times)).total_seconds() >= 0.9


@threads
async def test_an_ended_saga_starts_its_history(flow):
    archive, seen = Flow(flow.stack, history=flow.kind), {}
    order = Flow(flow.stack, history=archive.kind)
    order.step("a", lambda step: step.go_to("a") if step.visit == 1 else step.visit)
    order.step("b", lambda step: step.input or fail(Refused("no")))
    archive.step("store", lambda step: seen.update({step.input["name"]: step.input}))
    flow.step("never", lambda step: seen.update(wrong=step.input))
    async with order.working(), archive.working(), flow.working():
        good, bad = await order.start(1, "yes"), await order.start(2)
        assert servers.until(lambda: len(seen) >= 2)
    good, bad = seen.pop(good.name), seen.pop(bad.name)
    assert [good[name] for name in ("state", "cause", "parent", "input")] == ["done", None, None, "yes"]
    assert (good["results"], bad["state"], bad["cause"], seen) == ({"a": 2, "b": "yes"}, "undone", "no", {})
    events = [(one["step"], one["visit"], one["kind"]) for one in bad["timeline"]]
    assert events == [("a", 1, "done"), ("a", 2, "done"), ("b", 1, "refused"), ("a", 2, "undone"), ("a", 1, "undone")]
    assert good["started_millis"] <= good["timeline"][0]["at_millis"] <= good["ended_millis"]
