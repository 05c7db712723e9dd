"""Annotations that Python evaluates only on demand, so that they may name what is undefined at run time."""

import inspect
from dataclasses import dataclass
from decimal import Decimal
from typing import TYPE_CHECKING

from triumvir import Triumvir, from_json

if TYPE_CHECKING:
    from triumvir import Step, Transaction


def test_a_method_gets_its_instance_before_the_transaction(triumvir_fake):
    class Shop:
        @Triumvir().transaction
        def place(self, transaction: Transaction, count: int):
            return self, count

    shop = Shop()
    assert shop.place(2) == (shop, 2)
    assert list(inspect.signature(shop.place).parameters) == ["count"]


def test_a_step_is_declared():
    order = Triumvir().saga("order")

    @order.step
    def reserve(step: Step):
        pass

    assert list(order._plan.steps) == ["reserve"]


def test_the_signatures_of_the_package_can_be_evaluated():
    assert inspect.signature(Triumvir.saga).return_annotation.__name__ == "Saga"


def test_a_value_gets_the_type_of_an_alias():
    type Price = Decimal | None

    @dataclass
    class Line:
        price: Price
        earlier: list[Price]

    assert from_json(Line, {"price": "0.10", "earlier": ["1", None]}) == Line(Decimal("0.10"), [Decimal(1), None])
