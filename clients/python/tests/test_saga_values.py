"""The application's own types in sagas, and results that cannot be sent."""

import sqlite3
from contextlib import closing, suppress
from dataclasses import dataclass
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from typing import NewType

import pydantic
from sagas import LONG, fail, nest, written_locally
from stacks import done
from test_sagas import flow, using  # noqa: F401

from triumvir import Later, Outbox, Triumvir, from_json, register_json

# ruff: noqa: F811


class Size(Enum):
    LARGE = "L"


class Price(pydantic.BaseModel):
    amount: Decimal


@dataclass
class Item:
    size: Size
    price: Price
    share: Fraction


class Broken:
    pass


register_json(Fraction, str, Fraction)
register_json(Broken, lambda _: fail(OSError("broken")))
ITEM = Item(Size.LARGE, Price(amount="0.10"), Fraction(1, 3))
PLAIN = {"size": "L", "price": {"amount": "0.10"}, "share": "1/3"}


def test_ordinary_values_arrive_everywhere(triumvir_server):
    order, seen = Triumvir().saga("order"), []
    order.wait("go")
    order.wait("late", within=1, otherwise=ITEM)

    @order.call(timeout=LONG)
    def pack(call):
        if not call.progress:
            raise Later(0, progress=ITEM)
        call.heartbeat(ITEM)
        call.start_child("parcel", 1, ITEM)
        seen.extend(from_json(Item, one) for one in (call.input, call.progress, call.result_of("go")))
        return ITEM

    (saga := order.start(1, ITEM)).signal("go", ITEM)
    triumvir_server.advance(2, order, kinds=[order], timeout=LONG)
    assert (seen, saga.describe().results) == ([ITEM] * 3, dict.fromkeys(["go", "late", "pack"], PLAIN))
    assert Triumvir().saga("parcel").handle(1).describe().input == PLAIN
    assert order.schedule("daily", "0 0 * * *", input=ITEM).input == PLAIN


def test_the_outbox_takes_ordinary_values():
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.execute("create table triumvir_outbox (at text, part text)")
        for value in ITEM, PLAIN:
            Outbox(connection).start("order", 1, value)
            Outbox(connection).signal_or_start("order", 1, "go", value, input=value)
        assert connection.execute("select count(*) from triumvir_outbox group by part").fetchall() == [(2,), (2,)]


@using("psycopg", "asyncpg")
async def test_a_call_whose_result_cannot_be_sent_has_taken_effect(flow):
    def swallow(call):
        with suppress(ValueError):
            call.go_to("missing")

    ends = {
        "no JSON": lambda call: object(),
        "a conversion fails": lambda call: Broken(),
        "too large": lambda call: "x" * 20_000,
        "too large with the input": lambda call: call.input,
        "too deep": lambda call: nest(33),
        "unknown step": lambda call: call.go_to("missing"),
        "swallowed": swallow,
        "a timer at the end": lambda call: call.end() or call.wake_after(1),
        "a child's input": lambda call: call.start_child("child", 1, object()),
    }

    async def charge(call):
        return ends[call.saga_key](call)

    async def refund(call):
        refunded.append(call.saga_key)

    refunded = []
    flow.add("charge", charge, "call", refund, pause=LONG)
    async with flow.working():
        for key in ends:
            found = await flow.until(saga := await flow.start(key, "x" * 9000), lambda found: found.error)
            assert (found.state, found.took_effect) == ("stuck", True), key
            await done(saga.cancel())
            assert await done(saga.wait(LONG)) == "undone"
    assert refunded == [*ends]


@using("psycopg")
async def test_a_compensation_that_chooses_has_not_taken_effect(flow):
    async def charge(call):
        call.go_to("missing")

    async def refund(call):
        call.end()

    flow.add("charge", charge, "call", refund, pause=LONG)
    async with flow.working():
        await flow.until(saga := await flow.start(), lambda found: found.stuck)
        await done(saga.cancel())
        found = await flow.until(saga, lambda found: "a compensation cannot" in (found.stuck or ""))
    assert not found.took_effect


@using("psycopg")
async def test_a_signal_takes_no_room_from_a_local_step(flow):
    flow.saga.wait("go")
    flow.local("a", lambda step, stock: step.result_of("go"))
    (saga := await flow.start()).signal("go", "x" * 9000)
    async with flow.working():
        await flow.reaches(saga, "done")
    assert written_locally(saga) == ["a"]


def test_a_field_with_an_alias_for_one_direction_comes_back(triumvir_server):
    class Discount(pydantic.BaseModel):
        cents: int = pydantic.Field(0, serialization_alias="amountCents")
        code: str = pydantic.Field("", validation_alias="voucherCode")

    discount = Discount(cents=700, voucherCode="spring")
    stored = Triumvir().saga("aliases").start(1, discount).describe().input
    assert from_json(NewType("Granted", Discount), stored) == discount
