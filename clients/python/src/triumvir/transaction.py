"""What a transaction has done so far, and whether it can still commit."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal

from .errors import AlreadyDone, NotPrepared
from .ids import checked_id, checked_name
from .receiving import Key, Once, checked_key
from .values import document

if TYPE_CHECKING:
    from .drivers.branch import Branch
    from .replicas import Replicas

Phase = Literal["open", "committing", "committed", "aborted", "unknown"]
Isolation = Literal["read committed", "repeatable read", "serializable"]
ISOLATIONS = ("READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE")
# Parts that are lists: a second `add` appends to them.
LISTS = ("publish", "sql", "operations")

# The transactions around the running code, the innermost first.
_around: ContextVar[tuple[Branches, ...]] = ContextVar("triumvir", default=())


def runner() -> tuple[int, object]:
    """The thread and the task of the caller."""
    loop = asyncio._get_running_loop()
    return threading.get_ident(), loop and asyncio.current_task(loop)


@dataclass(eq=False)
class Fate:
    """What has become of the work of one block. An ORM's objects keep it for longer than the transaction."""

    is_rolled_back: bool = False


@dataclass(eq=False)
class State:
    """What a transaction shares with the nested calls that join it."""

    replicas: Replicas | None = None
    is_foreign: bool = False
    """Whether another service commits it."""
    phase: Phase = "open"
    failure: tuple[str, BaseException | None] | None = None
    """Why it cannot commit any more."""
    running: list[str] = field(default_factory=list)
    """The blocks and nested calls that have not ended."""
    visited: set[str] = field(default_factory=set)
    prepared: list[str] = field(default_factory=list)
    """Where this process has prepared work, or has tried to."""
    brought: set[str] = field(default_factory=set)
    """Where a block has found uncommitted changes on its connection."""
    owed: set[str] = field(default_factory=set)
    """Where an earlier attempt has found such changes. They were rolled back with it."""
    once: tuple[str, Key] | None = None
    """The participant whose block has `once`, and the message."""
    needs_abort: bool = True
    """Whether the cluster must be told if it fails."""
    starts: list[tuple[str, str]] = field(default_factory=list)
    """The names and inputs of the sagas that it starts. They are sent before the commit request."""
    may_be_bound: bool = False
    """Whether a saga may wait for its outcome."""
    step_millis: int = 0
    """If it is an attempt at a step of a saga: how long it may take."""
    is_call: bool = False
    result: str | None = None
    """The JSON for `step` in the commit request."""
    leak: str | None = None
    """Why work may have been committed outside of it."""
    hooks: list[Callable[[], object]] = field(default_factory=list)
    fates: list[Fate] = field(default_factory=list)
    process: int = field(default_factory=os.getpid)
    runner: tuple[int, object] = field(default_factory=runner)

    def doom(self, what: str, error: BaseException | None = None) -> None:
        self.failure = self.failure or (what, error)

    def stop(self) -> None:
        """The work has failed."""
        if self.phase == "open":
            self.phase = "aborted"

    def is_open_at(self, participant: str) -> bool:
        return f"the block at {participant}" in self.running

    def check_open(self) -> None:
        if self.phase != "open":
            raise NotPrepared(
                "the transaction has ended, so this work cannot be part of it: wait for all its tasks and threads "
                "inside the transaction. For work that is separate, use `independent()`"
            )

    def seal(self) -> None:
        """Ends the work. Raises `NotPrepared` unless all of it has succeeded."""
        self.check_open()
        # In this order: another thread first says that it runs, and then looks at the phase.
        self.phase = "aborted"
        if running := ", ".join(self.running):
            raise NotPrepared(f"the transaction ends before {running}: use `with` or `await`, and wait for all tasks")
        if self.failure:
            what, error = self.failure
            if isinstance(error, AlreadyDone) and self.once and error.args == self.once[1]:
                raise AlreadyDone(*error.args) from error
            raise NotPrepared(f"nothing is committed: {what}") from error
        if lost := ", ".join(sorted(self.owed - self.brought)):
            raise NotPrepared(
                f"{lost}: the changes from before the block were rolled back with a failed attempt, and the retry has "
                "not made them again. Move them into the block"
            )
        self.phase = "committing"

    @contextmanager
    def watch(self, what: str) -> Iterator[None]:
        """Something that the transaction cannot commit without."""
        self.running.append(what)
        try:
            self.check_open()
            yield
        except BaseException as error:
            self.doom(f"{what} has failed with {error!r}, and the program went on", error)
            raise
        finally:
            self.running.remove(what)


@dataclass(eq=False)
class Branches:
    """What a transaction does at its participants. Each part is a document, as in docs/use/http.md."""

    id: str
    """The id of the transaction."""
    first_attempt: str
    """The id of the first transaction that tried the same work."""
    parts: dict[str, dict[str, Any]] = field(default_factory=dict)
    results: dict[str, Any] = field(default_factory=dict)
    """After the commit: what the participants have returned, such as the rows of a query."""
    _state: State = field(default_factory=State, repr=False)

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
            earlier = self.parts.get(participant, {})
            key = next(iter(part), "")
            if key in LISTS and earlier.keys() == part.keys() == {key}:
                part = {key: [*earlier[key], *part[key]]}
            else:
                self._check_new(participant)
            self.parts[participant] = part

    def on_commit(self, function: Callable[[], object]) -> None:
        """Calls `function` once the transaction is committed, and not at all otherwise."""
        self._state.check_open()
        self._check_own("on_commit")
        self._state.hooks.append(function)

    def prepared(self) -> list[str]:
        """The participants where the application has prepared work."""
        return [name for name, part in self.parts.items() if "prepared" in part]

    def _check_new(self, participant: str) -> None:
        if self._state.is_call:
            raise TypeError(f"a saga's call has no parts: move the work at {participant} into a step")
        if participant in self.parts or participant in self._state.visited:
            raise ValueError(
                f"{participant} already has its part of this transaction: do all its work in one block, and pass the "
                "connection to the functions that need it"
            )

    def _check_own(self, method: str) -> None:
        if self._state.is_foreign:
            raise TypeError(f"`{method}` is for the service that commits: this one has only joined the transaction")


