"""Plans, retry policies, leases, and functions that hang."""

import asyncio
import ctypes
import datetime
import logging
import subprocess
import threading
import time
import uuid

import psycopg
import pytest
import servers
from conftest import environment_for, run
from gateway import gateway, post
from sagas import LONG, Flow, fail, written
from stacks import done
from test_sagas import everywhere, flow, using  # noqa: F401

from triumvir import AlreadyDone, Refused, Terminated, Triumvir
from triumvir.ids import new_id
from triumvir.sagas import deputy
from triumvir.sagas.attempt import Attempt
from triumvir.testing.cluster import program

# ruff: noqa: F811

HOUR = datetime.timedelta(hours=1)


@pytest.fixture
def kind(triumvir_cluster, monkeypatch):
    monkeypatch.setattr("triumvir.sagas.worker.CLAIM_WAIT", 0.01)
    return uuid.uuid4().hex


@using("psycopg")
async def test_two_services_share_a_saga(flow):
    orders, payments = (Flow(flow.stack, flow.kind, version=3) for _ in range(2))
    orders.step("a")
    orders.saga.elsewhere("b")
    orders.step("c", lambda step: step.input or fail(Refused("no")))
    payments.saga.elsewhere("a")
    payments.step("b")
    payments.saga.elsewhere("c")
    async with orders.working():
        good, bad = await flow.start(1, True), await flow.start(2)
        assert (await flow.until(good, lambda found: found.step == "b")).version == 3
        async with payments.working():
            assert (good.wait(LONG), bad.wait(LONG)) == ("done", "undone")
    assert (written(good), written(bad)) == (["a", "b", "c"], ["a", "b", "-b", "-a"])


@using("psycopg")
async def test_a_rolling_deploy_adds_a_step_and_a_compensation(flow, caplog):
    old, new = (Flow(flow.stack, flow.kind, version=version) for version in (1, 2))
    old.step("a", undo=None)
    new.step("a")
    new.step("check")
    for code in old, new:
        code.saga.wait("go")
    async with old.working():
        await flow.reaches(earlier := await flow.start("earlier"), "waiting")
        async with new.working():
            # One of these is the first with the new plan.
            for number in range(1000):
                if (await flow.reaches(await flow.start(number), "waiting")).version == 2:
                    break
            later = [await flow.start(f"later-{number}") for number in range(4)]
            for saga in later:
                await flow.reaches(saga, "waiting")
            earlier.cancel()
            assert earlier.wait(LONG) == "undone"
    assert [written(saga) for saga in (earlier, *later)] == [["a", "-a"], *[["a", "check"]] * 4]


def test_a_worker_says_once_why_its_plan_has_lost(kind, caplog):
    orders = [Triumvir().saga(kind, version=version) for version in (1, 2)]
    for order in orders:
        order.wait("go")
    with orders[0].working(), orders[1].working(1):
        assert servers.until(lambda: "the plan of this worker" in caplog.text)
    assert caplog.text.count("the plan of this worker") == 1


@everywhere
async def test_a_call_that_is_given_up_is_compensated_with_its_key(flow):
    keys, seen = [], []

    async def charge(call):
        keys.append(call.key)
        try:
            raise OSError("no answer \ud800")
        except OSError as error:
            raise RuntimeError("the provider is down") from error

    async def refund(call):
        with pytest.raises(LookupError, match="was given up"):
            call.result_of("charge")
        seen.append((call.step_key, call.given_up, call.key in keys))

    flow.step("a")
    flow.add("charge", charge, "call", refund, attempts=3, pause=0.001, pause_max=0.002, deadline=HOUR)
    async with flow.working(worker="shop-7"):
        found = await flow.reaches(saga := await flow.start(), "undone")
    assert (written(saga), seen, keys) == (["a", "-a"], [(keys[0], True, False)], keys[:1] * 3)
    assert [(one.step, one.number, one.worker) for one in found.failed] == [("charge", n, "shop-7") for n in (1, 2, 3)]
    assert all(text in found.failed[-1].traceback for text in ("OSError: no answer", "the provider is down"))


@using("psycopg", "sqlalchemy-asyncpg-session-async", "django")
async def test_what_a_retry_cannot_cure_is_stuck(flow):
    number = next(servers.numbers)
    servers.query("orders", f"insert into t values ({number})")
    mistakes = {
        "duplicate key": (3, lambda step: flow.write(step, "a", lambda handle: flow.stack.write(handle, number))),
        "AlreadyDone": (1, lambda step: fail(AlreadyDone("consumer", "1"))),
        "no JSON value": (1, lambda step: b"bytes"),
        "store it elsewhere": (1, lambda step: "x" * 20_000),
    }
    flow.step("a")

    async def work(step):
        return await done(mistakes[step.saga_key][1](step))

    flow.add("b", work, pause=0.001)
    async with flow.working():
        for text, (failures, _) in mistakes.items():
            found = await flow.reaches(saga := await flow.start(text), "stuck")
            assert (text in found.stuck, len(found.failed)) == (True, failures)
            await done(saga.cancel())
            await flow.until(saga, lambda found: found.state == "undone")
            assert written(saga) == ["a", "-a"]


