"""How one saga moves in the fake. It follows `sagas/course.rs` of the protocol. Times are milliseconds."""

from __future__ import annotations

import json
import math
from collections.abc import Mapping
from typing import Any

from ...cluster.data import DATA_MAX, ENCODER, Document, Signal
from ...sagas.choice import CHILDREN_MAX
from ...sagas.plan import STEPS_MAX
from .family import DEPTH_MAX, Child, Family, Waited
from .inbox import Inbox
from .path import Path, Visit
from .plans import Plans, signal_names
from .refusals import NO_ROOM, NOT_NOW, TOO_LARGE, refuse
from .tries import Tries

FAILED_MAX = 10
TOO_LATE = "the time limit has passed"


class Course:
    """`settle` must follow each change, also one of its parent or of a child."""

    def __init__(self, name: str, input: str, plans: Plans, now: float, parent: Course | None = None) -> None:
        self.name, self.input, self.plans, self.started = name, input, plans, now
        self.ended: float | None = None
        self.cause: str | None = None
        self.is_recalled = self.is_history = False
        self.txn: str | None = None
        """The attempt that is out."""
        self._parent = parent
        self._depth: int = parent._depth + 1 if parent else 0
        self._steps: list[Document] = []
        self._path, self._inbox, self._family, self._tries = Path(), Inbox(), Family(), Tries(now)
        # On the way forward, the place of the current step in the plan.
        self._at, self._back = 0, False
        self._stuck: str | None = None
        self._version: int | None = None
        self._attempt: Document = {}
        self._failed: list[Document] = []
        self._limit = math.inf

    def state(self) -> str:
        if self.ended is not None:
            return "undone" if self._back else "done"
        if self._stuck or self._tries.obstacle:
            return "stuck"
        if self._back:
            return "undoing"
        kind = self._current().get("kind")
        sleeps = self._tries.wake is not None and kind != "elsewhere"
        return "waiting" if kind == "wait" or sleeps or self.is_through() else "running"

    def describe(self) -> Document:
        return {
            "name": self.name,
            "state": self.state(),
            "step": self._current().get("name"),
            "visit": self._number(),
            "undo": self._back,
            "cause": self.cause,
            "stuck": self._stuck or self._tries.obstacle,
            "failures": self._tries.failures,
            "error": self._tries.error,
            "progress": json.loads(self._tries.progress),
            "input": json.loads(self.input),
            "results": {name: json.loads(value) for name, value in self._path.results().items()},
            "signals": {name: json.loads(value) for name, value in self._inbox.plain.items()},
            "queued": [{"name": one.name, "value": json.loads(one.value)} for one in self._inbox.queue],
            "parent": self._parent and self._parent.name,
            "finished": self.is_through() and self.ended is None,
            "children": [child.describe() for child in self._family.children],
            "version": self._version,
            "worker": self._attempt.get("worker") if self.txn else None,
            "failed": self._failed[-FAILED_MAX:],
        }

    def history(self, now: float) -> str:
        """The input of the saga that its end starts."""
        saga = self.describe()
        fields = {name: saga[name] for name in ("name", "state", "cause", "parent", "input", "results")}
        times = {"started_millis": round(self.started), "ended_millis": round(now)}
        return ENCODER.encode({**fields, **times, "timeline": self._path.timeline()})

    def result(self) -> str:
        """That of its last step."""
        return self._path.visits[-1].result or "null"

    def is_through(self) -> bool:
        return not self._back and 0 < self._at == len(self._steps)

    def has_pivot(self) -> bool:
        """Whether it has passed a step that is marked as one."""
        return self._path.has_pivot

    def successor(self, signal: Signal, now: float) -> Course | None:
        """The saga that takes its name, if it has ended and this signal starts one."""
        if self.ended is None or signal.id in self._inbox.ids or not self._may_have_successor(signal):
            return None
        successor = Course(self.name, signal.start or "null", self.plans, now)
        successor._inbox.ids.extend(self._inbox.ids)
        return successor

    def carry_over(self, now: float) -> Course | None:
        """At its end: the successor for the signals of `signal_or_start` that are still queued."""
        carried = [one for one in self._inbox.queue if self._may_have_successor(one)]
        if not carried or not (successor := self.successor(carried[0], now)):
            return None
        successor.follow()
        for signal in carried[0]._replace(start=None), *carried[1:]:
            successor.receive(signal)
        return successor

    def follow(self) -> None:
        """A worker has declared a plan."""
        if not self._steps and (plan := self.plans.winner()):
            self._steps, self._version = plan["steps"], plan["version"]
            self._limit = self.started + (plan["within_millis"] or math.inf)
            self._inbox.sort(*signal_names(self._steps))
        for at, step in enumerate(self._steps):
            code = self.plans.code(step)
            if step["kind"] == "elsewhere":
                self._steps[at] = code
            elif step["kind"] != "wait":
                self._steps[at] = {**code, "pivot": step.get("pivot"), "undo": step.get("undo") or code.get("undo")}
        plain, _ = signal_names(self._steps)
        for step in self._steps:
            if step.get("signals"):
                step["signals"] = sorted({*step["signals"], *(self.plans.signals(step["name"]) - plain)})

    def claim(self, plan: Document, txn: str, now: float) -> Document | None:
        step = self._current()
        if self.txn or self._stuck or not self._tries.is_due(now) or step.get("kind") in (None, "wait", "elsewhere"):
            return None
        if self._back and self._family.owed(self._path.last()):
            return None
        for code in plan["steps"]:
            if (code["name"], code["kind"]) == (step["name"], step["kind"]) and (code.get("undo") or not self._back):
                return self._hand_out(code, plan, txn, now)
        return None

    def _hand_out(self, code: Document, plan: Document, txn: str, now: float) -> Document:
        tries, self.txn = self._tries, txn
        tries.begin(code, now)
        self._attempt = {"step": code["name"], "undo": self._back, "worker": plan["worker"], "began_millis": round(now)}
        attempt = {**self.describe(), "id": txn, "saga": self.name, "key": tries.key, "timeout_millis": tries.timeout}
        attempt.update(lease_millis=plan["lease_millis"], now_millis=round(now))
        if self._back and (visit := self._path.last()):
            attempt.update(step_key=visit.key, given_up=visit.result is None)
        if code["kind"] == "local":
            undoes = not (self._back or self._is_past_pivot())
            attempt["local"] = {"refusal_undoes": undoes, "close": tries.given_up or (self.cause if undoes else None)}
        return attempt

    def beat(self, progress: str | None, now: float) -> Document:
        granted = self._tries.beat(progress, now)
        cause = self.cause or (TOO_LATE if self._time_limit() <= now else None)
        return {"lost": False, "timeout_millis": granted, "cancelled": cause if self._may_give_up() else None}

    def has_room_for(self, value: str, *, is_result: bool = False) -> bool:
        """A result takes the place of its step's earlier one."""
        plain, dropped = self._inbox.plain, self._current().get("name") if is_result else None
        results = [result for step, result in self._path.results().items() if step not in plain and step != dropped]
        values = [self.input, value, *results, *plain.values()]
        return value == "null" or sum(len(one.encode()) for one in values if one and one != "null") <= DATA_MAX

    def objection(self, report: Document) -> str | None:
        """Why the choice of the attempt that is out cannot commit."""
        if "goto" in report and report["goto"] not in (step["name"] for step in self._steps):
            return f"its plan has no step of this name: {report['goto']}"
        count = len(report.get("children", ()))
        if count and (self._depth >= DEPTH_MAX or len(self._kept_children()) + count > CHILDREN_MAX):
            return f"a saga has at most {CHILDREN_MAX:,} children, and {DEPTH_MAX} ancestors"
        return None

    def commit(self, report: Document, children: list[Course], now: float) -> None:
        self.txn = None
        self._finish(ENCODER.encode(report["result"]), now, report)
        if children:
            self._family.children = [*self._kept_children(), *(Child(one, self._path.visits[-1]) for one in children)]

    def release(self, how: Mapping[str, Any], now: float, traceback: str | None = None) -> None:
        txn, self.txn, tries = self.txn, None, self._tries
        if "refused" in how:
            self._refused(how["refused"], now)
        elif "later" in how:
            tries.postpone(self._current(), how["later"], now, is_undo=self._back)
        else:
            self._stuck, tries.is_fatal = how.get("stuck") or how.get("fatal"), "fatal" in how
            tries.error, tries.failures = self._stuck or how["error"], tries.failures + 1
            failed = {"number": tries.failures, "transaction": txn, "ended_millis": round(now), "error": tries.error}
            self._failed = [*self._failed[-FAILED_MAX:], {**self._attempt, **failed, "traceback": traceback}]
            if not self._stuck:
                tries.retry(self._current(), now, is_undo=self._back)

    def check_signal(self, signal: Signal, *, is_accepted: bool = False) -> None:
        """One that was accepted earlier has its place in the queue."""
        plain, queued = signal_names(self._steps)
        name, inbox = signal.name, self._inbox
        if signal.id in inbox.ids:
            return
        if not self._steps and self.plans.lack_wait(name):
            refuse(self.name, "it has no wait of this name")
        if (name in queued or not self._steps) and self.ended is None and not is_accepted and inbox.is_full_for(signal):
            refuse(self.name, "its queue of signals is full", NOT_NOW)
        if name in inbox.plain:
            return
        if name not in plain | queued if self._steps else len(inbox.plain) >= STEPS_MAX:
            refuse(self.name, "it has no wait of this name")
        is_past = name in plain and self._path.count(name) and name != self._current().get("name")
        if self._back or self.is_through() or is_past:
            if self._may_have_successor(signal):
                refuse(self.name, "it is about to end, and the signal can only then start a new one", NOT_NOW)
            refuse(self.name, "the wait is over")
        if name not in queued and not self.has_room_for(signal.value):
            refuse(self.name, NO_ROOM, TOO_LARGE)

    def receive(self, signal: Signal) -> None:
        """It has passed `check_signal`. If that was before a commit, no wait may be left to take it."""
        plain, _ = signal_names(self._steps)
        if signal.id in self._inbox.ids:
            return
        self._inbox.ids.append(signal.id)
        if signal.name in plain or not self._steps:
            self._inbox.plain.setdefault(signal.name, signal.value)
        if signal.name not in plain:
            self._inbox.queue.append(signal)

    def cancel(self) -> None:
        if self._is_past_pivot():
            refuse(self.name, "it has passed its pivot")
        self.cause = self.cause or "cancelled"

    def recall(self) -> None:
        """Its parent wants it undone."""
        if self._parent and self.ended is None and not self.is_recalled:
            self.is_recalled, self.cause = True, self.cause or f"its parent {self._parent.name} has undone it"

    def timer(self, now: float) -> float:
        """When it changes by itself next, or when its step falls due."""
        if self.ended is not None or self._stuck:
            return math.inf
        if self.txn:
            return self._tries.taken_back
        tries = self._tries
        times = (self._time_limit(), self._wait_ends(), tries.wake, tries.retry_at, tries.key_expires)
        return min((time for time in times if time is not None and time > now), default=math.inf)

    def settle(self, now: float) -> bool:
        """Does all that needs no worker. Returns whether its parent or a child must look again."""
        before = self._summary()
        while self.ended is None and not self.txn and self._advance(now):
            pass
        return self._summary() != before

    def _summary(self) -> object:
        return self.state(), self._tries, sum(child.course.is_recalled for child in self._family.children)

    def _advance(self, now: float) -> bool:
        """Makes one change, and returns whether another may follow."""
        if self._stuck and not self._resumes_for_a_cancel():
            return False
        if self._turn(now):
            return True
        if self._stuck or (self._back and self._awaits_children()):
            return False
        if not (step := self._current()):
            if self._back or self._is_final():
                self.ended = now
                self._inbox.forget_queued()
            return False
        if self._back and not step.get("undo"):
            self._path.undone += 1
            return True
        if self._tries.key_expires <= now:
            self._stuck = "the call has had no answer for 12 hours, and its key may expire"
        elif not self._back:
            self._stuck = self._path.overrun()
        if self._stuck:
            return False
        if step["kind"] != "wait":
            self._tries.pass_time(now)
        how, text = self._waited(step, now) or ("obstacle", "")
        if how == "obstacle":
            self._tries.obstacle = text or None
            return False
        if how == "stuck":
            self._stuck, self._tries.is_fatal = text, True
        else:
            (self._finish if how == "result" else self._refused)(text, now)
        return True

    def _resumes_for_a_cancel(self) -> bool:
        if not self.cause or self._back or self._is_past_pivot():
            return False
        if self._tries.is_fatal and not self._tries.given_up and self._may_give_up():
            self._tries.give_up(self.cause)
        elif self._stuck != self._path.overrun():
            return False
        self._stuck = None
        return True

    def _turn(self, now: float) -> bool:
        """Turns back if there is a cause, and the current step allows it. Returns whether it has."""
        if self._is_past_pivot():
            self.cause = None
        elif self._time_limit() <= now:
            self.cause = TOO_LATE
        tries, step = self._tries, self._current()
        kind, cause = step.get("kind"), None if self._back else self.cause
        is_in_doubt = tries.has_begun and kind in ("call", "local")
        if cause and is_in_doubt and tries.is_postponed and not tries.given_up and self._may_give_up():
            tries.give_up(cause)
        if not tries.given_up:
            if cause and not is_in_doubt:
                self._back, self._tries = True, Tries(now)
        elif kind == "local":
            # The next attempt only closes the step.
            pass
        elif kind != "call" or self._is_past_pivot():
            self._refused(tries.given_up, now)
        elif self._may_give_up():
            has_undo = self._current().get("undo")
            self._end_visit(None, "given-up", now)
            self._tries.progress = tries.progress if has_undo else "null"
            self.cause, self._back = self.cause or tries.given_up, True
        else:
            self._stuck = tries.given_up
        return self._tries is not tries

    def _awaits_children(self) -> bool:
        """Those of the visit that is compensated next are undone first."""
        owed = self._family.owed(self._path.last())
        for child in owed:
            child.course.recall()
        if owed and all(child.state() == "done" or child.course.has_pivot() for child in owed):
            self._stuck = f"its child {owed[-1].course.name} cannot be undone: it has passed its pivot"
        return bool(owed)

    def _waited(self, step: Document, now: float) -> Waited | None:
        """How a step without code ends, if it does."""
        has_run_out = self._wait_ends() <= now
        if step["kind"] == "elsewhere" and step["name"] in self.plans.stubs:
            is_refused, text = self.plans.stubs[step["name"]]
            return "refused" if is_refused else "result", text
        if step.get("children"):
            return self._family.join(step, has_run_out)
        if step["kind"] in ("wait", "elsewhere") and (result := self._inbox.take(step)):
            # A visit that has taken a signal counts as a rest, however short it was.
            self._tries.entered = -math.inf
            return "result", result
        if not has_run_out:
            return None
        if "otherwise" in step:
            return "result", ENCODER.encode(step["otherwise"])
        return "refused", f"no signal {step['name']} came in time"

    def _finish(self, result: str, now: float, report: Document | None = None) -> None:
        if self._back:
            self._note("undone", now)
            self._path.undone += 1
            return
        self._end_visit(result, "done", now)
        names, report = [step["name"] for step in self._steps], report or {}
        following = names.index(report["goto"]) if "goto" in report else self._at + 1
        self._at = len(names) if report.get("end") else following
        if step := self._current():
            self._tries.wake = now + report["after_millis"] if "after_millis" in report else report.get("at_millis")
            if self._path.count(step["name"]):
                self._inbox.plain.pop(step["name"], None)

    def _end_visit(self, result: str | None, kind: str, now: float) -> None:
        step, number, tries = self._current(), self._number() or 1, self._tries
        visit = Visit(step["name"], number, tries.key, result)
        self._path.add(visit, is_pivot=bool(step.get("pivot")), lasted=now - tries.entered)
        self._path.note(visit.step, number, kind, now)
        self._tries = Tries(now)

    def _refused(self, why: str, now: float) -> None:
        if self._back or self._is_past_pivot():
            self._stuck = f"{'the compensation was refused' if self._back else 'refused after the pivot'}: {why}"
        else:
            self._note("refused", now)
            self.cause, self._back = self.cause or why, True

    def _note(self, kind: str, now: float) -> None:
        self._path.note(self._current()["name"], self._number() or 1, kind, now)
        self._tries = Tries(now)

    def _current(self) -> Document:
        if not self._back:
            return self._steps[self._at] if self._at < len(self._steps) else {}
        visit = self._path.last()
        return next(step for step in self._steps if step["name"] == visit.step) if visit else {}

    def _number(self) -> int | None:
        """That of the visit that is done or undone next."""
        if self._back:
            return visit.number if (visit := self._path.last()) else None
        return self._path.count(step["name"]) + 1 if (step := self._current()) else None

    def _may_have_successor(self, signal: Signal) -> bool:
        _, queued = signal_names(self._steps)
        return signal.start is not None and (signal.name in queued or self.plans.queues(signal.name))

    def _kept_children(self) -> list[Child]:
        has_join = any(step.get("children") or step["kind"] == "elsewhere" for step in self._steps)
        return self._family.kept(has_pivot=self._path.has_pivot, has_join=has_join)

    def _time_limit(self) -> float:
        return math.inf if self.cause or self._is_past_pivot() else self._limit

    def _wait_ends(self) -> float:
        step, tries = self._current(), self._tries
        if step.get("kind") != "wait":
            return math.inf
        return tries.entered + (step.get("within_millis") or math.inf) if tries.wake is None else tries.wake

    def _is_past_pivot(self) -> bool:
        return self._path.has_pivot or (self.is_through() and not self.is_recalled)

    def _is_final(self) -> bool:
        """Whether nothing will undo it any more, not even its parent."""
        return self._path.has_pivot or (self._is_past_pivot() and (not self._parent or self._parent._is_final()))

    def _may_give_up(self) -> bool:
        """Whether it can be undone without an answer of the current step."""
        step, is_last = self._current(), self._at == len(self._steps) - 1
        may_be_final = step.get("kind") == "call" and (step.get("pivot") or (is_last and not step.get("undo")))
        return not (self._back or self._is_past_pivot() or may_be_final)
