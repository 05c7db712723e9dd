"""What a transaction has done so far, and whether it can still commit."""

import os
import threading
import time
from collections.abc import Callable, Collection, Iterator, Sized
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal, NamedTuple
from weakref import WeakValueDictionary

from ..causes import is_blocked
from ..errors import AlreadyDone, Conflict, NotPrepared
from ..ids import Clock
from ..receiving import Key
from .context import Runner, runner
from .reserve import Reserve

if TYPE_CHECKING:
    from ..cluster.data import Signal
    from ..cluster.exchange import Cluster
    from ..registered.held import Held
    from ..steps import Steps


type Phase = Literal["open", "committing", "committed", "aborted", "unknown"]
type Isolation = Literal["read committed", "repeatable read", "serializable"]
# By the answer to an abort.
PHASES: dict[str, Phase] = {"aborted": "aborted", "committed": "committed", "expired": "unknown"}
# By so many milliseconds, the clock of an id may differ from that of the cluster.
SKEW_MAX = 10_000


@dataclass(eq=False)
class Fate:
    """What has become of the work of one block. An ORM's objects keep it for longer than the transaction."""

    is_rolled_back: bool = False


class Running(NamedTuple):
    """A piece of a transaction's work that has begun."""

    what: str
    """Its name in messages."""
    block_at: str | None = None


NESTED = Running("a nested transaction")


@dataclass
class Databases:
    """Where a transaction works."""

    entered: dict[str, None] = field(default_factory=dict)
    """All of them, in the order of their first blocks."""
    borrowed: set[str] = field(default_factory=set)
    """Where a block has got its connection from Django."""
    held: dict[str, Held] = field(default_factory=dict)
    """The registered databases that it has entered."""
    reserve: Reserve = field(default_factory=Reserve)
    expected: set[str] = field(default_factory=set)
    """The databases that it must enter."""
    prepared: list[str] = field(default_factory=list)
    """Where this process has prepared work, or has tried to."""
    fates: list[Fate] = field(default_factory=list)
    session_marks: WeakValueDictionary[int, Any] = field(default_factory=WeakValueDictionary)
    """Each `SessionMark`. They see the additions of all threads and tasks."""
    local: str | None = None
    """If it is the work of a local step: its only database."""
    leak: str | None = None
    """Why work may have been committed outside of it."""


@dataclass
class Retry:
    """What decides whether the work of a transaction is retried."""

    is_possible: bool = False
    """Whether this process does the work again after a failure that may pass."""
    until: float = 0.0
    """When the patience ends, by the monotonic clock."""
    lacks_connection: bool = False
    """Whether a pool or a pooler had no free connection."""
    waited_at: str | None = None
    """The database at which it was blocked, or else that of its latest block."""
    database_errors: list[BaseException] = field(default_factory=list)
    """The errors that are known to come from the connections of its blocks."""
    refused_locks: list[BaseException] = field(default_factory=list)
    """Those of them that answer a NOWAIT."""
    conflict: BaseException | None = None
    """One of them that only a new transaction can cure."""
    lasting: str | None = None
    """Why the work must not be done again."""

    def note_error(self, participant: str, error: BaseException) -> None:
        """A statement has failed at this database."""
        if is_blocked(error):
            self.waited_at = participant


@dataclass
class Commit:
    """What a transaction sends to the cluster at its end, and what it learns from the answer."""

    may_be_prompt: bool = False
    """Whether work that is prepared at the end may say that the commit request follows at once."""
    is_prompt: bool = False
    """Whether some work has said so."""
    is_late: bool = False
    """Whether the cluster has then given up waiting for the request."""
    voters: str = ""
    """The digits of the databases, if their work was prepared with the statements for carried votes."""
    locks: str = ""
    """The locks of their offers, with commas between them."""
    not_carried: str = ""
    """Why its votes are not carried. Without such a reason, those of `voters` are proved."""
    may_be_recorded: bool = False
    """Whether the request for the record may have arrived."""
    is_certain: bool = False
    """Whether this process has committed one of its branches. Then the whole transaction is committed."""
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
    is_bound: bool = False
    """Whether a saga is known to wait for it."""
    report: str | None = None
    """The JSON of the object `step` in the commit request, without `next`. It has at least one field."""
    next_claim: str | None = None
    """The JSON of a claim for the saga's next step, which goes with the commit request."""
    next: dict[str, Any] | None = None
    """The attempt that the answer has had."""


