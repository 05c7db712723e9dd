"""What the answers of a cluster mean, without one."""

import asyncio
import json

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

from triumvir import Conflict, Error, Refused, Unavailable, Unknown
from triumvir.exchange import Answer, Branches, Cluster, NoAnswer, Pause
from triumvir.ids import new_id
from triumvir.streams import read

COMMITTED = {"results": {}, "applying": []}
FORBIDDEN = {"retry": "no", "applied": "not-applied"}


def commit(patience=60.0):
    parts = {"orders": {"prepared": True}}
    return Cluster(["a:1", "b:2"], patience).commit(Branches("new", "first", parts))


def answer(status, content):
    return Answer(status, json.dumps(content).encode())


def test_the_same_request_goes_to_the_next_replica_until_the_answer_is_final():
    steps = commit()
    first = next(steps)
    assert (first.replica, first.path) == ("a:1", "/v1/transactions/new/commit")
    assert json.loads(first.body) == {"parts": [{"at": "orders", "prepared": True}], "first_attempt": "first"}
    second = steps.throw(NoAnswer("it is gone"))
    assert (second.replica, second.path, second.body) == ("b:2", first.path, first.body)
    # All were asked.
    assert isinstance(steps.send(answer(503, {"retry": "same-request", "detail": "no leader"})), Pause)
    assert next(steps).replica == "a:1"
    # A proxy that does not reach its replica.
    assert steps.send(Answer(502, b"<html>")).replica == "b:2"
    with pytest.raises(StopIteration):
        steps.send(answer(202, COMMITTED))


@pytest.mark.parametrize(
    ("given", "error"),
    [
        (answer(409, {"retry": "new-transaction", "detail": "a lock"}), Conflict),
        (answer(409, {"retry": "no", "detail": "no money"}), Refused),
        # It is aborted. What the application may have committed by itself is no part of the transaction.
        (answer(409, {"retry": "no", "applied": "unknown", "detail": "not prepared"}), Refused),
        (answer(410, {"retry": "no", "applied": "unknown", "detail": "too old"}), Unknown),
        (answer(500, {"retry": "no", "applied": "unknown", "detail": "ended by hand"}), Unknown),
        (answer(500, {"retry": "no", "applied": "applied", "detail": "unreadable results"}), Unknown),
        (answer(403, FORBIDDEN), Refused),
        (Answer(404, b"<html>"), Refused),
    ],
)
def test_other_answers_are_errors(given, error):
    steps = commit()
    next(steps)
    with pytest.raises(error) as raised:
        steps.send(given)
    assert type(raised.value) is error


def test_without_an_answer_the_outcome_is_unknown():
    steps = commit(patience=-1)
    next(steps)
    with pytest.raises(Unknown, match=r"a:1, b:2 .* a:1 has not answered \(gone\)") as raised:
        steps.throw(NoAnswer("gone"))
    assert raised.value.id == "new"


@pytest.mark.parametrize(
    ("first", "second", "error"),
    [
        (Answer(502, b"<html>"), answer(403, FORBIDDEN), Unknown),
        (Answer(502, b"<html>"), Answer(404, b"<html>"), Unknown),
        (Answer(502, b"<html>"), answer(409, {"retry": "new-transaction"}), Conflict),
        (answer(504, {"retry": "same-request", "applied": "unknown"}), answer(403, FORBIDDEN), Unknown),
        (answer(503, {"retry": "same-request", "applied": "not-applied"}), answer(403, FORBIDDEN), Refused),
    ],
)
def test_a_refusal_says_nothing_about_the_request_before_it(first, second, error):
    steps = commit()
    next(steps)
    steps.send(first)
    with pytest.raises(error):
        steps.send(second)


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


def finish(steps, *answers):
    """Gives the answers. Returns the paths of the requests, and the result or the error."""
    paths, step = [], next(steps)
    try:
        for given in answers:
            step = next(steps) if isinstance(step, Pause) else step
            paths.append(step.path.rpartition("/")[2])
            step = steps.throw(given) if isinstance(given, Exception) else steps.send(given)
    except StopIteration as end:
        return paths, end.value
    except Error as error:
        return paths, type(error)
    return paths, step


AWAY = answer(503, {"retry": "same-request", "applied": "not-applied", "code": "TV0057"})
TOO_LATE = answer(409, {"retry": "no"})


@pytest.mark.parametrize(
    ("answers", "paths", "result"),
    [
        ([AWAY], ["commit"], Unavailable),
        ([NoAnswer("gone"), AWAY, answer(200, {"outcome": "aborted"})], ["commit", "commit", "abort"], Unavailable),
        ([NoAnswer("gone"), AWAY, TOO_LATE, answer(200, COMMITTED)], ["commit", "commit", "abort", "commit"], None),
        ([NoAnswer("gone"), AWAY, answer(403, FORBIDDEN)], ["commit", "commit", "abort"], Unknown),
    ],
)
def test_a_participant_that_is_away_says_nothing_about_the_request_before(answers, paths, result):
    work = Branches(new_id(1), "first", {"orders": {"prepared": True}})
    assert finish(Cluster(["a:1", "b:2"], 60).commit(work), *answers) == (paths, result)


def test_a_commit_that_has_reached_nobody_is_not_in_doubt():
    assert finish(commit(patience=-1), NoAnswer("refused", was_sent=False)) == (["commit"], Unavailable)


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
