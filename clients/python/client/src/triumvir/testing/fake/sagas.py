"""The fake's sagas: it answers the methods of `Requests`, moves the time, and ties sagas to their transactions."""

from __future__ import annotations

import json
import math
import threading
import time
import uuid
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from ...cluster.data import ENCODER, Document, Signal
from ...errors import Conflict, Refused
from ...ids import new_id
from ...sagas.base import END_WAIT
from ...steps import Pause, Steps
from ...transactions.branches import Branches
from .course import Course
from .plans import Plans
from .refusals import NO_ROOM, TOO_LARGE, UNKNOWN, refuse, refuse_feature
from .schedules import Schedules

POLL = 0.005
NO_WORKER = "no worker runs: call `fake.work(saga)` first, or wait inside `with saga.working()`"


class Sagas:
    def __init__(self) -> None:
        self.moves = 0
        """It grows whenever a saga moves, or an attempt is handed out."""
        self._all: dict[str, Course] = {}
        self._open: list[Course] = []
        self._plans: defaultdict[str, Plans] = defaultdict(Plans)
        self._schedules = Schedules()
        # By name, with the transaction that must commit first.
        self._starting: dict[str, tuple[str, Course]] = {}
        self._signals: dict[str, list[tuple[Course, Signal]]] = {}
        # The attempts that can no longer be taken back, with their children.
        self._committing: dict[str, list[Course]] = {}
        self._lock = threading.Lock()
        # The time without that which has passed since `_running_since`, and the time up to which the sagas have moved.
        self._base = self._settled = float(round(time.time() * 1000))
        # When a worker first waited in the background. Until then, the time stands still.
        self._running_since: float | None = None

    def present(self) -> float:
        """The fake's time, in Unix milliseconds."""
        with self._now() as now:
            return now

    def advance(self, millis: float, *, until_timer: bool = False) -> float:
        """Returns how much of the time is left."""
        with self._now() as now:
            passed = min(millis, max(0, self._timer(now) - now)) if until_timer else millis
            self._base += passed
        return millis - passed

    def stand_in(self, kind: str, step: str, is_refused: bool, text: str) -> None:
        with self._now():
            self._plans[kind].stubs[step] = is_refused, text

    def fire(self, schedule: str) -> str:
        """Returns the name of the saga."""
        with self._now() as now:
            name, input = self._schedules.saga_at(schedule, now)
            if name not in self._all:
                self._add(self._new(name, input, now))
            return name

    def start(self, name: str, input: str, txn: str | None) -> Steps[Document]:
        yield from ()
        with self._now() as now:
            if not (course := self._known(name, txn)):
                self._start(course := self._new(name, input, now), txn)
            if canonical(course.input) != canonical(input):
                refuse(name, "it was started with another input")
            return {**course.describe(), "transaction": txn if name in self._starting else None}

    def signal(self, signal: Signal, txn: str | None) -> Steps[Document]:
        yield from ()
        name = signal.saga
        with self._now() as now:
            starter, course = self._starting.get(name, (None, None))
            new = None
            if signal.start is not None:
                known = self._known(name, txn)
                new = known.successor(signal, now) if known else self._new(name, signal.start, now)
            if not course or starter != txn:
                course = new or self._find(name)
            course.check_signal(signal)
            if new:
                self._start(new, txn)
                # The signal for which a saga was started never starts another.
                signal = signal._replace(start=None)
            if txn:
                self._signals.setdefault(txn, []).append((course, signal))
            else:
                course.receive(signal)
            self._settle(now)
            return course.describe()

    def cancel(self, name: str) -> Steps[Document]:
        with self._now():
            self._find(name).cancel()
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
                course.follow()
            self._settle(now)
            for course in self._of(kind):
                if attempt := course.claim(offer, txn, now):
                    self.moves += 1
                    return attempt
        if wait:
            yield Pause(POLL)
        return {}

    def renew(self, kind: str, attempts: list[str]) -> Steps[Document]:
        yield from ()
        with self._now():
            return {"lost": [txn for txn in attempts if not self._attempted(txn)]}

    def heartbeat(self, kind: str, attempt: str, progress: str | None, *_: object) -> Steps[Document]:
        yield from ()
        with self._now() as now:
            return course.beat(progress, now) if (course := self._attempted(attempt)) else {"lost": True}

    def schedule(self, name: str, cron: str, zone: str, input: str, policy: Document) -> Steps[Document]:
        if policy:
            refuse_feature("`overlap` and `catch_up`")
        with self._lock:
            self._schedules.put(name, cron, zone, input)
        return self.schedules(name.partition("/")[0])

    def unschedule(self, name: str) -> Steps[Document]:
        with self._lock:
            self._schedules.remove(name)
        return self.schedules(name.partition("/")[0])

    def schedules(self, kind: str) -> Steps[Document]:
        yield from ()
        with self._lock:
            return self._schedules.of(kind)

    def admit(self, transaction: Branches) -> None:
        """Refuses a transaction or an attempt that must not commit."""
        with self._now():
            for receiver, signal in self._signals.get(transaction.id, ()):
                try:
                    receiver.check_signal(signal, is_accepted=True)
                except Refused:
                    raise Conflict(f"{receiver.name}: it no longer takes the signal {signal.name}") from None
        if not transaction._state.step.millis:
            return
        report = report_of(transaction)
        with self._now() as now:
            if not (course := self._attempted(transaction.id)):
                refuse(transaction.id, "the attempt was taken back")
            if not course.has_room_for(ENCODER.encode(report["result"]), is_result=True):
                course.release({"fatal": NO_ROOM}, now)
                refuse(course.name, NO_ROOM, TOO_LARGE)
            inputs = {one["name"]: ENCODER.encode(one["input"]) for one in report.get("children", ())}
            taken = [name for name in inputs if name in self._all or name in self._starting]
            if why := f"its child {taken[0]} exists already" if taken else course.objection(report):
                course.release({"fatal": why}, now)
                refuse(course.name, why)
            children = [self._new(name, input, now, course) for name, input in inputs.items()]
            self._starting.update({child.name: (transaction.id, child) for child in children})
            self._committing[transaction.id] = children

    def committed(self, transaction: Branches) -> None:
        with self._now() as now:
            for started in self._take_starts(transaction.id):
                self._add(started)
            for receiver, signal in self._signals.pop(transaction.id, ()):
                self._arrive(receiver, signal, now)
            children = self._committing.pop(transaction.id, [])
            if course := self._attempted(transaction.id):
                course.commit(report_of(transaction), children, now)

    def aborted(self, txn: str, how: Mapping[str, Any] | None, traceback: str | None) -> None:
        with self._now() as now:
            self._take_starts(txn)
            self._signals.pop(txn, None)
            self._committing.pop(txn, None)
            if course := self._attempted(txn):
                course.release(how or {"error": "the transaction was aborted"}, now, traceback)

    @contextmanager
    def _now(self) -> Iterator[float]:
        """Before the block, each timer fires at its own time. After it, the sagas do all that needs no worker."""
        with self._lock:
            since = self._running_since
            now = self._base + (0 if since is None else math.floor((time.monotonic() - since) * 1000))
            while (due := self._timer(self._settled)) <= now:
                for course in self._open:
                    if course.txn and course.txn not in self._committing and course.timer(due) <= due:
                        course.release({"error": "the worker did not answer in time"}, due)
                self._settle(due)
            try:
                yield now
            finally:
                self._settle(now)

    def _timer(self, now: float) -> float:
        return min((one.timer(now) for one in self._open if one.txn not in self._committing), default=math.inf)

    def _settle(self, now: float) -> None:
        self._settled = now
        while sum(course.settle(now) for course in self._open):
            self.moves += 1
            ended = [course for course in self._open if course.ended is not None]
            self._open = [course for course in self._open if course.ended is None]
            for course in ended:
                if (kind := course.plans.history()) and not course.is_history:
                    key = f"{course.name.partition('/')[0]}-{uuid.uuid4().hex}"
                    self._add(history := self._new(f"{kind}/{key}", course.history(now), now))
                    history.is_history = True
                if successor := course.carry_over(now):
                    self._add(successor)

    def _arrive(self, receiver: Course, signal: Signal, now: float) -> None:
        """The receiver may have ended while the databases committed."""
        if signal.start is not None:
            receiver = self._all[receiver.name]
            if successor := receiver.successor(signal, now):
                self._add(successor)
                receiver, signal = successor, signal._replace(start=None)
        receiver.receive(signal)

    def _new(self, name: str, input: str, now: float, parent: Course | None = None) -> Course:
        return Course(name, input, self._plans[name.partition("/")[0]], now, parent)

    def _add(self, course: Course) -> None:
        self._all[course.name] = course
        self._open.append(course)

    def _known(self, name: str, txn: str | None) -> Course | None:
        """The saga that a start finds."""
        starter, course = self._starting.get(name) or (None, self._all.get(name))
        if starter not in (None, txn):
            raise Conflict(f"{name}: another transaction starts it")
        return course

    def _start(self, course: Course, txn: str | None) -> None:
        if txn:
            self._starting[course.name] = txn, course
        else:
            self._add(course)

    def _of(self, kind: str) -> list[Course]:
        """Those that have not ended."""
        return [course for course in self._open if course.name.startswith(f"{kind}/")]

    def _find(self, name: str) -> Course:
        return self._all.get(name) or refuse(name, "unknown saga", UNKNOWN)

    def _attempted(self, txn: str) -> Course | None:
        return next((course for course in self._open if course.txn == txn), None)

    def _take_starts(self, txn: str) -> list[Course]:
        names = [name for name, (starter, _) in self._starting.items() if starter == txn]
        return [self._starting.pop(name)[1] for name in names]


def report_of(transaction: Branches) -> Document:
    return {"result": None, **json.loads(transaction._state.commit.report or "{}")}


def canonical(value: str) -> str:
    return json.dumps(json.loads(value), sort_keys=True)
