"""Makes the message with which Celery would enqueue a task in Redis, without a connection to Redis."""

import json
from typing import Any

import kombu
from kombu.transport import virtual
from kombu.utils.json import dumps

__all__ = ["task_message"]

# The defaults of kombu's transport for Redis, which keeps a list for each step of priority.
OPTIONS: dict[str, Any] = {"global_keyprefix": "", "priority_steps": [0, 3, 6, 9], "sep": "\x06\x16"}
# The transports for Redis, and the one that tests use in its place.
TRANSPORTS = ("redis", "rediss", "sentinel", "memory")


class Channel(virtual.Channel):  # type: ignore[misc]
    def basic_publish(self, message: dict[str, Any], exchange: str, routing_key: str, **options: Any) -> None:
        # In Redis, the workers have bound their queues. Here, Celery has bound at most the one that the route names.
        for queue in list(self.connection.client.transport_options["queues"].values()):
            if any(bound.exchange and bound.exchange.name == exchange != "" for bound in (queue, *queue.bindings)):
                queue(self).declare()
        self.connection.route = exchange, routing_key, self.typeof(exchange).type
        super().basic_publish(message, exchange, routing_key, **options)

    def _put(self, queue: str, message: dict[str, Any], **_: object) -> None:
        self.connection.sent.append((queue, dumps(message)))


class Transport(virtual.Transport):  # type: ignore[misc]
    """Keeps what is published."""

    Channel = Channel

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.sent: list[tuple[str, str]] = []
        self.route = "", "", ""
        """The exchange, the routing key, and the type of the exchange."""


def task_message(signature: Any) -> dict[str, str]:
    """The message for a Redis participant that enqueues a task, such as `add.s(2, 3).set(countdown=10)`.

    To know the task's id, call `signature.freeze()` first.
    """
    if not hasattr(signature, "subtask_type") or signature.subtask_type:
        raise TypeError(
            f"{signature!r:.80} is not the signature of one task, such as `add.s(2, 3)`. Let a task start a chain, a "
            "group or a chord"
        )
    app = signature.app
    check_broker(app.conf)
    queue, text = published(signature)
    message = json.loads(text)
    if "ignore_result" in message["headers"]:
        usual = getattr(app.tasks.get(signature.task), "ignore_result", False)
        message["headers"]["ignore_result"] = signature.options.get("ignore_result", usual)
    options = {**OPTIONS, **app.conf.broker_transport_options}
    priority = min(int(message["properties"]["priority"]), 9)
    step = max((step for step in options["priority_steps"] if step <= priority), default=0)
    name = f"{queue}{options['sep']}{step}" if step else queue
    return {"to": f"list:{options['global_keyprefix']}{name}", "data": json.dumps(message)}


def check_broker(conf: Any) -> None:
    """Its error does not show the URL, which can have a password."""
    urls = conf.broker_write_url or ""
    for url in urls.split(";") if isinstance(urls, str) else urls:
        scheme, has_scheme, _ = url.partition("://")
        # A host without a scheme is one of RabbitMQ, unless `broker_transport` says otherwise.
        transport = scheme.partition("+")[0].lower() if has_scheme else conf.broker_transport or (url and "amqp")
        if transport and transport not in TRANSPORTS:
            raise ValueError(
                f"`task_message` makes messages only for Redis, but the broker of this app is {transport!r}, so no "
                "worker would get the task"
            )


def published(signature: Any) -> tuple[str, str]:
    """The queue and the message, after Celery's routing, serialization and signals."""
    app = signature.app
    with kombu.Connection(transport=Transport, transport_options={"queues": app.amqp.queues}) as connection:
        # Otherwise Celery would subscribe to the result, and fail while its backend is down.
        options = {"producer": app.amqp.Producer(connection, auto_declare=False), "ignore_result": True}
        if app.conf.task_always_eager:
            # `apply_async` would run the task now, before the commit.
            app.send_task(signature.task, signature.args, signature.kwargs, **{**signature.options, **options})
        else:
            signature.apply_async(**options)
        sent: list[tuple[str, str]] = connection.transport.sent
        exchange, key, kind = connection.transport.route
    must = f"the task {signature.task} must be routed to one queue"
    if kind == "fanout":
        raise ValueError(f"{must}, but the exchange {exchange!r} is a broadcast")
    if len(sent) != 1:
        reached = "the queues " + ", ".join(sorted(queue for queue, _ in sent)) if sent else "none of `task_queues`"
        raise ValueError(f"{must}, but the exchange {exchange!r} and the routing key {key!r} reach {reached}")
    return sent[0]
