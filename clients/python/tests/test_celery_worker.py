"""From a transaction of Django, through the outbox and Redis, to a worker of Celery."""

import subprocess
import sys
from contextlib import closing, contextmanager, suppress

import celery_app
import outboxes
import project  # noqa: F401
import pytest
import redis
import servers
from django.db import connections, transaction
from opentelemetry.sdk.trace import TracerProvider
from sagas import LONG

from triumvir.celery import task_message
from triumvir.django.outbox import Outbox
from triumvir.testing.cluster import leased_ports


@contextmanager
def running(*command):
    with subprocess.Popen(command) as process:
        try:
            yield
        finally:
            process.kill()


def answers(client):
    with suppress(redis.ConnectionError):
        return client.ping()


@pytest.fixture
def url(tmp_path):
    with leased_ports() as port:
        with running("redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", tmp_path):
            assert servers.until(lambda: answers(redis.Redis("127.0.0.1", port)))
            yield f"redis://127.0.0.1:{port}"


def test_a_task_runs_if_its_transaction_commits(url, monkeypatch):
    note, outbox = celery_app.create(url).tasks["note"], Outbox(using="orders")
    first, last = note.s("ä 😀"), note.s("last").set(priority=5)
    results = [first.freeze(), last.freeze()]
    with outboxes.relayed("jobs", jobs=url) as (_, database):
        connections.close_all()
        monkeypatch.setitem(connections["orders"].settings_dict, "NAME", database)
        with closing(connections["orders"]), TracerProvider().get_tracer("shop").start_as_current_span("request"):
            with suppress(LookupError), transaction.atomic("orders"):
                outbox.publish("jobs", task_message(note.s("rolled back")))
                raise LookupError
            with transaction.atomic("orders"):
                outbox.publish("jobs", task_message(first), task_message(last))
        assert outboxes.undelivered(database) == []
    with running(sys.executable, celery_app.__file__, url):
        assert [result.get(LONG) for result in results] == [1, 2]
    assert redis.Redis.from_url(url, decode_responses=True).lrange("notes", 0, -1) == ["ä 😀", "last"]
