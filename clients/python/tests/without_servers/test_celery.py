"""The messages for Celery's tasks, without Redis. test_celery_worker.py gives them to a worker."""

import base64
import json

import pytest
from libraries import need

need("celery")
# ruff: noqa: E402

from celery import Celery, group
from celery.backends.base import DisabledBackend
from celery.exceptions import AlwaysEagerIgnored
from kombu import Exchange, Queue, binding
from kombu.common import Broadcast

from triumvir.celery import task_message


@pytest.fixture
def add(monkeypatch):
    monkeypatch.setattr(DisabledBackend, "on_task_call", lambda *_: pytest.fail("it would connect to the backend"))
    return Celery(broker="memory://", set_as_current=False).task(name="add", shared=False)(never)


def never(a, b):
    pytest.fail("the task runs before the commit")


def read(message):
    sent = json.loads(message["data"])
    return sent["headers"], json.loads(base64.b64decode(sent["body"]))


def test_the_message_has_the_id_the_arguments_and_the_options(add):
    signature = add.s(1, b=2).set(countdown=60, link=add.s(3))
    result = signature.freeze()
    headers, (args, kwargs, more) = read(message := task_message(signature))
    assert (message["to"], headers["task"], headers["id"], args, kwargs) == (
        "list:celery",
        "add",
        result.id,
        [1],
        {"b": 2},
    )
    assert headers["eta"] and more["callbacks"][0]["args"] == [3]
    ignored = [read(task_message(one))[0]["ignore_result"] for one in (signature, add.s(1, 2).set(ignore_result=True))]
    assert ignored == [False, True]


def test_the_list_follows_routes_priorities_and_the_prefix(add):
    add.app.conf.task_queues = [Queue("sums", Exchange("math", "topic"), routing_key="math.#"), Broadcast("all")]
    add.app.conf.task_routes = {"add": {"queue": "sums", "routing_key": "math.add"}}
    add.app.conf.broker_transport_options = {"global_keyprefix": "shop:", "sep": ":"}
    lists = [task_message(add.s(1, 2).set(priority=priority))["to"] for priority in (2, 5, 99)]
    assert lists == ["list:shop:sums", "list:shop:sums:3", "list:shop:sums:9"]
    with pytest.raises(ValueError, match="broadcast"):
        task_message(add.s(1, 2).set(queue="all"))


MATH, PLAIN = Exchange("math", "topic"), Exchange("plain", "direct")
QUEUES = [
    Queue("celery"),
    Queue("sums", MATH, routing_key="math.add.#"),
    Queue("large", MATH, routing_key="math.*.large"),
    Queue("direct", PLAIN, routing_key="add"),
    Queue("bound", [binding(PLAIN, "one"), binding(MATH, "other.*")]),
    Broadcast("all"),
]


@pytest.mark.parametrize(
    ("exchange", "key", "queue"),
    [
        ("math", "math.add.small", "sums"),
        ("plain", "add", "direct"),
        (PLAIN, "one", "bound"),
        (MATH, "other.a", "bound"),
    ],
)
def test_an_exchange_and_a_routing_key_select_the_queue(add, exchange, key, queue):
    add.app.conf.task_queues = QUEUES
    add.app.conf.task_routes = {"add": {"exchange": exchange, "routing_key": key}}
    assert task_message(add.s(1, 2))["to"] == f"list:{queue}"


def test_a_routing_key_selects_a_queue_of_the_default_exchange(add):
    add.app.conf.update(task_default_exchange="tasks", task_default_exchange_type="topic")
    add.app.conf.task_queues = [Queue("celery", routing_key="task.#"), Queue("feeds", routing_key="feed.#")]
    assert task_message(add.s(1, 2).set(routing_key="feed.import"))["to"] == "list:feeds"


@pytest.mark.parametrize(
    ("route", "text"),
    [
        ({"exchange": "math", "routing_key": "math.add.large"}, "reach the queues large, sums"),
        ({"queue": "sums", "routing_key": "math.add.large"}, "reach the queues large, sums"),
        ({"exchange": "plain", "routing_key": "other"}, "'plain' and the routing key 'other' reach none"),
        ({"exchange": "all", "routing_key": "any"}, "'all' is a broadcast"),
    ],
)
def test_a_route_must_reach_one_queue(add, route, text):
    add.app.conf.task_queues = QUEUES
    with pytest.raises(ValueError, match=text):
        task_message(add.s(1, 2).set(**route))


@pytest.mark.parametrize("url", [None, "rediss://a", "redis+socket:///a", "sentinel://a;sentinel://b", ["redis://a"]])
def test_the_broker_may_be_redis_or_unset(add, url):
    add.app.conf.broker_url = url
    assert task_message(add.s(1, 2))["to"] == "list:celery"


@pytest.mark.parametrize(
    "settings",
    [
        {"broker_url": "amqp://me:secret@a"},
        {"broker_url": "me:secret@a"},
        {"broker_url": ["redis://a", "pyamqp://b"]},
        {"broker_url": "redis://a", "broker_write_url": "sqs://"},
        {"broker_url": None, "broker_transport": "amqp"},
    ],
)
def test_another_broker_is_refused(add, settings):
    add.app.conf.update(settings)
    with pytest.raises(ValueError, match="only for Redis") as refused:
        task_message(add.s(1, 2))
    assert "secret" not in str(refused.value)


def test_an_eager_app_does_not_run_the_task(add):
    add.app.conf.task_always_eager = True
    with pytest.warns(AlwaysEagerIgnored):
        assert read(task_message(add.s(1, 2)))[1][0] == [1, 2]


def test_only_the_whole_signature_of_one_task_is_taken(add):
    for wrong in add, add.s(1, 2) | add.s(3), group(add.s(1, 2)):
        with pytest.raises(TypeError, match="signature of one task"):
            task_message(wrong)
    with pytest.raises(TypeError, match="missing 1 required"):
        task_message(add.s(1))
