"""Workers that are stopped, killed and paused, and a cluster that does not answer."""

import os
import signal
import subprocess
import sys
import uuid
from contextlib import contextmanager

import pytest
import saga_worker
import servers
from gateway import gateway
from sagas import LONG, create_tables, written

from triumvir import Refused, Triumvir, Unavailable, Unknown
from triumvir.cluster.exchange import Cluster


@pytest.fixture
def kind(triumvir_cluster, monkeypatch):
    monkeypatch.setattr("triumvir.sagas.worker.CLAIM_WAIT", 0.01)
    create_tables()
    yield uuid.uuid4().hex
    assert servers.left_prepared() == []


@contextmanager
def victim(*arguments):
    with subprocess.Popen([sys.executable, saga_worker.__file__, *map(str, arguments)]) as process:
        try:
            yield process
        finally:
            process.kill()


def healthy(kind, client, steps="a"):
    order = client.saga(kind)
    for name in steps:
        order.step(name=name, timeout=LONG)(lambda step: saga_worker.write(step, step.saga, "healthy"))
    return order


@pytest.mark.parametrize("style", ["threads", "asyncio"])
@pytest.mark.parametrize(("name", "status"), [("SIGTERM", 0), ("SIGINT", -signal.SIGINT)])
def test_a_worker_finishes_its_step_before_it_exits(kind, style, name, status):
    saga = Triumvir().saga(kind).start(1)
    with victim(kind, style, name, LONG) as process:
        assert process.wait(LONG) == status
    assert (saga.wait(LONG), written(saga)) == ("done", ["victim"])


@pytest.mark.parametrize("name", ["SIGKILL", "SIGSTOP"])
def test_another_worker_gets_the_step_and_its_locks(kind, name):
    order = healthy(kind, Triumvir())
    saga = order.start(1)
    with victim(kind, "threads", name, 1) as process:
        assert os.waitid(os.P_PID, process.pid, os.WEXITED | os.WSTOPPED | os.WNOWAIT).si_status == signal.Signals[name]
        with order.working(1):
            assert saga.wait(LONG) == "done"
        process.terminate()
        process.send_signal(signal.SIGCONT)
        assert process.wait(LONG) == (0 if name == "SIGSTOP" else -signal.SIGKILL)
    assert written(saga) == ["healthy"]


def test_a_worker_that_wakes_after_its_successor_commits_nothing(kind, caplog, monkeypatch):
    # With another thread, the late worker would compete with its successor.
    monkeypatch.setattr("triumvir.sagas.keeper.ABANDONED_PER_SLOT", 0)
    order, late = healthy(kind, Triumvir()), Triumvir().saga(kind)
    saga = order.start(1)

    @late.step(timeout=0.1)
    def a(step):
        with order.working(1):
            saga.wait(LONG)
        step.add("orders", sql=[{"text": "insert into steps (saga) values ($1)", "params": [step.saga]}])

    with late.working(1):
        assert saga.wait(LONG) == "done"
    # The worker has not waited for the run that hangs.
    assert servers.until(lambda: "a is aborted" in caplog.text)
    assert written(saga) == ["healthy"]


def test_a_worker_outlasts_an_outage_and_needs_one_request_for_a_step(kind, triumvir_cluster):
    outage, useful = [(503, {}), (404, {}), (502, {}), None], []

    def change(path, answer):
        # During an election, a request is sent again.
        if path.endswith("/renew") or answer[1].get("retry") == "same-request":
            return answer
        if "/claims/" in path and "id" not in answer[1]:
            return (outage and outage.pop()) or answer
        useful.append("claim" if "/claims/" in path else path.partition("?")[0].rpartition("/")[2])
        return answer

    with gateway(triumvir_cluster.replicas[0], change) as (address, _):
        with healthy(kind, Triumvir([address]), "abc").working(1, lease=LONG):
            assert servers.until(lambda: not outage)
            assert Triumvir().saga(kind).start(1).wait(LONG) == "done"
    # The client asks once for the kind of each database.
    assert useful == ["claim", "transactions", "transactions", *["commit"] * 3]


def test_work_raises_the_refusal_of_its_first_claim(kind, triumvir_cluster):
    with gateway(triumvir_cluster.replicas[0], lambda *_: (403, {})) as (address, _):
        with pytest.raises(Refused, match="403"):
            healthy(kind, Triumvir([address])).work(2)
    assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL


def test_no_answer_is_not_taken_for_a_refusal(kind, triumvir_cluster):
    def fail(path, _):
        return (501, {}) if path.startswith("/v1/sagas/") else None

    with gateway(triumvir_cluster.replicas[0], instead=fail) as (address, _):
        client = Triumvir([address], patience=0)
        order = client.saga(kind)
        with pytest.raises(Unknown, match="can be retried"):
            order.start(1)
        with pytest.raises(Unavailable, match="nothing is committed"), client.begin():
            order.start(1)
        with pytest.raises(TimeoutError, match="is unknown"):
            order.handle(1).wait(0)


@pytest.mark.parametrize("has_parts", [False, True])
def test_a_transaction_is_retried_if_a_second_start_aborts_it(kind, monkeypatch, has_parts):
    client, commit, tries = Triumvir(), Cluster.commit, []
    order = client.saga(kind)

    def overtaken(cluster, work):
        with client.independent():
            order.start(1)
        return commit(cluster, work)

    @client.transaction
    def place(transaction):
        tries.append(saga := order.start(1))
        if has_parts:
            saga_worker.write(transaction, saga.name, "start")

    monkeypatch.setattr(Cluster, "commit", overtaken)
    place()
    assert len(tries) > 1 and written(tries[0]) == ["start"] * has_parts
