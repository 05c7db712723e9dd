"""Holds back `after_commit` of SQLAlchemy's sessions until the transaction has committed.

A cache that is invalidated earlier is filled with the old row again. Listeners find what they would have found at the
session's own commit: their notes in the session, and the values of its objects.
"""

import functools
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from sqlalchemy.orm import Session

from ..transactions.objects import reload, values_of
from ..transactions.state import State
from .sessions import rolled_back

COMMIT, ROLLBACK = "after_commit", "after_rollback"
# The others must not overtake a commit, because their listeners drop its notes.
EVENTS = (COMMIT, ROLLBACK, "after_soft_rollback", "after_transaction_end")
OF_LIBRARY = {*dir(Session())}

type Notes = tuple[dict[Any, Any], dict[str, Any]]


def hold_back(session: Session, state: State, call: Callable[[Callable[[], None]], Any]) -> None:
    """`call` runs code that uses the library. A service that has only joined never learns the outcome."""
    listeners = session.dispatch.after_commit
    if listeners and not isinstance(listeners, Diverted) and not state.is_foreign:
        events = Events(session, state)
        state.after.endings.append(lambda: call(events.end))
        state.after.events.append(lambda: call(lambda: events.fire(COMMIT)))


@dataclass
class Diverted:
    """In place of the listeners for one event of one session."""

    usual: Any
    receive: Callable[..., None]

    def __call__(self, *arguments: object) -> None:
        self.receive(*arguments)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.usual, name)


class Events:
    def __init__(self, session: Session, state: State) -> None:
        self._session, self._state = session, state
        self._held: list[tuple[str, tuple[object, ...], Notes]] = []
        self._values: dict[int, tuple[object, dict[str, Any]]] = {}
        self._usual = {name: getattr(session.dispatch, name).for_modify(session.dispatch) for name in EVENTS}
        for name, usual in self._usual.items():
            setattr(session.dispatch, name, Diverted(usual, functools.partial(self._receive, name)))

    def end(self) -> None:
        for name, usual in self._usual.items():
            setattr(self._session.dispatch, name, usual)
        if self._state.phase == "aborted":
            self.fire(ROLLBACK)

    def fire(self, outcome: str) -> None:
        """Fires the events in their order, with `outcome` for each commit."""
        session, before = self._session, self._notes()
        # The commit has expired them, and a closed session cannot load them again.
        for instance, values in self._values.values() if outcome == COMMIT else ():
            reload(instance, values)
        for name, arguments, notes in self._held:
            for place, old, new in zip((session.info, vars(session)), before, notes):
                apply_changes(place, old, new)
            before = notes
            self._usual[outcome if name == COMMIT else name](*arguments)

    def _receive(self, name: str, *arguments: object) -> None:
        if name == COMMIT:
            for instance in self._session:
                self._values.setdefault(id(instance), (instance, {}))[1].update(values_of(instance))
        if name == ROLLBACK and self._held:
            rolled_back(self._session)
        if name == COMMIT or self._held:
            self._held.append((name, arguments, self._notes()))
        else:
            self._usual[name](*arguments)

    def _notes(self) -> Notes:
        return {**self._session.info}, {key: one for key, one in vars(self._session).items() if key not in OF_LIBRARY}


def apply_changes(place: dict[Any, Any], old: dict[Any, Any], new: dict[Any, Any]) -> None:
    """What a listener has taken from `place` meanwhile does not come back."""
    for key in old.keys() - new.keys():
        place.pop(key, None)
    place.update({key: one for key, one in new.items() if key not in old or old[key] is not one})
