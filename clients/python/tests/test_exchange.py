"""The details of requests that the script of `test_answers.py` does not reach."""

import asyncio
import json

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

from triumvir import Unavailable, Unknown
from triumvir.exchange import Answer, Branches, Cluster, NoAnswer, Pause
from triumvir.streams import read

COMMITTED = {"results": {}, "applying": []}


def commit(patience=60.0):
    parts = {"orders": {"prepared": True}}
    return Cluster(["a:1", "b:2"], patience).commit(Branches("new", "first", parts))


def answer(status, content):
    return Answer(status, json.dumps(content).encode())


def test_the_client_pauses_after_it_has_asked_all_replicas():
    steps = commit()
    assert next(steps).replica == "a:1"
    assert steps.throw(NoAnswer("gone")).replica == "b:2"
    assert isinstance(steps.throw(NoAnswer("gone")), Pause)
    assert next(steps).replica == "a:1"


def test_an_error_that_says_applied_is_no_refusal():
    steps = commit()
    next(steps)
    with pytest.raises(Unknown):
        steps.send(answer(500, {"retry": "no", "applied": "applied"}))


def test_without_an_answer_the_outcome_is_unknown():
    steps = commit(patience=-1)
    next(steps)
    with pytest.raises(Unknown, match=r"a:1, b:2 .* a:1 has not answered \(gone\)") as raised:
        steps.throw(NoAnswer("gone"))
    assert raised.value.id == "new"


def test_the_commit_belongs_to_the_trace_of_the_application():
    with TracerProvider().get_tracer("shop").start_as_current_span("request") as span:
        headers = next(commit()).headers
    trace_id = trace.format_trace_id(span.get_span_context().trace_id)
    assert headers["traceparent"].split("-")[1] == trace_id


def test_asyncio_reads_answers_in_chunks():
    async def main():
        reader = asyncio.StreamReader()
        reader.feed_data(
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\nA;x\r\n          \r\n0\r\n\r\n"
        )
        assert await read(reader) == (Answer(200, b"{}          "), True)
        reader.feed_data(b"HTTP/1.1 503 Busy\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}")
        assert await read(reader) == (Answer(503, b"{}"), False)

    asyncio.run(main())


def test_a_commit_that_has_reached_nobody_is_not_in_doubt():
    steps = commit(patience=-1)
    next(steps)
    with pytest.raises(Unavailable):
        steps.throw(NoAnswer("refused", was_sent=False))


def test_the_client_finds_the_leader_and_avoids_a_silent_replica():
    cluster, asked = Cluster(["a:1", "b:2", "c:3"], 60), []
    for _ in range(4):
        steps = cluster.commit(Branches("new", "new", {"keys": {}}))
        request = next(steps)
        if request.replica == "b:2":
            request = steps.throw(NoAnswer("refused", was_sent=False))
        asked.append(request.replica)
        with pytest.raises(StopIteration):
            steps.send(answer(200, {**COMMITTED, "leader": len(asked) > 2}))
    assert asked == ["a:1", "c:3", "a:1", "a:1"]


def test_a_timeout_of_the_caller_leaves_a_replica_that_hangs():
    cluster = Cluster(["a:1", "b:2"], 60)
    steps = cluster.draw()
    assert next(steps).replica == "a:1"
    with pytest.raises(asyncio.CancelledError):
        steps.throw(asyncio.CancelledError())
    assert next(cluster.draw()).replica == "b:2"
