"""The savepoints on one connection, which blocks in several threads or tasks may share."""

import itertools
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from ..transactions.context import Runner, runner
from ..transactions.marks import Mark
from ..transactions.terms import Terms

# The savepoints and blocks that the running code, or the code that has started it, has opened.
_opened: ContextVar[tuple[Span, ...]] = ContextVar("triumvir_opened", default=())


@dataclass(eq=False)
class Span:
    """Something that one thread or task opens, and later ends."""

    owner: Runner = field(default_factory=runner, init=False)
    is_open: bool = field(default=True, init=False)

    def __post_init__(self) -> None:
        _opened.set((*(span for span in _opened.get() if span.is_open), self))

    def covers_caller(self) -> bool:
        return self in _opened.get() or self.owner == runner()


@dataclass(eq=False)
class Point(Span):
    name: str
    begun_in: object = None
    """The block whose BEGIN it stands for."""
    is_shared: bool = False
    """Whether a statement from outside has come after it."""
    transaction_in: object = None
    """The block, if the application means it as a transaction, and not as a savepoint."""
    former: dict[str, str | None] = field(default_factory=dict)
    """The values that the settings had before it, if they were changed since."""
    mark: Any = None
    """The `Mark` or `SessionMark` that learns of a rollback to it."""


class Savepoints:
    def __init__(self, terms: Terms) -> None:
        self._terms = terms
        self.open: list[Point] = []
        self._numbers = itertools.count(1)

    def add(self, name: str | None = None, begun_in: object = None) -> Point:
        self.note_statement()
        self.open.append(point := Point(name or f"triumvir_{next(self._numbers)}", begun_in, transaction_in=begun_in))
        point.mark = Mark(self._terms.state, self._terms.participant)
        return point

    def note_statement(self) -> None:
        for point in self.open:
            point.is_shared |= not point.covers_caller()

    def named(self, name: str) -> Point | None:
        return next((point for point in reversed(self.open) if point.name == name), None)

    def begun_in(self, block: object) -> Point | None:
        """The innermost BEGIN of the caller in this block."""
        return next((one for one in reversed(self.open) if one.begun_in is block and one.covers_caller()), None)

    def is_transaction(self, point: Point) -> bool:
        """One inside another of the same block would be a savepoint also without the package."""
        around = (one for one in self.open[: self.open.index(point)] if one.covers_caller())
        return point.transaction_in is not None and all(
            one.transaction_in is not point.transaction_in for one in around
        )

    def drop_after(self, point: Point) -> list[Point]:
        """The server drops the later ones, when it releases a savepoint or rolls back to it."""
        later = self.open[self.open.index(point) + 1 :]
        for one in later:
            self.remove(one)
        return later

    def remove(self, point: Point) -> None:
        self.open.remove(point)
        point.is_open, point.mark = False, None
