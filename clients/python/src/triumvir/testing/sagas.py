"""The fake's sagas: it answers the methods of `Requests`, and ties sagas to their transactions."""

from __future__ import annotations

import json
import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from ..errors import Conflict
from ..ids import new_id
from ..sagas.base import END_WAIT
from ..sagas.requests import Document
from ..steps import Pause, Steps
from ..transaction import Branches
from .course import NO_ROOM, TOO_LARGE, UNKNOWN, Course, refuse
from .plans import Plans

POLL = 0.005
NO_WORKER = "no worker runs: call `fake.work(saga)` first, or wait inside `with saga.working()`"


class Sagas:
    def __init__(self) -> None:
        self._all: dict[str, Course] = {}
        self._plans: defaultdict[str, Plans] = defaultdict(Plans)
        # By name, with the transaction that must commit first.
        self._starting: dict[str, tuple[str, Course]] = {}
        # The attempts that can no longer be taken back.
        self._committing: set[str] = set()
        self._lock = threading.Lock()
        self._advanced = 0.0
        # When a worker first waited in the background. Until then, the time stands still.
        self._running_since: float | None = None

    def advance(self, seconds: float) -> None:
        if seconds < 0:
            raise ValueError("the time cannot go back")
        self._advanced += round(seconds * 1000)

    def stand_in(self, kind: str, step: str, is_refused: bool, text: str) -> None:
        with self._now() as now:
            self._plans[kind].stubs[step] = is_refused, text
            for course in self._of(kind):
                course.follow(now)

    def start(self, name: str, input: str, txn: str | None) -> Steps[Document]:
        yield from ()
        with self._now() as now:
            starter, course = self._starting.get(name) or (None, self._all.get(name))
            if starter not in (None, txn):
                raise Conflict(f"{name}: another transaction starts it")
            if course and canonical(course.input) != canonical(input):
                refuse(name, "it was started with another input")
            if not course:
                starter, course = txn, Course(name, input, self._plans[name.partition("/")[0]], now)
                if txn:
                    self._starting[name] = txn, course
                else:
                    self._all[name] = course
            return {**course.describe(), "transaction": starter}

    def signal(self, name: str, wait: str, value: str) -> Steps[Document]:
        with self._now() as now:
            self._find(name).signal(wait, value, now)
        return self.describe(name, 0, 0)

    def cancel(self, name: str) -> Steps[Document]:
        with self._now() as now:
            self._find(name).cancel(now)
        return self.describe(name, 0, 0)

    def describe(self, name: str, wait: float, patience: float) -> Steps[Document]:
        until = time.monotonic() + wait
        while True:
            with self._now():
                saga = self._find(name).describe()
            if saga["state"] in ("done", "undone"):
                return saga
            if time.monotonic() >= until:
                if wait >= END_WAIT and self._running_since is None:
                    raise TimeoutError(f"{name} is still {saga['state']}, and {NO_WORKER}")
                return saga
            yield Pause(POLL)

    def claim(self, kind: str, plan: str, wait: float) -> Steps[Document]:
        offer, txn = json.loads(plan), new_id(int(time.time() * 1000))
        with self._now() as now:
            if wait and self._running_since is None:
                self._running_since = time.monotonic()
            self._plans[kind].offer(offer)
            for course in self._of(kind):
                course.follow(now)
            for course in self._of(kind):
                if attempt := course.claim(offer, txn, now):
                    return attempt
        if wait:
            yield Pause(POLL)
        return {}

    def renew(self, kind: str, attempts: list[str]) -> Steps[Document]:
        yield from ()
        with self._now():
            return {"lost": [txn for txn in attempts if not self._attempted(txn)]}

    def admit(self, transaction: Branches) -> None:
        """Refuses an attempt that must not commit."""
        if not transaction._state.step_millis:
            return
        with self._now() as now:
            if not (course := self._attempted(transaction.id)):
                refuse(transaction.id, "the attempt was taken back")
            if not course.has_room_for(transaction._state.result or "null"):
                course.release({"fatal": NO_ROOM}, now)
                refuse(course.name, NO_ROOM, TOO_LARGE)
            self._committing.add(transaction.id)

    def committed(self, transaction: Branches) -> None:
        with self._now() as now:
            self._all.update(self._take_starts(transaction.id))
            if course := self._attempted(transaction.id):
                course.commit(transaction._state.result or "null", now)

    def aborted(self, txn: str, how: Mapping[str, str] | None, traceback: str | None) -> None:
        with self._now() as now:
            self._take_starts(txn)
            if course := self._attempted(txn):
                course.release(how or {"error": "the transaction was aborted"}, now, traceback)

    @contextmanager
    def _now(self) -> Iterator[float]:
        with self._lock:
            since = self._running_since
            now = self._advanced + (0 if since is None else (time.monotonic() - since) * 1000)
            for course in self._all.values():
                if course.txn not in self._committing:
                    course.pass_time(now)
            yield now

    def _of(self, kind: str) -> list[Course]:
        """Those that have not ended."""
        return [one for name, one in self._all.items() if name.startswith(f"{kind}/") and not one.has_ended]

    def _find(self, name: str) -> Course:
        return self._all.get(name) or refuse(name, "unknown saga", UNKNOWN)

    def _attempted(self, txn: str) -> Course | None:
        return next((course for course in self._all.values() if course.txn == txn), None)

    def _take_starts(self, txn: str) -> dict[str, Course]:
        names = [name for name, (starter, _) in self._starting.items() if starter == txn]
        return {name: self._starting.pop(name)[1] for name in names}


def canonical(value: str) -> str:
    return json.dumps(json.loads(value), sort_keys=True)