@dataclass
class OnePhase:
    """What a transaction needs that has begun without the cluster, and may commit without it."""

    clock: Clock
    """The one from which its id was drawn."""
    is_id_read: bool
    """Whether the program knows an id of this work, about which it could ask the cluster."""
    has_wrong_clock: bool = False
    id: str | None = None
    """The id that it has once it commits in one phase."""
    recover: Callable[[], Steps[None]] | None = None
    """Ends such a commit after an interruption."""
    late_error: BaseException | None = None
    """The error of such a commit at the end of Django's block, which is raised at the end of the transaction."""
    _mutex: threading.Lock = field(default_factory=threading.Lock)

    def read_id(self) -> str | None:
        with self._mutex:
            self.is_id_read |= not self.id
            return self.id

    def replace_id(self, id: str) -> bool:
        """Fails if the program has read the old one. Another thread may do that at any time."""
        with self._mutex:
            self.id = None if self.is_id_read else id
            return bool(self.id)


@dataclass
class SagaStep:
    """What the worker knows about a transaction that is an attempt at a step of a saga."""

    millis: int = 0
    """How long the attempt may take. It is 0 in any other transaction."""
    is_call: bool = False
    acts_alone: bool = False
    """Whether it is a call or a local step, which has taken effect before its commit request."""
    failures: int = 0
    """How many attempts at the step have failed before."""
    cancelled: str | None = None
    """Why its saga is to be undone, if a heartbeat has learnt that."""
    before_abort: Callable[[], Steps[None]] | None = None
    """Sends the progress of a heartbeat that was dropped."""
    is_handed_back: bool = False
    """Whether a heartbeat has told the call that its worker is stopping."""
    progress: str | None = None
    """The JSON of the latest progress that the call has given to a heartbeat."""
    has_wrong_result: bool = False
    """Whether the function has returned or chosen what can never commit."""
    took_effect: str | None = None
    """Why the result cannot be recorded, if the step has taken effect nevertheless."""
    end_run: Callable[[], str] | None = None
    """Ends the run of local steps that it is a part of, and returns the results of the earlier ones."""
    is_passed: bool = False
    """Whether its run has gone on to the next step, which reports this one, too."""

    def passed(self) -> str | None:
        """Returns the JSON of the field `passed` for a commit or an abort, if it is a part of a run."""
        return self.end_run() if self.end_run else None

    def note_wrong_result(self, error: Exception, *, is_undo: bool = False) -> None:
        """The result or the choice cannot be sent. Unlike a transaction, a call keeps the effect that it has had."""
        self.has_wrong_result = True
        if self.is_call and not is_undo:
            self.took_effect = f"{type(error).__name__}: {error!s:.200}"


@dataclass
class Callbacks:
    """The functions that are called after the end of a transaction."""

    hooks: list[Callable[[], object]] = field(default_factory=list)
    events: list[Callable[[], object]] = field(default_factory=list)
    """They tell libraries about the commit, before the hooks."""
    endings: list[Callable[[], object]] = field(default_factory=list)
    """They are called before the hooks, whatever the outcome is."""


