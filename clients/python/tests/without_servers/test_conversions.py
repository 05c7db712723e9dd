"""The application's types on their way to JSON and back."""

import json
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum, Flag
from typing import Any, NamedTuple, Optional, Union
from uuid import UUID

import pytest
from libraries import need

from triumvir import from_json, register_json
from triumvir.cluster.data import written

Rate = Enum("Rate", {"LOW": Decimal("0.07"), "NONE": 0})
Right = Flag("Right", "READ WRITE")


class Point(NamedTuple):
    x: int


@dataclass
class Line:
    rate: Rate
    parts: "list[Line]" = field(default_factory=list)
    due: Optional[date] = None
    note: str = field(default="", init=False)


def through(kind, value):
    return from_json(kind, json.loads(written("it", value)))


def test_values_get_their_types_back():
    line = Line(Rate.LOW, [Line(Rate.NONE, due=date(2030, 1, 2))])
    line.note = "set later"
    for kind, value in {
        Line: line,
        Right: Right.READ | Right.WRITE,
        dict[Rate, tuple[int, Decimal]]: {Rate.NONE: (1, Decimal("0.10"))},
        dict[UUID, dict[int, Any]]: {UUID(int=1): {2: [None]}},
        tuple[datetime, ...]: (datetime.now(UTC),) * 3,
        list[Union[int, str]]: [1, "1"],
    }.items():
        assert through(kind, value) == value
    assert from_json(Line, {"rate": 0, "of another release": 1}) == Line(Rate.NONE)


def test_a_strict_model_with_an_alias_comes_back():
    pydantic = need("pydantic")

    class Order(pydantic.BaseModel, strict=True):
        due_on: date = pydantic.Field(alias="dueOn")

    assert through(Order, order := Order(dueOn=date(2030, 1, 2))) == order


def test_a_registered_conversion_comes_first():
    register_json(Point, Point._asdict, lambda fields: Point(**fields))
    assert (written("it", [Point(1)]), through(Point, Point(1)).x) == ('[{"x":1}]', 1)


def test_plain_values_are_written_as_the_standard_library_does():
    word = Enum("Word", {"A": "a"}, type=str).A
    value = {None: (1, 2.0), True: 2**70, 1.5: word, word: {}}
    assert written("it", value) == json.dumps(value, separators=(",", ":"))


def test_nothing_is_lost_or_guessed():
    (endless := Line(Rate.LOW)).parts.append(endless)
    for value in Line, endless, {1}, {(1, 2): 3}, {Rate.NONE: 1, 0: 2}:
        with pytest.raises(TypeError, match="no JSON value"):
            written("it", value)
    for kind, value in (Union[date, str], "x"), (tuple[int], [1, 2]), (list[str], "ab"), (Line, None), (bytes, ""):
        with pytest.raises(TypeError, match="cannot make"):
            from_json(kind, value)
