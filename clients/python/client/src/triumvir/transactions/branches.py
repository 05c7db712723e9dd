"""The parts of a transaction at its participants."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Any

from ..ids import checked_id, checked_name
from ..values import document
from . import marks
from .context import inside
from .state import State

# Parts that are lists: a second `add` appends to them.
LISTS = ("publish", "sql", "operations")


@dataclass(eq=False, repr=False)
class Branches:
    """What a transaction does at its participants. Each part is a document, as in docs/use/http.md."""

    # The package reads these two. A program that reads them makes the transaction go through the cluster.
    _id: str
    _first_attempt: str
    parts: dict[str, dict[str, Any]]
    results: dict[str, Any]
    """After the commit: what the participants have returned, such as the rows of a query."""
    _state: State

    @property
    def id(self) -> str:
        """The id of the transaction. After a one-phase commit, it has the form `DATABASE/KEY`."""
        return (self._state.one_phase and self._state.one_phase.read_id()) or self._id

    @id.setter
    def id(self, id: str) -> None:
        if self._state.one_phase:
            # A program that knows the id may ask the cluster about it.
            self._state.one_phase.read_id()
        self._id = id

    @property
    def first_attempt(self) -> str:
        """The id of the first transaction that tried the same work."""
        own = self.id
        return own if self._first_attempt == self._id and self._state.phase != "aborted" else self._first_attempt

    @first_attempt.setter
    def first_attempt(self, id: str) -> None:
        self._first_attempt = id

    def __repr__(self) -> str:
        # A debugger or a logger must not change how the transaction commits.
        ids = "" if self._state.one_phase else f"id={self._id!r}, first_attempt={self._first_attempt!r}, "
        return f"{type(self).__qualname__}({ids}parts={self.parts!r}, results={self.results!r})"

    def gid(self, participant: str) -> str:
        """The name under which the application prepares its work in PostgreSQL."""
        self._check_new(participant)
        return f"triumvir/{checked_name(participant)}/{checked_id(self.id)}"

    def add(self, participant: str, **part: Any) -> None:
        """Adds a part that the participant does itself, as soon as the transaction commits.

        For example `add("events", publish=[{"to": "orders.created", "data": 42}])`, or
        `add("payments", request={"account": "ann", "amount": 20})`.
        """
        with self._state.watch(f"add({participant!r})"):
            self._check_own("add")
            document(participant, part)
            self._check_content(participant, part.get("publish"))
            earlier = self.parts.get(participant, {})
            key, added = next(iter(part), ""), part
            if key in LISTS and earlier.keys() == part.keys() == {key}:
                part = {key: [*earlier[key], *part[key]]}
            else:
                self._check_new(participant)
            self.parts[participant] = part
            if "prepared" not in part:
                marks.note(self._state, lambda: self._take_back(participant, added, part, earlier))

    def on_commit(self, function: Callable[[], object]) -> None:
        """Calls `function` once the transaction is committed, and not at all otherwise."""
        self._state.check_open()
        self._check_own("on_commit")
        marks.append(self._state, self._state.after.hooks, function)

    def in_context(self) -> AbstractContextManager[None]:
        """Puts the transaction into the caller's context, for a framework that has begun it in another one.

        In this `with` block, nested calls and stray queries join or are refused, and do not commit by themselves.
        """
        return inside(self)

    def prepared(self) -> list[str]:
        """The participants where the application has prepared work."""
        return [name for name, part in self.parts.items() if "prepared" in part]

    def _take_back(self, name: str, added: dict[str, Any], after: dict[str, Any], before: dict[str, Any]) -> None:
        rest = self.parts.get(name, {})
        if rest is after:
            rest = before
        elif (key := next(iter(added), "")) in LISTS and key in rest:
            # Another thread or task has appended to the list since.
            items = [*rest[key]]
            for item in added[key]:
                marks.remove(items, item)
            rest = {key: items} if items else {}
        if rest:
            self.parts[name] = rest
        else:
            self.parts.pop(name, None)

    def _check_not_local(self, what: str) -> None:
        if database := self._state.databases.local:
            raise TypeError(
                f"a local step works only on its own connection to {database}: move {what} into a step that is a "
                "transaction. For a message or a saga, you can also write a row of the outbox on that connection"
            )

    def _check_new(self, participant: str) -> None:
        state = self._state
        self._check_not_local(f"the work at {participant}")
        if state.step.is_call:
            raise TypeError(f"a saga's call has no parts: move the work at {participant} into a step")
        if participant in self.parts or participant in state.databases.borrowed or participant in state.databases.held:
            raise ValueError(f"{participant} already has its part of this transaction: do all its work in one way")

    def _check_content(self, participant: str, messages: object) -> None:
        """`None` is what a broker's client returns for a message without content, so it is rarely meant as JSON."""
        listed = messages if isinstance(messages, Sequence) else ()
        if any(isinstance(one, Mapping) and one.get("data", 0) is None for one in listed):
            raise TypeError(
                f'{participant}: `data` is None. Write `b"null"` for JSON, `b""` for no content, or `tombstone`'
            )

    def _check_own(self, method: str) -> None:
        if self._state.is_foreign:
            raise TypeError(f"`{method}` is for the service that commits: this one has only joined the transaction")
