"""The same sagas with threads and with asyncio."""

import asyncio
import datetime
from contextlib import suppress
from decimal import Decimal

import pytest
import servers
import stacks
from sagas import LONG, Flow, fail, scenario, written
from stacks import done
from test_contract import having

from triumvir import Conflict, NotPrepared, Refused, Triumvir
from triumvir.django import atomic

DAY = datetime.timedelta(days=1)


def using(*names):
    chosen = [stack for stack in stacks.ALL if stack.name in names or not names]
    return lambda test: having(chosen)(scenario(test))


everywhere = using("psycopg", "asyncpg")


@pytest.fixture
def flow(stack, monkeypatch):
    monkeypatch.setattr("triumvir.sagas.worker.CLAIM_WAIT", 0.01)
    return Flow(stack)


def refused(code):
    return pytest.raises(Refused, match=code)


@everywhere
async def test_a_saga_is_done_or_undone_in_reverse(flow):
    keys, hooks = {}, []

    async def charge(call):
        keys.setdefault((call.saga_key, "charge"), []).append(call.key)
        return [call.result_of("a"), call.result_of("newer", 5)] if call.failures else fail(OSError("no answer"))

    async def refund(call):
        keys[call.saga_key, "refund"] = [call.key]
        assert call.result_of("charge")[1] == 5
        return object()

    flow.step("a", lambda step: step.input)
    flow.add("charge", charge, "call", refund)
    flow.step("b", lambda step: step.on_commit(lambda: hooks.append(step.saga_key) or fail(OSError())))
    flow.saga.wait("ok")
    flow.step("c", lambda step: step.result_of("ok") or fail(Refused("no\n\ud800thanks")))
    key = "ä/b ?#"
    good, bad = await flow.start(key, [Decimal("0.10"), datetime.date(2030, 1, 2), 2**70]), await flow.start(2)
    for value in True, False:
        await done(good.signal("ok", value))
    async with flow.working():
        await flow.reaches(bad, "waiting")
        with pytest.raises(TimeoutError, match=bad.name):
            await done(bad.wait(0))
        with refused("TV0064"):
            await done(bad.signal("misspelt"))
        await done(bad.signal("ok", False))
        assert [await done(saga.wait(LONG)) for saga in (good, bad)] == ["done", "undone"]
    value = ["0.10", "2030-01-02", 2**70]
    assert (await done(good.describe())).results == {"a": value, "charge": [value, 5], "b": None, "ok": True, "c": True}
    assert (await done(bad.describe())).cause == "no  thanks"
    assert (written(good), written(bad), sorted(hooks)) == (["a", "b", "c"], ["a", "b", "-b", "-a"], ["2", key])
    assert len(keys[key, "charge"]) > 1 and len({key for same in keys.values() for key in same}) == len(keys) == 3


@everywhere
async def test_mistakes_are_retried_and_undo_nothing(flow):
    async def swallow(step):
        with suppress(Refused):
            await flow.write(step, "wrong", lambda _: fail(Refused("swallowed")))

    async def leave(step):
        await flow.write(step, "wrong")
        raise SystemExit

    mistakes = {
        "SystemExit": leave,
        "CancelledError": lambda step: fail(asyncio.CancelledError()),
        "the program went on": swallow,
        "not the name": lambda step: step.at("Orders"),
        "TV0063": lambda step: flow.saga.handle("nobody").describe(),
        "Conflict": lambda step: fail(Conflict("a lock")),
        "keys": lambda step: step.add("keys", operation=[]),
        "no result of": lambda step: step.result_of("later"),
    }
    steps, is_fixed = [], False

    async def work(step):
        steps.append(step)
        mistake = not is_fixed and mistakes.get(step.saga_key)
        return await done(mistake(step) if mistake else flow.write(step, "a"))

    async def call(call):
        if not is_fixed:
            await flow.write(call, "wrong")

    flow.add("a", work)
    flow.add("call", call, "call")
    sagas = {text: await flow.start(text) for text in [*mistakes, "has no parts"]}
    async with flow.working():
        for text, saga in sagas.items():
            found = await flow.until(saga, lambda found, text=text: text in str(found.error) or found.cause)
            assert found.state == "running"
        is_fixed = True
        for saga in sagas.values():
            assert (await done(saga.wait(LONG)), written(saga)) == ("done", ["a"])
    with pytest.raises(NotPrepared, match="has ended"):
        steps[-1].add("keys", operations=[])


