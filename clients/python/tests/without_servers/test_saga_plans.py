"""Declarations of sagas."""

import datetime

import pytest

from triumvir import AsyncTriumvir, Later, Triumvir

DAY = datetime.timedelta(days=1)


def test_wrong_declarations_are_refused_at_once(triumvir_fake):
    client = Triumvir()
    order = client.saga("order")

    def plain(step): ...

    async def coroutine(step): ...

    def generator(step):
        yield

    declared = order.step(plain)
    declared.undo(plain)
    for text, wrong in {
        "use AsyncTriumvir": lambda: order.call(coroutine),
        "use Triumvir": lambda: AsyncTriumvir().saga("order").step(plain),
        "generator": lambda: declared.undo(generator),
        "one argument": lambda: order.step(client.transaction(plain)),
        "name=": lambda: order.step("reserve"),
        "two steps": lambda: order.call(plain),
        "compensation already": lambda: declared.undo(plain),
        "at most 0:05:00": lambda: order.step(name="slow", timeout=DAY)(plain),
        "timedelta": lambda: order.wait("sleep", within="2d"),
        "kind": lambda: client.saga("a/b"),
        "key": lambda: order.start(".."),
        "signal's name": lambda: order.handle(1).signal("../cancel"),
        "no JSON": lambda: order.start(1, float("nan")),
        "no steps": lambda: client.saga("empty").work(),
        "no option `attempt`": lambda: order.call(name="a", attempt=5)(plain),
        "1 to 1000000": lambda: order.call(name="a", attempts=0)(plain),
        "at most 1 day": lambda: order.call(name="a", pause=2 * DAY)(plain),
        "longer than `pause_max`": lambda: order.call(name="a", pause=2, pause_max=1)(plain),
        "`version` is": lambda: client.saga("order", version=0),
        "needs a version": lambda: order.elsewhere("charge"),
        "name the database": lambda: order.local(plain),
        "two arguments": lambda: order.local("stock", name="a")(plain),
        "not registered": lambda: (one := client.saga("local")).local("stock", name="a")(lambda *_: 0) and one.work(),
        "at least one": lambda: order.work(0),
        "at most 32": lambda: [order.wait(f"w{number}") for number in range(32)],
    }.items():
        with pytest.raises((TypeError, ValueError), match=text):
            wrong()
    with order.working(), pytest.raises(RuntimeError, match="declare all steps first"):
        order.wait("late")


def test_wrong_declarations_and_values_are_refused_at_once(triumvir_fake):
    client = Triumvir()
    order = client.saga("order")
    order.wait("plain")
    order.wait("several", signals=["add"])
    for text, wrong in {
        "list of names": lambda: order.wait("a", signals="add"),
        "1 to 32 different": lambda: order.wait("a", signals=[]),
        "plain is the name of a plain wait": lambda: order.wait("a", signals=["plain"]),
        "add is the name of a plain wait": lambda: order.wait("add"),
        "`at_once` is": lambda: client.saga("order", at_once=0),
        "1 to 100000": lambda: order.call(name="a", per_second=0.5)(print),
        "`history`": lambda: client.saga("order", history="a/b"),
        "signal's id": lambda: order.handle(1).signal("add", id=""),
        "no transaction": lambda: order.handle(1).signal("add", transaction=client),
        "schedule's name": lambda: order.schedule("a b", "* * * * *"),
        "are text": lambda: order.schedule("a", "* * * * *", zone=datetime.UTC),
        "up to 100 years": lambda: Later(40_000 * DAY),
        "the progress has": lambda: Later(1, progress="x" * 20_000),
    }.items():
        with pytest.raises((TypeError, ValueError), match=text):
            wrong()
