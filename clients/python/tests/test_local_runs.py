"""Runs of local steps.

On a busy machine, a run may end after any step. So these tests repeat a saga until it takes the way that they are
about. Each of those sagas must end as it should.
"""

import asyncio
import itertools
import threading
import time
import uuid
from collections import defaultdict
from contextlib import contextmanager
from dataclasses import dataclass

import pytest
import servers
import stacks
from django.db import transaction
from gateway import gateway
from sagas import LONG, Flow, create_tables, fail, scenario, written_locally
from stacks import done

import triumvir.django
from triumvir import Later, Refused, Triumvir
from triumvir.sagas.worker import Worker

LIBRARIES = [*stacks.REGISTERED, *stacks.POOLS]
# For MariaDB, none of them is asynchronous.
ASYNC = stacks.Alchemy("aiomysql", with_session=True, is_async=True)
BOTH = [stacks.REGISTERED[0], next((stack for stack in LIBRARIES if stack.is_async), ASYNC)]


def using(chosen):
    return lambda test: pytest.mark.parametrize("stack", chosen, ids=lambda one: one.name, indirect=True)(
        scenario(test)
    )


@pytest.fixture(autouse=True)
def quick_stop(monkeypatch):
    monkeypatch.setattr("triumvir.sagas.worker.CLAIM_WAIT", 0.05)


@pytest.fixture
def flow(stack):
    return Flow(stack)


def keys():
    """Yields the keys of sagas until the test has found its way."""
    end = time.monotonic() + LONG
    for key in itertools.count():
        assert time.monotonic() < end, "no saga has taken the way"
        yield key


class Chain:
    """The local steps a, b and c. Each returns one more than the step before it, and b calls `at_b` first."""

    def __init__(self, flow, at_b=lambda step: None, **options):
        self.ids = defaultdict(lambda: defaultdict(list))

        def declare(name, before):
            async def work(step, stock):
                self.ids[step.saga][name].append(step.id)
                if name == "b":
                    await done(at_b(step))
                return step.result_of(before, 0) + 1

            flow.local(name, work, pause=0.001, **options)

        for name, before in zip("abc", "-ab"):
            declare(name, before)

    def share(self, saga, first, second):
        """Whether one attempt has come to both steps."""
        return bool({*self.ids[saga.name][first]} & {*self.ids[saga.name][second]})


@contextmanager
def behind(flow, cluster, **options):
    """Yields a flow of the same kind whose worker is behind a gateway."""
    with gateway(cluster.replicas[0], **options) as (address, _):
        flow.stack.client = flow.stack.new_client([address])
        yield Flow(flow.stack, flow.kind)


async def wait_for(flow, event):
    if not flow.stack.is_async:
        assert event.wait(LONG)
    while not event.is_set():
        await asyncio.sleep(0.005)


@using(LIBRARIES)
async def test_one_attempt_does_three_steps(flow):
    chain = Chain(flow)
    async with flow.working(1):
        for key in keys():
            found = await flow.reaches(saga := await flow.start(key), "done")
            assert (found.results, found.failed, written_locally(saga)) == ({"a": 1, "b": 2, "c": 3}, [], [*"abc"])
            if chain.share(saga, "a", "c"):
                break


@dataclass
class Parcel:
    sizes: tuple


@using(BOTH)
async def test_a_later_step_sees_what_the_cluster_would_give_it(flow):
    seen = []

    def look(step, stock):
        seen.append((step.id, step.key, repr([step.visit, step.input, *(step.result_of(one, "-") for one in "ab")])))
        step.input.append("changed")
        step.result_of("a", {}).clear()

    flow.local("a", lambda step, stock: look(step, stock) or Parcel((1, "ä")))
    flow.local("b", look)
    flow.local("c", look)
    parcel = {"sizes": [1, "ä"]}
    async with flow.working(1):
        for key in keys():
            seen.clear()
            found = await flow.reaches(await flow.start(key, [7]), "done")
            ids, own_keys, values = zip(*seen)
            assert values == tuple(repr([1, [7], *one]) for one in ("--", (parcel, "-"), (parcel, None)))
            assert (found.results, len({*own_keys})) == ({"a": parcel, "b": None, "c": None}, 3)
            if len({*ids}) == 1:
                break


ENDS = {
    "refusal": (lambda step: fail(Refused("no")), "undone", ["a", "-a"], []),
    "choice": (lambda step: step.end(), "done", [*"ab"], []),
    "hook": (lambda step: step.on_commit(lambda: None), "done", [*"abc"], []),
    "failure": (lambda step: step.failures or fail(OSError()), "done", [*"abc"], ["b"]),
    "cancellation": (lambda step: step.failures or fail(asyncio.CancelledError()), "done", [*"abc"], ["b"]),
    "later": (lambda step: step.progress or fail(Later(0, progress=1)), "done", [*"abc"], []),
}