@dataclass(eq=False)
class State:
    """What a transaction shares with the nested calls that join it."""

    cluster: Cluster
    has_registered: bool = False
    """Whether its client has registered databases."""
    is_foreign: bool = False
    """Whether another service commits it."""
    phase: Phase = "open"
    failure: tuple[str, BaseException | None] | None = None
    """Why it cannot commit any more."""
    running: list[Running] = field(default_factory=list)
    """The blocks and nested calls that have not ended."""
    once: tuple[str, Key] | None = None
    """The participant whose block has `once`, and the message."""
    process: int = field(default_factory=os.getpid)
    runner: Runner = field(default_factory=runner)
    databases: Databases = field(default_factory=Databases)
    retry: Retry = field(default_factory=Retry)
    commit: Commit = field(default_factory=Commit)
    step: SagaStep = field(default_factory=SagaStep)
    after: Callbacks = field(default_factory=Callbacks)
    one_phase: OnePhase | None = None

    def __post_init__(self) -> None:
        self.retry.until = time.monotonic() + self.cluster.patience

    def doom(self, what: str, error: BaseException | None = None) -> None:
        self.failure = self.failure or (what, error)

    def stop(self) -> None:
        """The work has failed."""
        if self.phase == "open":
            self.phase = "aborted"

    def due_hooks(self) -> list[Callable[[], object]]:
        """After the end, the list that has the next function to call."""
        return self.after.endings or ((self.after.events or self.after.hooks) if self.phase == "committed" else [])

    def is_open_at(self, participant: str) -> bool:
        return any(one.block_at == participant for one in [*self.running])

    def connected(self) -> set[str]:
        """The databases at which it has a connection now."""
        held = {name for name, branch in [*self.databases.held.items()] if branch.driver}
        return {*held, *self.databases.reserve.spare, *filter(self.is_open_at, {*self.databases.borrowed})}

    def defers(self, signal: Signal) -> bool:
        """Whether the signal is sent with the commit. Otherwise, a step can handle its refusal."""
        earlier = [*(name for name, _ in self.commit.starts), *(one.saga for one in self.commit.signals)]
        return not self.step.millis or signal.start is not None or signal.saga in earlier or any(self.commit.savepoints)

    def check_open(self) -> None:
        if self.phase != "open":
            raise NotPrepared(
                "the transaction has ended, so this work cannot be part of it: wait for all its tasks and threads "
                "inside the transaction. For work that is separate, use `independent()`"
            )

    def check_clock(self) -> Steps[None]:
        """Comes before the cluster hears an id that was drawn without it."""
        if self.one_phase and abs((yield from self.cluster.clock()).now() - self.one_phase.clock.now()) > SKEW_MAX:
            self.one_phase.has_wrong_clock = True
            raise Conflict("the transaction's id was drawn from a clock that differs from that of the cluster")

    def seal(self, besides: Collection[str] = ()) -> None:
        """Ends the work. Raises `NotPrepared` unless all of it has succeeded, apart from the blocks at `besides`."""
        self.check_open()
        # In this order: another thread first says that it runs, and then looks at the phase.
        self.phase = "aborted"
        if running := ", ".join(one.what for one in [*self.running] if one.block_at not in besides):
            raise NotPrepared(f"the transaction ends before {running}: use `with` or `await`, and wait for all tasks")
        if self.failure:
            what, error = self.failure
            if isinstance(error, AlreadyDone) and self.once and error.args == self.once[1]:
                raise AlreadyDone(*error.args) from error
            raise NotPrepared(f"nothing is committed: {what}") from error
        if missing := ", ".join(sorted(self.databases.expected - self.databases.borrowed - self.databases.held.keys())):
            raise NotPrepared(f"nothing is committed: the transaction names {missing}, but has no block there")
        self.phase = "committing"

    @contextmanager
    def watch(self, what: str | Running) -> Iterator[None]:
        """Something that the transaction cannot commit without."""
        self.running.append(work := Running(what) if isinstance(what, str) else what)
        try:
            self.check_open()
            yield
        except BaseException as error:
            self.doom(f"{work.what} has failed with {error!r}, and the program went on", error)
            raise
        finally:
            self.running.remove(work)
