"""What a transaction has done so far, and whether it can still commit."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Iterator, Mapping, Sequence, Sized
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal

from .context import Runner, runner
from .errors import AlreadyDone, NotPrepared
from .ids import checked_id, checked_name
from .receiving import Key
from .registered.reserve import Reserve
from .values import document

if TYPE_CHECKING:
    from .exchange import Cluster
    from .registered.held import Held
    from .sagas.data import Signal
    from .steps import Steps

log = logging.getLogger("triumvir")

Phase = Literal["open", "committing", "committed", "aborted", "unknown"]
Isolation = Literal["read committed", "repeatable read", "serializable"]
# Parts that are lists: a second `add` appends to them.
LISTS = ("publish", "sql", "operations")


@dataclass(eq=False)
class Fate:
    """What has become of the work of one block. An ORM's objects keep it for longer than the transaction."""

    is_rolled_back: bool = False


@dataclass(eq=False)
class State:
    """What a transaction shares with the nested calls that join it."""

    cluster: Cluster
    is_strict: bool = False
    """Whether its client has registered databases."""
    is_foreign: bool = False
    """Whether another service commits it."""
    phase: Phase = "open"
    failure: tuple[str, BaseException | None] | None = None
    """Why it cannot commit any more."""
    running: list[str] = field(default_factory=list)
    """The blocks and nested calls that have not ended."""
    visited: set[str] = field(default_factory=set)
    """Where a block has got its connection from the application."""
    held: dict[str, Held] = field(default_factory=dict)
    """The registered databases that it has entered."""
    reserve: Reserve = field(default_factory=Reserve)
    is_retried: bool = False
    """Whether this process does the work again after a failure that may pass."""
    expected: set[str] = field(default_factory=set)
    """The databases that it must enter."""
    may_be_prompt: bool = False
    """Whether work that is prepared at the end may say that the commit request follows at once."""
    is_prompt: bool = False
    """Whether some work has said so."""
    is_late: bool = False
    """Whether the cluster has then given up waiting for the request."""
    database_errors: list[BaseException] = field(default_factory=list)
    """The errors that are known to come from the connections of its blocks."""
    refused_locks: list[BaseException] = field(default_factory=list)
    """Those of them that answer a NOWAIT."""
    conflict: BaseException | None = None
    """One of them that only a new transaction can cure."""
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
    signals: list[Signal] = field(default_factory=list)
    """The signals that arrive with its commit. They are sent after the starts."""
    sent_signals: int = 0
    """How many more a step has sent at their calls."""
    savepoints: list[Sized] = field(default_factory=list)
    """For each outermost block of Django, its open savepoints. Their rollback drops starts and signals."""
    may_be_bound: bool = False
    """Whether a saga may wait for its outcome."""
    step_millis: int = 0
    """If it is an attempt at a step of a saga: how long it may take."""
    is_call: bool = False
    local: str | None = None
    """If it is the work of a local step: its only database."""
    has_lease: bool = False
    """Whether the cluster has granted the attempt a lease, and so knows `next`, `fatal` and `traceback`."""
    has_visit: bool = False
    """Whether the attempt has a visit, so that the cluster knows choices, `later` and heartbeats."""
    cancelled: str | None = None
    """Why its saga is to be undone, if a heartbeat has learnt that."""
    before_abort: Callable[[], Steps[None]] | None = None
    """Sends the progress of a heartbeat that was dropped."""
    is_handed_back: bool = False
    """Whether a heartbeat has told the call that its worker is stopping."""
    progress: str | None = None
    """The JSON of the latest progress that the call has given to a heartbeat."""
    failures: int = 0
    """How many attempts at the step have failed before."""
    has_wrong_result: bool = False
    """Whether the function has returned or chosen what can never commit."""
    malformed: str | None = None
    """Why the cluster has refused the commit request as malformed."""
    acts_alone: bool = False
    """Whether it is a call or a local step, which has taken effect before its commit request."""
    next_claim: str | None = None
    """The JSON of a claim for the saga's next step, which goes with the commit request."""
    next: dict[str, Any] | None = None
    """The attempt that the answer has had."""
    report: str | None = None
    """The JSON of the object `step` in the commit request, without `next`. It has at least one field."""
    leak: str | None = None
    """Why work may have been committed outside of it."""
    lasting: str | None = None
    """Why the work must not be done again."""
    hooks: list[Callable[[], object]] = field(default_factory=list)
    events: list[Callable[[], object]] = field(default_factory=list)
    """They tell libraries about the commit, before the hooks."""
    endings: list[Callable[[], object]] = field(default_factory=list)
    """They are called before the hooks, whatever the outcome is."""
    fates: list[Fate] = field(default_factory=list)
    process: int = field(default_factory=os.getpid)
    runner: Runner = field(default_factory=runner)

    def doom(self, what: str, error: BaseException | None = None) -> None:
        self.failure = self.failure or (what, error)

    def stop(self) -> None:
        """The work has failed."""
        if self.phase == "open":
            self.phase = "aborted"

    def due_hooks(self) -> list[Callable[[], object]]:
        """After the end, the list that has the next function to call."""
        return self.endings or ((self.events or self.hooks) if self.phase == "committed" else [])

    def is_open_at(self, participant: str) -> bool:
        return f"the block at {participant}" in self.running

    def defers(self, signal: Signal) -> bool:
        """Whether the signal is sent with the commit. Otherwise, a step can handle its refusal."""
        earlier = [*(name for name, _ in self.starts), *(one.saga for one in self.signals)]
        return not self.step_millis or signal.start is not None or signal.saga in earlier or any(self.savepoints)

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
        if missing := ", ".join(sorted(self.expected - self.visited - self.held.keys())):
            raise NotPrepared(f"nothing is committed: the transaction names {missing}, but has no block there")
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
    parts: dict[str, dict[str, Any]]
    results: dict[str, Any]
    """After the commit: what the participants have returned, such as the rows of a query."""
    _state: State = field(repr=False)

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

    def _check_not_local(self, what: str) -> None:
        if database := self._state.local:
            raise TypeError(
                f"a local step works only on its own connection to {database}: move {what} into a step that is a "
                "transaction. For a message or a saga, you can also write a row of the outbox on that connection"
            )

    def _check_new(self, participant: str) -> None:
        state = self._state
        self._check_not_local(f"the work at {participant}")
        if state.is_call:
            raise TypeError(f"a saga's call has no parts: move the work at {participant} into a step")
        if participant in self.parts or participant in state.visited or participant in state.held:
            raise ValueError(
                f"{participant} already has its part of this transaction: do all its work in one block, or register "
                "the database with the client, and pass no connection to any of its blocks"
            )

    def _check_content(self, participant: str, messages: object) -> None:
        """`None` is what a broker's client returns for a message without content, so it is rarely meant as JSON."""
        listed = messages if isinstance(messages, Sequence) else ()
        if any(isinstance(one, Mapping) and one.get("data", 0) is None for one in listed):
            why = f'{participant}: `data` is None. Write `b"null"` for JSON, `b""` for no content, or `tombstone`'
            if self._state.is_strict:
                raise TypeError(why)
            log.warning("publishing null to %s", why)

    def _check_own(self, method: str) -> None:
        if self._state.is_foreign:
            raise TypeError(f"`{method}` is for the service that commits: this one has only joined the transaction")
