"""The details of requests that the script of `test_answers.py` does not reach."""

import asyncio
import json
from concurrent.futures import Future
from types import SimpleNamespace

import pytest
from libraries import need

from triumvir import Refused, Unavailable, Unknown
from triumvir.cluster import sending
from triumvir.cluster.connections import Answer, NoAnswer
from triumvir.cluster.exchange import Cluster
from triumvir.cluster.requests import Requests
from triumvir.steps import Pause, run, run_async
from triumvir.transactions.branches import Branches
from triumvir.transactions.state import State

COMMITTED = {"results": {}, "applying": []}
FORBIDDEN = {"retry": "no", "applied": "not-applied"}


class Replicas:
    """In place of the connections. `answer` gets each request, and returns `None` for silence."""

    def __init__(self, answer, patience=60.0):
        self.answer, self.requests, self.futures = answer, [], []
        self.cluster = Cluster(["a:1", "b:2", "c:3"], patience, self)

    def start(self, request, wait):
        self.requests.append(request)
        self.futures.append(future := Future())
        result = self.answer(request)
        if isinstance(result, Exception):
            future.set_exception(result)
        elif result:
            future.set_result(result)
        return future

    def commit(self):
        return self.cluster.commit(Branches("new", "first", {"orders": {"prepared": True}}, {}, State(self.cluster)))

    def asked(self):
        return "".join(request.replica[0] for request in self.requests)


def answer(status, content):
    return Answer(status, json.dumps(content).encode())


def test_the_client_pauses_after_it_has_asked_all_replicas(monkeypatch):
    # On a busy machine, the pause could be over before it begins.
    monkeypatch.setattr(sending, "time", SimpleNamespace(monotonic=lambda: 0.0))
    replicas = Replicas(lambda _: NoAnswer("gone"))
    for step in replicas.commit():
        if isinstance(step, Pause):
            break
    assert replicas.asked() == "abc"


def test_a_slow_cancel_is_not_sent_again(monkeypatch):
    monkeypatch.setattr(sending, "HEDGE", 0)
    replicas = Replicas(lambda _: None)
    steps = Requests(replicas.cluster).cancel("cart/1")
    while next(steps).seconds is not None:
        pass
    assert replicas.asked() == "a"


def test_an_error_that_says_applied_is_no_refusal():
    with pytest.raises(Unknown):
        run(Replicas(lambda _: answer(500, {"retry": "no", "applied": "applied"})).commit())


def test_without_an_answer_the_outcome_is_unknown():
    with pytest.raises(Unknown, match=r"a:1, b:2, c:3 .* a:1 has not answered \(gone\)") as raised:
        run(Replicas(lambda _: NoAnswer("gone"), patience=-1).commit())
    assert raised.value.id == "new"


def test_the_commit_belongs_to_the_trace_of_the_application():
    replicas = Replicas(lambda _: answer(200, COMMITTED))
    with need("opentelemetry.sdk.trace").TracerProvider().get_tracer("shop").start_as_current_span("request") as span:
        run(replicas.commit())
    trace_id = need("opentelemetry.trace").format_trace_id(span.get_span_context().trace_id)
    assert replicas.requests[0].headers["traceparent"].split("-")[1] == trace_id


def test_a_commit_that_has_reached_nobody_is_not_in_doubt():
    with pytest.raises(Unavailable):
        run(Replicas(lambda _: NoAnswer("refused", was_sent=False), patience=-1).commit())


@pytest.mark.parametrize("failure", [NoAnswer("refused", was_sent=False), None])
def test_the_client_finds_the_leader_and_avoids_a_silent_replica(monkeypatch, failure):
    def respond(request):
        return failure if request.replica == "b:2" else answer(200, {**COMMITTED, "leader": len(replicas.requests) > 4})

    monkeypatch.setattr(sending, "HEDGE", 0.001)
    replicas = Replicas(respond)
    for _ in range(5):
        run(replicas.commit())
    assert replicas.asked() == "abcacc"


@pytest.mark.parametrize(
    ("late", "error"), [(answer(200, COMMITTED), None), (answer(403, FORBIDDEN), Refused), (NoAnswer("gone"), Unknown)]
)
def test_a_refusal_waits_for_the_request_that_is_still_open(monkeypatch, late, error):
    monkeypatch.setattr(sending, "HEDGE", 0)
    replicas = Replicas(lambda request: answer(403, FORBIDDEN) if request.replica == "b:2" else None)
    steps = replicas.commit()
    while next(steps).seconds is not None:
        pass
    first = replicas.futures[0]
    first.set_exception(late) if isinstance(late, Exception) else first.set_result(late)
    with pytest.raises(error or StopIteration):
        next(steps)
    assert replicas.asked() == "ab"


@pytest.mark.parametrize(("status", "code"), [(404, "TV0063"), (409, "TV0064"), (429, "TV0065"), (400, "TV0012")])
def test_the_refusal_of_a_retry_does_not_deny_an_earlier_request(status: int, code: str) -> None:
    """A change whose first request has no answer is unknown, whatever refuses its retry."""
    calls = [
        lambda cluster: Requests(cluster).start("order/1", "null", None),
        lambda cluster: Requests(cluster).cancel("order/1"),
        lambda cluster: Requests(cluster).unschedule("order/daily"),
        *[lambda cluster: cluster.abort("0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21", [], 60)] * (status != 409),
    ]
    refusal = answer(status, {**FORBIDDEN, "code": code})
    for call in calls:
        for first, error in (NoAnswer("gone"), Unknown), (NoAnswer("refused", was_sent=False), Refused):
            replicas = Replicas(lambda request, first=first: first if request.replica == "a:1" else refusal)
            with pytest.raises(error):
                run(call(replicas.cluster))


def test_a_timeout_of_the_caller_leaves_a_replica_that_hangs():
    replicas = Replicas(lambda _: None)
    steps = replicas.cluster.draw()
    next(steps)
    with pytest.raises(asyncio.CancelledError):
        steps.throw(asyncio.CancelledError())
    next(replicas.cluster.draw())
    assert replicas.asked() == "ab"


def test_a_new_client_with_short_timeouts_does_not_return_to_a_replica_that_hangs(monkeypatch):
    async def place():
        task = asyncio.ensure_future(run_async(replicas.commit()))
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])

    monkeypatch.setattr(sending, "HEDGE", 600)
    follower = answer(200, {**COMMITTED, "leader": False})
    replicas = Replicas(lambda request: None if request.replica == "a:1" else follower)
    for _ in range(5):
        asyncio.run(place())
    assert replicas.asked() == "abcbc"