class Visit:
    """One block `with transaction.at(…)`. The transaction cannot commit unless it ends with prepared work."""

    def __init__(
        self, transaction: Branches, participant: str, isolation: str | None, savepoint: bool, once: Once | None = None
    ) -> None:
        self.transaction, self._savepoint = transaction, savepoint
        self._state, self._what = transaction._state, f"the block at {participant}"
        with self._state.watch(self._what):
            self.participant, self.txn = checked_name(participant), checked_id(transaction.id)
            self.isolation = isolation and isolation.upper().replace("_", " ")
            if self.isolation not in (None, *ISOLATIONS):
                raise ValueError(f"isolation must be one of {', '.join(ISOLATIONS).lower()}: {isolation!r}")
            transaction._check_new(participant)
            self.once = None if once is None else self._checked_once(once)
            earlier = self._state.once
            self.inside_once = earlier[1] if earlier and earlier[0] in self.all_open() else None
            """The message of a block that has not ended, so that this one may be prepared first."""
            self._state.visited.add(self.participant)
            self._state.running.append(self._what)
        self._added = savepoint and self._additions()
        self.fate = Fate()
        self._state.fates.append(self.fate)
        self.is_fake = False
        """Whether the work is committed directly, and not prepared."""
        self.is_closed_after = False
        """Whether the connection's own `with` block closes it."""
        self.is_managed = False
        """Whether that block also ends the transaction."""
        self.branch: Branch | None = None

    def _checked_once(self, once: Once) -> Key:
        key = checked_key(once)
        if self._savepoint:
            raise ValueError("`once` cannot have a savepoint: the rest could commit without it, and so commit twice")
        if self._state.once:
            raise ValueError(f"the block at {self._state.once[0]} has `once` already, and that covers all others")
        self._state.once = self.participant, key
        return key

    def opened(self, block: object, connection: object) -> None:
        self.is_closed_after |= connection is block or isinstance(block, closing)

    def _additions(self) -> tuple[object, ...]:
        state = self._state
        return {**self.transaction.parts}, len(state.prepared), len(state.hooks), len(state.starts)

    def all_open(self) -> list[str]:
        """The participants whose blocks have not ended. An error that leaves this block can come from any of them."""
        return sorted(name for name in {*self._state.visited} if self._state.is_open_at(name))

    def found_changes(self) -> None:
        """The connection has changes from before the block. They commit or roll back with it."""
        self._state.brought.add(self.participant)

    def preparing(self) -> None:
        self._state.check_open()
        self._state.prepared.append(self.participant)

    def prepared(self) -> None:
        self._state.check_open()
        self.transaction.parts[self.participant] = {"prepared": True}

    def __enter__(self) -> None:
        # A service that has joined has no other block in which nested calls could find the transaction.
        self._before = enter(self.transaction) if self._state.is_foreign else None

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._before is not None:
            _around.set(self._before)
        state = self._state
        is_whole = error is None and self.participant in self.transaction.parts
        self.fate.is_rolled_back |= not is_whole
        if self._savepoint and isinstance(error, Exception):
            state.visited.discard(self.participant)
            if self._added != self._additions():
                state.doom(
                    f"{self._what} has failed, and its savepoint cannot take back what was added meanwhile", error
                )
        elif not is_whole:
            how = f" with {error!r}" if error else ""
            state.doom(f"{self._what} has failed{how}, and the program went on. `savepoint=True` allows that", error)
        state.running.remove(self._what)
        if state.is_foreign and error is None and state.failure:
            raise NotPrepared(f"the transaction must not commit: {state.failure[0]}") from state.failure[1]


def enter(transaction: Branches) -> tuple[Branches, ...]:
    before = _around.get()
    _around.set((transaction, *(one for one in before if one._state.phase != "committed")))
    return before


@contextmanager
def inside(transaction: Branches | None) -> Iterator[None]:
    """Nested calls in this block join `transaction`, or none."""
    before = _around.get()
    if transaction:
        enter(transaction)
    else:
        _around.set(())
    try:
        yield
    finally:
        # No token: FastAPI leaves the block of a dependency in another context than it has entered it.
        _around.set(before)


def around(replicas: Replicas) -> Branches | None:
    """The transaction of the same cluster that a nested call must join."""
    for transaction in _around.get():
        state = transaction._state
        if state.process != os.getpid() or not (state.replicas and state.replicas.overlap(replicas)):
            continue
        if state.is_foreign:
            if state.running:
                return transaction
        # A task that is left over from a transaction must not commit its share unless that one has committed.
        elif state.phase == "open" or (state.phase != "committed" and state.runner != runner()):
            return transaction
    return None