def test_a_terminated_saga_is_neither_done_nor_undone(kind, triumvir_cluster):
    saga = Triumvir().saga(kind).start(1)
    run(triumvir_cluster, "saga", "terminate", saga.name, "--because", "a test")
    with pytest.raises(Terminated, match=saga.name):
        saga.wait(LONG)
    assert saga.describe().state == "terminated"


def test_leases_are_renewed_while_the_worker_stops_and_past_a_silent_replica(kind, triumvir_cluster, monkeypatch):
    monkeypatch.setattr("triumvir.sagas.keeper.RENEW_AFTER", 0)
    renewals, has_begun, is_over = [], threading.Event(), threading.Event()

    def silent(path, asked):
        if path.endswith("/renew"):
            is_over.wait(LONG)

    def count(path, asked):
        if path.endswith("/renew"):
            renewals.append(asked["attempts"])

    replica = triumvir_cluster.replicas[0]
    with gateway(replica, instead=silent) as (first, _), gateway(replica, instead=count) as (second, _):
        order = Triumvir([first, second]).saga(kind)

        @order.call(timeout=LONG)
        def a(call):
            has_begun.set()
            return bool(servers.until(lambda: len(renewals) >= 2))

        saga = Triumvir().saga(kind).start(1)
        with order.working(1, lease=LONG):
            assert has_begun.wait(LONG)
        is_over.set()
    assert (saga.describe().results, len(renewals[0])) == ({"a": True}, 1)


def test_a_claim_whose_answer_is_lost_is_repeated_with_its_text(kind, triumvir_cluster):
    texts, lost = [], []

    def lose(path, answer):
        if path.startswith(f"/v1/claims/{kind}?") and answer[0] != 200:
            # A claim that fails during an election keeps its text, too.
            del texts[-1]
        return (lost.append(len(texts)) or (502, {})) if "key" in answer[1] and not lost else answer

    def note(path, asked):
        texts.extend([asked["claim"]] if "claim" in asked else [])

    with gateway(triumvir_cluster.replicas[0], lose, note) as (address, _):
        order = Triumvir([address]).saga(kind)
        order.call(name="a", timeout=LONG)(lambda call: call.failures)
        with order.working(1, lease=LONG):
            saga = Triumvir().saga(kind).start(1)
            assert saga.wait(LONG / 2) == "done"
    assert saga.describe().results == {"a": 0}
    assert texts[lost[0] - 1] == texts[lost[0]] and len(set(texts[: lost[0]])) == lost[0]


def test_a_worker_waits_until_a_new_cluster_has_its_feature_level(kind, triumvir_cluster):
    def too_early(path, asked):
        if path.startswith("/v1/claims/") and refusals:
            return 503, refusals.pop()

    refusals = [{"code": "TV0001", "reason": "feature-level", "detail": "not yet", "retry": "same-request"}] * 3
    with gateway(triumvir_cluster.replicas[0], instead=too_early) as (address, _):
        order = Triumvir([address]).saga(kind)
        order.call(name="a", timeout=LONG)(lambda call: None)
        with order.working(1):
            assert Triumvir().saga(kind).start(1).wait(LONG) == "done"
    assert not refusals


@using("psycopg", "asyncpg")
async def test_a_call_that_hangs_does_not_use_up_the_worker(flow, caplog, monkeypatch):
    monkeypatch.setattr("triumvir.sagas.aio.TaskSlot.grace", 0.01)
    gate, runs, attempts, usual = threading.Event(), [], [], Attempt.call
    monkeypatch.setattr(Attempt, "call", lambda attempt, call: attempts.append(attempt) or usual(attempt, call))

    async def stubborn(call):
        if call.input:
            runs.append(call.saga_key)
            # The time passes only now. With a short timeout, a slow attempt would count as one that hangs.
            attempt = attempts[-1]
            await done(flow.stack.client.abort(attempt.transaction.id))
            attempt.deadline = 0
        while call.input and not gate.is_set():
            try:
                await asyncio.sleep(0.05) if flow.stack.is_async else gate.wait()
            except asyncio.CancelledError:
                continue

    flow.add("a", stubborn, "call", pause=0.01)
    try:
        async with flow.working(1):
            await flow.until(await flow.start("hangs", True), lambda found: "still hang" in str(found.error))
            await flow.reaches(await flow.start("healthy"), "done")
            assert runs.count("hangs") == 3 and "in stubborn" in caplog.text and "/hangs: a still runs" in caplog.text
            more = [await flow.start(number, True) for number in range(3)]
            await flow.until(more[0], lambda _: any(one.levelno == logging.ERROR for one in caplog.records))
            assert len(runs) == 8 + 1
    finally:
        gate.set()
        await flow.abandoned_runs_end()


