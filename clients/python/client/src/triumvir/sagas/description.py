"""What the cluster says about a saga or a schedule."""

from dataclasses import dataclass, field, fields
from typing import Any, Literal

from ..cluster.data import Document

type Overlap = Literal["allow", "skip", "wait"]


@dataclass(frozen=True)
class FailedAttempt:
    """An attempt at a step, or at its compensation, that has failed. The times are the cluster's."""

    step: str = ""
    undo: bool = False
    number: int = 0
    worker: str | None = None
    transaction: str | None = None
    began_millis: int | None = None
    ended_millis: int = 0
    error: str = ""
    traceback: str | None = None


@dataclass(frozen=True)
class QueuedSignal:
    """A signal that no wait has taken yet."""

    name: str
    value: Any = None


@dataclass(frozen=True)
class Child:
    """A child of a saga, and the visit that has started it."""

    name: str
    step: str
    visit: int
    state: Literal["running", "finished", "done", "undone", "terminated"]


@dataclass(frozen=True)
class Schedule:
    """It starts a saga at each time of its cron expression."""

    name: str
    """`KIND/NAME`."""
    cron: str
    zone: str
    input: Any = None
    next_millis: int | None = None
    """Its next time, in milliseconds since the Unix epoch."""
    overlap: Overlap = "allow"
    """What happens to a time while an earlier saga of this schedule is open."""
    catch_up_millis: int | None = None
    """A time is left out if its saga would start later than this."""
    paused: bool = False
    last: str | None = None
    """The saga that it has started last, unless it allows overlap."""
    left_out_millis: int | None = None
    """When it last left out a time."""


@dataclass(frozen=True)
class SagaDescription:
    """Where a saga is. Of one that ended long ago, only `name` and `state` are known."""

    name: str
    state: Literal["starting", "running", "waiting", "undoing", "stuck", "done", "undone", "terminated"]
    step: str | None = None
    undo: bool = False
    """Whether it goes backwards."""
    cause: str | None = None
    """Why it is undone, or will be."""
    stuck: str | None = None
    """Why it needs an operator."""
    failures: int = 0
    error: str | None = None
    """Why the last attempt at the current step has failed."""
    input: Any = None
    results: dict[str, Any] = field(default_factory=dict)
    signals: dict[str, Any] = field(default_factory=dict)
    version: int | None = None
    """That of its plan."""
    worker: str | None = None
    """Who runs the current attempt."""
    failed: list[FailedAttempt] = field(default_factory=list)
    visit: int | None = None
    """That of the current step."""
    progress: Any = None
    """What the current visit has left with a heartbeat or with `Later`."""
    parent: str | None = None
    finished: bool = False
    """Whether it is a child that has done all its steps, and that its parent can still undo."""
    queued: list[QueuedSignal] = field(default_factory=list)
    children: list[Child] = field(default_factory=list)
    took_effect: bool = False
    """Whether it is stuck at a step that has taken effect, although its result is not recorded."""
    cancel: Literal["accepted", "uncertain", "too-late"] | None = None
    """What has become of the last cancel. It is uncertain while a step that cannot be compensated may succeed."""
    started_millis: int | None = None
    ended_millis: int | None = None
    unserved: bool = False
    """Whether its step is due, but no running worker can serve it."""
    other_plan: bool = False
    """Whether it is unserved because the workers that have its step have other paths."""
    throttled: bool = False
    """Whether `at_once` or `per_second` holds its step back."""
    reached: list[str] = field(default_factory=list)
    """The later local steps that an attempt may have done without a report."""


def known(kind: type, answer: Document) -> Document:
    return {one.name: answer[one.name] for one in fields(kind) if one.name in answer}


def described(answer: Document) -> SagaDescription:
    kinds: dict[str, type] = {"failed": FailedAttempt, "queued": QueuedSignal, "children": Child}
    lists = {name: [kind(**known(kind, one)) for one in answer.get(name) or ()] for name, kind in kinds.items()}
    return SagaDescription(**known(SagaDescription, {**answer, **lists}))


def scheduled(answer: Document) -> list[Schedule]:
    return [Schedule(**known(Schedule, one)) for one in answer["schedules"]]
