"""No database sees a deadlock that spans two of them. So the cluster lets work that was blocked run in turns.

Turns are only advice. Threads share the notes without a lock, because a lost one costs at most another collision.
"""

import functools
import inspect
import time
import uuid
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from .. import background
from ..causes import causes, has_any, is_blocked
from ..cluster.data import Document
from ..cluster.exchange import Cluster
from ..steps import Steps, Wait, run
from .state import State

WORKS_MAX = 256
REPORTS_MAX = 100
REPORT_SECONDS = 60.0
# How often a caller that waits for its turn looks whether it is to stop.
LOOK_EVERY = 0.2


@dataclass
class Notes:
    """What a client remembers about one work. The times are those of the monotonic clock."""

    kept_until: float
    jammed_until: float = 0.0
    """Until then, every attempt takes a turn."""
    reports: deque[tuple[float, Document]] = field(default_factory=lambda: deque(maxlen=REPORTS_MAX))
    """Those that blocked steps have left, each with the time at which it expires."""

    def take_report(self) -> Document | None:
        with suppress(IndexError):
            while True:
                until, report = self.reports.popleft()
                if time.monotonic() < until:
                    return report
        return None


class Turns:
    """Those of one call, or of one attempt at a step. `work` is a function, or a saga's kind and step."""

    def __init__(self, cluster: Cluster, work: object, *, may_wait: bool) -> None:
        self._cluster, self._work, self._may_wait = cluster, work, may_wait
        self._was_blocked = self._is_granted = False
        self._report: Document | None = None
        self.id: str | None = None
        """That of the turn which was asked for, until its end."""

    def take(self, until: float, is_stopped: Callable[[], bool] = lambda: False) -> Steps[None]:
        """Waits for a turn, if the next attempt needs one."""
        cluster, self._is_granted = self._cluster, False
        if not (self._may_wait and len(cluster.known) > 1) or is_stopped():
            return
        notes = self._notes()
        report, self._report = self._report or (notes.take_report() if notes else None), None
        if not (report or self._was_blocked or (notes and time.monotonic() < notes.jammed_until)):
            return
        self.id = str(uuid.uuid4())
        while True:
            request = cluster.turn(self.id, sorted(cluster.known), until - time.monotonic(), report)
            asked = background.submit(functools.partial(run, request))
            while not asked.done():
                yield Wait([asked], LOOK_EVERY)
                if is_stopped():
                    return
            answer, report = asked.result(), None
            self._is_granted = bool(answer.get("granted"))
            if (millis := answer.get("jammed_millis")) is not None:
                self._keep(millis / 1000).jammed_until = time.monotonic() + millis / 1000
            if not answer.get("queued") or time.monotonic() >= until:
                return

    def check_step(self, until: float) -> None:
        """Fails the attempt at a step that has missed its turn in a jam, because its work would keep the jam alive."""
        notes = self._notes() if self.id and not self._is_granted else None
        if notes and until <= time.monotonic() < notes.jammed_until:
            self._leave({"entered": [], "in_turn": False})
            raise TimeoutError("the step's databases are jammed, and its turn has not come in time")

    def failed(self, error: BaseException, state: State) -> None:
        """Makes a report if the attempt was blocked. That of a step goes to the next attempt of any saga."""
        has_waited = is_blocked(error) and not has_any([*causes(error)], state.retry.refused_locks)
        if not (self._may_wait and (has_waited or state.retry.lacks_connection)):
            return
        if state.one_phase and len(state.databases.entered) < 2:
            # A turn would need the cluster, and cannot help work in one database.
            return
        last = [state.retry.waited_at] if state.retry.waited_at else []
        entered = [name for name in [*state.databases.entered] if name not in last] + last
        self._was_blocked, self._report = True, {"entered": entered, "in_turn": self._is_granted}
        if state.step.millis:
            self._leave(self._report)

    def _leave(self, report: Document) -> None:
        self._keep(REPORT_SECONDS).reports.append((time.monotonic() + REPORT_SECONDS, report))

    def end(self) -> None:
        """Ends the turn, if there is one. The caller does not wait for the answer."""
        id, self.id = self.id, None
        if id:
            background.submit(functools.partial(run, self._cluster.turn(id)))

    def _notes(self) -> Notes | None:
        works = self._cluster.works
        for key, notes in works.copy().items():
            if notes.kept_until <= time.monotonic():
                works.pop(key, None)
        return works.get(key_of(self._work)) if works else None

    def _keep(self, seconds: float) -> Notes:
        works, until = self._cluster.works, time.monotonic() + seconds
        notes = works.setdefault(key_of(self._work), Notes(until))
        notes.kept_until = max(notes.kept_until, until)
        for oldest in [*works][:-WORKS_MAX]:
            works.pop(oldest, None)
        return notes


def key_of(work: Any) -> object:
    """All closures with the same code are one work. The wrapper of a decorator stands for what it wraps."""
    work = inspect.unwrap(work)
    if isinstance(work, functools.partial):
        return key_of(work.func)
    return work if type(work) is tuple else getattr(work, "__code__", type(work))