@everywhere
async def test_cancel_pivot_and_stuck(flow):
    async def undo(step):
        await (flow.write(step, "-a") if step.saga_key == "cancel" else fail(Refused("too late")))

    flow.step("a", lambda step: step.input, undo=undo)
    flow.saga.wait("go")
    flow.step("b", pivot=True)
    flow.step("c", lambda step: fail(Refused("no")))
    cancel, undoing, late, early = [await flow.start(key) for key in ("cancel", "undoing", "late", "early")]
    large = await flow.start("large", "x" * 10_000)
    assert (await done(early.cancel())).state == "undone"
    await done(late.signal("go"))
    async with flow.working():
        for saga in cancel, undoing:
            await flow.reaches(saga, "waiting")
            await done(saga.cancel())
        assert (await flow.reaches(cancel, "undone")).cause == "cancelled"
        assert (await flow.reaches(undoing, "stuck")).stuck == "the compensation was refused: too late"
        assert (await flow.reaches(late, "stuck")).stuck == "refused after the pivot: no"
        await flow.reaches(large, "stuck")
    for wrong in late.cancel, lambda: cancel.signal("go"):
        with refused("TV0064"):
            await done(wrong())
    with refused("TV0011"):
        await done(large.signal("go", "x" * 10_000))
    assert [*map(written, (cancel, undoing, late, early, large))] == [["a", "-a"], ["a"], ["a", "b"], [], []]


@using("psycopg")
async def test_times_run_out(flow):
    flow.saga.wait("sleep", within=0.001, otherwise=None)
    flow.step("a")
    flow.saga.wait("never", within=0.001)
    limited = Flow(flow.stack, within=0.001)
    limited.saga.wait("never")
    first, second = await flow.start(), await limited.start()
    async with flow.working(), limited.working():
        assert (await flow.reaches(first, "undone")).cause == "no signal never came in time"
        assert (await flow.reaches(second, "undone")).cause == "the time limit has passed"
    assert written(first) == ["a", "-a"]


@using("psycopg")
async def test_a_saga_keeps_its_steps_when_the_code_changes(flow):
    newer = Flow(flow.stack, flow.kind)
    for code in flow, newer:
        code.saga.wait("go")
        code.step("old", retired=code is newer)
    newer.step("new")
    async with flow.working():
        await flow.reaches(old := await flow.start(1), "waiting")
    async with newer.working():
        for saga, steps in (old, ["old"]), (await flow.start(2), ["new"]):
            saga.signal("go")
            assert (saga.wait(LONG), written(saga)) == ("done", steps)


@using("psycopg", "asyncpg", "django")
async def test_a_start_holds_only_if_its_transaction_commits(flow):
    stack, child, number = flow.stack, Flow(flow.stack), next(servers.numbers)

    async def alone(transaction):
        await flow.start(1, {"a": 1, "b": 2}, transaction)

    async def other_input(transaction):
        async with stack.at(transaction, "orders") as connection:
            await stack.write(connection, number)
        await flow.start("lost")
        await flow.start(1, "other")

    async def swallowed(transaction):
        await flow.start("lost")
        with suppress(TypeError):
            await flow.start(None)

    async def parent(step):
        await child.start(step.saga_key)
        return step.input or fail(Refused("no"))

    for _ in range(2):
        await stack.transact(alone)
    with refused("TV0064"):
        await stack.transact(other_input)
    with pytest.raises(NotPrepared):
        await stack.transact(swallowed)
    flow.step("a", parent)
    async with flow.working():
        await flow.reaches(flow.saga.handle(1), "done")
        await flow.reaches(await flow.start(2), "undone")
    assert (await done((await flow.start(1, {"b": 2, "a": 1})).describe())).state == "done"
    await child.reaches(child.saga.handle(1), "running")
    for saga in flow.saga.handle("lost"), child.saga.handle(2):
        with refused("TV0063"):
            await done(saga.wait(LONG))
    assert not servers.rows(number, number)["orders"]