@pytest.mark.parametrize("end", ENDS)
@using(BOTH)
async def test_what_ends_a_run(flow, end):
    at_b, state, rows, failed = ENDS[end]
    chain = Chain(flow, at_b)
    async with flow.working(1):
        for key in keys():
            found = await flow.reaches(saga := await flow.start(key), state)
            assert (written_locally(saga), [one.step for one in found.failed]) == (rows, failed)
            ids = chain.ids[saga.name]
            assert (len(ids["a"]), ids["b"][0] in ids["c"]) == (1, False)
            if chain.share(saga, "a", "b"):
                break


@using(BOTH)
async def test_a_stopping_worker_ends_its_run(flow, monkeypatch):
    workers = []
    monkeypatch.setattr(Worker, "sweep", lambda worker, *_: workers.append(worker))
    chain = Chain(flow, lambda step: step.input and setattr(workers[-1], "is_stopping", True))
    for key in keys():
        async with flow.working(1):
            # A worker asks for runs only after its first attempt. This also completes the saga of the last round.
            await flow.reaches(await flow.start(f"first-{key}"), "done")
            found = await flow.until(saga := await flow.start(key, True), lambda found: found.step == "c")
        assert (found.results, found.reached, written_locally(saga)) == ({"a": 1, "b": 2}, [], [*"ab"])
        if chain.share(saga, "a", "b"):
            break


@using(BOTH)
async def test_a_slow_step_is_seen_and_cancelled(flow):
    has_begun, may_end = defaultdict(threading.Event), defaultdict(threading.Event)
    chain = Chain(flow, lambda step: has_begun[step.saga].set() or wait_for(flow, may_end[step.saga]))
    async with flow.working(1):
        for key in keys():
            name = f"{flow.kind}/{key}"
            begun, end = has_begun[name], may_end[name]
            saga = await flow.start(key)
            try:
                await wait_for(flow, begun)
                found = await flow.until(saga, lambda found: found.step == "b" and not found.reached)
                assert (found.results, (await done(saga.cancel())).cancel) == ({"a": 1}, "accepted")
            finally:
                end.set()
            await flow.reaches(saga, "undone")
            assert written_locally(saga) == ["a", "b", "-b", "-a"]
            if chain.share(saga, "a", "b"):
                break


@using(BOTH)
async def test_a_run_is_reported_while_a_function_blocks(flow):
    """With asyncio, it blocks the event loop."""
    watcher = Triumvir().saga(flow.kind)

    def block(step):
        saga = watcher.handle(step.saga_key)
        assert servers.until(lambda: saga.describe().step == "b")

    chain = Chain(flow, block)
    async with flow.working(1):
        for key in keys():
            found = await flow.reaches(saga := await flow.start(key), "done")
            assert (found.failed, written_locally(saga)) == ([], [*"abc"])
            if chain.share(saga, "a", "b"):
                break


@using(BOTH)
async def test_a_lost_report_repeats_no_step(flow, triumvir_cluster):
    reached = []

    def lose(path, asked):
        if asked.get("step", {}).get("passed") == [1, 2]:
            reached.append(watcher.handle(key).describe().reached)
            return 400, {"retry": "no"}
        if asked.get("passed") == [1, 2]:
            del asked["passed"]
        return None

    watcher = Triumvir().saga(flow.kind)
    with behind(flow, triumvir_cluster, instead=lose) as own:
        Chain(own)
        async with own.working(1):
            for key in keys():
                found = await flow.reaches(saga := await flow.start(key), "done")
                assert (found.results, written_locally(saga)) == ({"a": 1, "b": 2, "c": 3}, [*"abc"])
                if reached:
                    break
    assert reached[0] == ["b", "c"]


@using(BOTH[:1])
async def test_each_claim_asks_for_a_run(flow, triumvir_cluster):
    def note(path, asked):
        if claim := asked if "claim" in asked else asked.get("step", {}).get("next"):
            claims.append(claim)

    claims = []
    with behind(flow, triumvir_cluster, instead=note) as own:
        Chain(own)
        async with own.working(1):
            await flow.reaches(await flow.start(), "done")
    assert {("kind" in one, one["ahead"]) for one in claims} == {(False, True), (True, True)}


if stacks.HAS_DJANGO:

    def test_only_a_step_with_hooks_ends_a_run_with_django(triumvir_cluster):
        create_tables()
        ids, hooks, order = {}, [], triumvir.django.client().saga(uuid.uuid4().hex)

        def declare(name):
            @order.local("stock", name=name, timeout=LONG)
            def work(step, stock):
                ids[name] = step.id
                if name == "b":
                    transaction.on_commit(lambda: hooks.append(step.saga_key), using="stock")

        for name in "abc":
            declare(name)
        with order.working(1, lease=LONG):
            for key in keys():
                assert order.start(key).wait(LONG) == "done"
                assert (hooks[key:], ids["b"] == ids["c"]) == ([str(key)], False)
                if ids["a"] == ids["b"]:
                    break