@using("asyncpg")
async def test_a_coroutine_whose_attempt_is_lost_is_cancelled(flow):
    async def work(step):
        if not step.failures:
            await flow.stack.client.abort(step.id)
            await asyncio.Event().wait()

    flow.add("a", work)
    async with flow.working(1, lease=2):
        assert await (await flow.start()).wait(LONG / 2) == "done"


def test_a_step_keeps_its_prepared_work_for_longer_than_an_orphan(kind, triumvir_cluster):
    name = f"brief{kind}"
    client = Triumvir(databases={name: lambda: psycopg.connect(dbname=name)})
    order, prepared = client.saga(kind), f"select gid from pg_prepared_xacts where database = '{name}'"

    @order.step(timeout=LONG)
    def a(step):
        orphan = client.join(new_id(int(time.time() * 1000)))
        step.add(name, prepared=True)
        for transaction in client.join(step.id), orphan:
            with transaction.at(name) as connection:
                connection.execute("select txid_current()")
        assert servers.until(lambda: orphan.id not in str(servers.query("orders", prepared)))
        return step.failures

    servers.query("orders", f"create database {name}")
    options = ["--name", name, "--url", servers.url(name), "--journal", "database", "--orphan-after", "1s"]
    command = [program(), "participant", "postgres", *options, "--listen", "127.0.0.1:0"]
    with subprocess.Popen(command, env=environment_for(triumvir_cluster)) as adapter:
        try:
            asked = triumvir_cluster.replicas[0], "/v1/transactions", {"participants": [name]}
            assert servers.until(lambda: post(*asked)[0] == 200)
            with order.working(1, lease=LONG):
                assert (saga := order.start(1)).wait(LONG) == "done"
        finally:
            adapter.kill()
    assert saga.describe().results == {"a": 0}


def test_a_call_that_holds_the_interpreter_runs_once(kind):
    report, runs = Triumvir().saga(kind), []

    @report.call(timeout=LONG)
    def render(call):
        runs.append(call)
        if len(runs) == 1:
            # Unlike `CDLL`, it keeps the interpreter's lock.
            ctypes.PyDLL(None).sleep(9)

    with report.working(1, lease=6):
        assert report.start(1).wait(LONG) == "done"
    assert len(runs) == 1


def test_a_deputy_that_ends_is_replaced(monkeypatch):
    started, usual = [], subprocess.Popen
    monkeypatch.setattr(subprocess, "Popen", lambda *args, **more: started.append(usual(*args, **more)) or started[-1])
    with deputy.running(Triumvir(), "report", 6, dict, list) as write:
        started[0].terminate()
        assert servers.until(lambda: write() or len(started) == 2)
    assert all(one.returncode for one in started)


def test_a_worker_whose_deputy_fails_takes_leases_that_outlast_its_calls(kind, triumvir_cluster, monkeypatch):
    def note(path, answer):
        if "/claims/" in path and "id" in answer[1]:
            leases.append(answer[1]["lease_millis"])
        return answer

    assert deputy.is_possible()
    monkeypatch.setattr(deputy, "START", "raise SystemExit(1)")
    leases, starter = [], Triumvir().saga(kind)
    with gateway(triumvir_cluster.replicas[0], note) as (address, _):
        report = Triumvir([address]).saga(kind)
        report.call(name="render", timeout=LONG)(lambda call: None)
        with report.working(1, lease=LONG - 1):
            assert servers.until(lambda: starter.start(len(leases)).wait(LONG) and LONG * 1000 in leases)


def test_a_deputy_that_cannot_import_the_package_is_not_relied_on(monkeypatch):
    assert deputy.is_possible()
    monkeypatch.setattr(deputy, "__file__", "/packed/triumvir/sagas/deputy.py")
    assert not deputy.is_possible.__wrapped__()


def test_a_call_whose_lease_has_lapsed_before_its_start_is_not_made(kind, triumvir_cluster):
    def delay(path, answer):
        if "/claims/" in path and "id" in answer[1] and not late:
            late.append(answer[1]["id"])
            servers.until(lambda: saga.describe().failed)
        return answer

    saga, late, runs = Triumvir().saga(kind).start(1), [], []
    with gateway(triumvir_cluster.replicas[0], delay) as (address, _):
        report = Triumvir([address]).saga(kind)
        report.call(name="render", timeout=LONG)(lambda call: runs.append(call.failures))
        with report.working(1, lease=0.5):
            assert saga.wait(LONG) == "done"
    assert 0 not in runs