@using("django")
async def test_a_savepoint_of_django_takes_a_start_back(flow):
    with atomic():
        kept = flow.saga.start(1)
        with suppress(OSError), atomic():
            dropped = flow.saga.start(2)
            raise OSError
    await flow.reaches(kept, "running")
    with refused("TV0063"):
        dropped.describe()


@using()
async def test_each_driver_refuses_a_stray_commit_and_limits_idle_time(flow):
    stack, show, seen = flow.stack, "show idle_in_transaction_session_timeout", []

    async def work(step):
        async def then(connection):
            seen.append(await stack.execute(connection, show if step.failures else "commit"))

        await flow.write(step, "a", then)

    flow.add("a", work)
    async with flow.working(1):
        await flow.reaches(saga := await flow.start(), "done")
    assert written(saga) == ["a"] and seen and all(value.endswith(("s", "min")) for value in seen)
    async with stack.alone("orders") as connection:
        assert await stack.execute(connection, show) == "0"


@using("psycopg")
async def test_what_the_cluster_refuses(flow):
    def leak(step):
        with flow.stack.connect("orders") as connection:
            older = connection.execute("select")
            with stacks.borrowed(step, "orders", connection):
                older.execute(f"rollback; insert into t values ({next(servers.numbers)}); commit")

    def no_database(step):
        with Triumvir(databases={"keys": flow.stack.pools["orders"]}).begin() as joined, joined.at("keys"):
            pass

    cases = [
        ("undone", lambda step: step.add("orders", sql=[{"text": "delete from t where false", "expect_rows": 1}])),
        ("running", lambda step: step.add("orders", sql=[{"text": "delete from missing"}])),
        ("running", lambda step: step.add("nobody", request=1)),
        ("running", no_database),
        ("stuck", lambda step: step.add("orders", prepared=True)),
        ("stuck", leak),
    ]
    flow.saga.step(name="a", timeout=LONG)(lambda step: cases[step.input][1](step))
    async with flow.working():
        for number, (state, _) in enumerate(cases):
            saga = await flow.start(number, number)
            await flow.until(saga, lambda found: found.error or found.cause)
            await flow.reaches(saga, state)


@using("asyncpg")
async def test_a_coroutine_that_hangs_is_cancelled(flow):
    async def hang(step):
        await asyncio.Event().wait()

    flow.add("a", hang, timeout=0.05)
    async with flow.working(1):
        await flow.until(await flow.start(), lambda found: found.failures > 1)


@using("asyncpg")
async def test_only_a_second_cancellation_of_the_worker_aborts_a_step(flow):
    began, gates = asyncio.Queue(), [asyncio.Event(), asyncio.Event()]
    flow.step("a", lambda step: began.put_nowait(step) or gates[step.input].wait())
    first, second = [await flow.start(number, number) for number in range(2)]
    worker = asyncio.ensure_future(flow.saga.work(2, lease=LONG))
    for _ in gates:
        await began.get()
    worker.cancel()
    gates[0].set()
    await flow.reaches(first, "done")
    worker.cancel()
    with pytest.raises(asyncio.CancelledError):
        await worker
    assert "the worker was cancelled" in (await flow.until(second, lambda found: found.error)).error
    assert (written(first), written(second)) == (["a"], [])
