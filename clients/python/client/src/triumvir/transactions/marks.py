"""Lets the rollback of a savepoint take back the starts, signals, parts and hooks that were added inside it."""

import weakref
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from .context import Runner, runner
from .state import State

# The marks of the running code, and of the code that has started it. Each lives as long as its savepoint.
_marks: ContextVar[tuple[weakref.ref[Mark], ...]] = ContextVar("triumvir_marks", default=())


@dataclass
class Addition:
    undo: Callable[[], None]
    owner: Runner
    is_taken_back: bool = False


class Mark:
    """Collects what the caller adds to the transaction after a savepoint."""

    def __init__(self, state: State, participant: str) -> None:
        self.state, self.participant, self._owner = state, participant, runner()
        self.is_mixed = False
        """Whether a block at another database has begun since. The rollback keeps its work."""
        self.additions: list[Addition] = []
        _marks.set((*(one for one in _marks.get() if one()), weakref.ref(self)))

    def roll_back(self) -> None:
        while self.additions and self.state.phase == "open":
            if (addition := self.additions.pop()).is_taken_back:
                continue
            if self.is_mixed or addition.owner != self._owner:
                other = "a block at another database" if self.is_mixed else "another thread or task"
                self.state.doom(
                    f"{self.participant}: a savepoint cannot take back what was added inside it, because that may "
                    f"belong to {other}. Add it after the savepoint has ended"
                )
            else:
                addition.is_taken_back = True
                addition.undo()


def of_caller(state: State) -> list[Mark]:
    return [mark for one in _marks.get() if (mark := one()) and mark.state is state]


def of_sessions(state: State) -> list[Any]:
    return [mark for one in state.databases.session_marks.valuerefs() if (mark := one())]


def note(state: State, undo: Callable[[], None], *, is_hook: bool = False) -> None:
    """The first rollback of a savepoint around the caller calls `undo`."""
    addition = Addition(undo, runner())
    for mark in of_caller(state):
        mark.additions.append(addition)
    for of_session in () if is_hook else of_sessions(state):
        of_session.note(addition)


def append[T](state: State, items: list[T], item: T) -> None:
    items.append(item)
    note(state, lambda: remove(items, item), is_hook=items is state.after.hooks)


def remove[T](items: list[T], item: T) -> None:
    """An equal item may have been added outside the savepoint."""
    for index in reversed(range(len(items))):
        if items[index] is item:
            del items[index]
            return
