"""How one saga moves in the fake. It follows `sagas/course.rs` of the protocol. Times are milliseconds."""

from __future__ import annotations

import json
import math
import uuid
from collections.abc import Mapping
from typing import NoReturn

from ..errors import Refused
from ..sagas.data import DATA_MAX, ENCODER
from ..sagas.plan import STEPS_MAX
from ..sagas.requests import Document
from .plans import Plans

TIMEOUT = 10_000
BACKOFF, BACKOFF_MAX = 100, 300_000
CALL_RETRIED_FOR = 12 * 3_600_000
# So many pauses of a step that can be given up pass at once.
SKIPPED_MAX = 1000
FAILED_MAX = 10
UNKNOWN, CONFLICT, TOO_LARGE = "TV0063", "TV0064", "TV0011"
NO_ROOM = f"input, results and signals have {DATA_MAX} bytes together at most"


def refuse(name: str, why: str, code: str = CONFLICT) -> NoReturn:
    raise Refused(f"{name}: {why} ({code})", {"code": code, "detail": why, "retry": "no"})


class Course:
    def __init__(self, name: str, input: str, plans: Plans, now: float) -> None:
        self.name, self.input, self._plans = name, input, plans
        self.txn: str | None = None
        """The attempt that is out."""
        self._steps: list[Document] = []
        self._results: dict[str, str] = {}
        self._signals: dict[str, str] = {}
        self._at, self._back, self.has_ended = 0, False, False
        self._cause: str | None = None
        self._stuck: str | None = None
        self._version: int | None = None
        self._keys: dict[str, str] = {}
        self._given_up: str | None = None
        self._attempt: Document = {}
        self._failed: list[Document] = []
        self._started, self._limit, self._taken_back = now, math.inf, math.inf
        self._enter(now)

    def _enter(self, now: float) -> None:
        """Another step is the current one."""
        self._error: str | None = None
        self._entered, self._retry_at, self._failures = now, now, 0
        self._key, self._key_expires = str(uuid.uuid4()), math.inf
        # When the first attempt began, less the pauses that were skipped.
        self._first: float | None = None
        self._close: str | None = None
        self._is_fatal = False

    def describe(self) -> Document:
        step = self._current()
        if self.has_ended:
            state = "undone" if self._back else "done"
        elif self._stuck or self._back:
            state = "stuck" if self._stuck else "undoing"
        else:
            state = "waiting" if step.get("kind") == "wait" else "running"
        return {
            "name": self.name,
            "state": state,
            "step": step.get("name"),
            "undo": self._back,
            "cause": self._cause,
            "stuck": self._stuck,
            "failures": self._failures,
            "error": self._error,
            "input": json.loads(self.input),
            "results": {name: json.loads(value) for name, value in self._results.items()},
            "signals": {name: json.loads(value) for name, value in self._signals.items()},
            "version": self._version,
            "worker": self._attempt.get("worker") if self.txn else None,
            "failed": self._failed[-FAILED_MAX:],
        }

    def follow(self, now: float) -> None:
        """A worker has declared a plan, or the test has stood in for a step elsewhere."""
        if not (self._steps or self.has_ended) and (plan := self._plans.winner()):
            self._steps, self._version = plan["steps"], plan["version"]
            self._limit = self._started + (plan["within_millis"] or math.inf)
            self._signals = {name: value for name, value in self._signals.items() if name in self._waits()}
        for at, step in enumerate(self._steps):
            code = self._plans.code(step)
            if step["kind"] == "elsewhere":
                self._steps[at] = code
            elif step["kind"] != "wait":
                self._steps[at] = {**code, "pivot": step.get("pivot"), "undo": step.get("undo") or code.get("undo")}
        self._settle(now)

    def claim(self, plan: Document, txn: str, now: float) -> Document | None:
        step = self._current()
        if self.txn or self._stuck or now < self._retry_at or step.get("kind") in (None, "wait", "elsewhere"):
            return None
        for code in plan["steps"]:
            if (code["name"], code["kind"]) == (step["name"], step["kind"]) and (code.get("undo") or not self._back):
                return self._hand_out(code, plan, txn, now)
        return None

    def _hand_out(self, code: Document, plan: Document, txn: str, now: float) -> Document:
        timeout, name = code.get("timeout_millis", TIMEOUT) << min(self._failures, 3), code["name"]
        self.txn, self._taken_back = txn, now + timeout
        self._first = now if self._first is None else self._first
        self._attempt = {"step": name, "undo": self._back, "worker": plan["worker"], "began_millis": round(now)}
        attempt = {**self.describe(), "id": txn, "saga": self.name, "key": self._key, "timeout_millis": timeout}
        attempt["lease_millis"] = plan["lease_millis"]
        if self._back:
            attempt.update(step_key=self._keys.get(name), given_up=name == self._given_up)
        else:
            self._keys[name] = self._key
        if code["kind"] == "call":
            self._key_expires = min(self._key_expires, now + CALL_RETRIED_FOR)
        elif code["kind"] == "local":
            undoes = not (self._back or self._is_past_pivot())
            attempt["local"] = {"refusal_undoes": undoes, "close": self._close or (self._cause if undoes else None)}
        return attempt

    def has_room_for(self, value: str) -> bool:
        values = [self.input, value, *{**self._results, **self._signals}.values()]
        return value == "null" or sum(len(one.encode()) for one in values if one != "null") <= DATA_MAX

    def commit(self, result: str, now: float) -> None:
        self.txn = None
        self._finish(result, now)
        self._settle(now)

    def release(self, how: Mapping[str, str], now: float, traceback: str | None = None) -> None:
        txn, self.txn = self.txn, None
        if "refused" in how:
            self._refused(how["refused"], now)
        else:
            self._stuck, self._is_fatal = how.get("stuck") or how.get("fatal"), "fatal" in how
            self._error, self._failures = self._stuck or how["error"], self._failures + 1
            failed = {"number": self._failures, "transaction": txn, "ended_millis": round(now), "error": self._error}
            self._failed.append({**self._attempt, **failed, "traceback": traceback})
            if not self._stuck:
                self._retry(now)
        self._settle(now)

    def _retry(self, now: float) -> None:
        step = self._current()
        first: float = now if self._first is None else self._first
        pause: int = step.get("pause_millis", BACKOFF)
        pause = min(step.get("pause_max_millis", max(pause, BACKOFF_MAX)), pause << min(self._failures - 1, 40))
        attempts, deadline = step.get("attempts", math.inf), step.get("deadline_millis", math.inf)
        self._retry_at = now + pause
        if self._back or self._close or attempts == deadline == math.inf:
            return
        if self._failures >= attempts or now + pause > first + deadline:
            self._give_up(f"{step['name']} was given up after {self._failures} attempts: {self._error}", now)
        elif self._failures <= SKIPPED_MAX:
            self._retry_at, self._first = now, first - pause

    def _give_up(self, why: str, now: float) -> None:
        step = self._current()
        is_last = self._at == len(self._steps) - 1
        if step["kind"] == "local":
            self._close, self._retry_at = why, now
        elif step["kind"] != "call" or self._is_past_pivot():
            self._refused(why, now)
        elif step.get("pivot") or (is_last and not step.get("undo")):
            self._stuck = why
        else:
            self._given_up, self._at = step["name"], self._at + 1
            self._cause, self._back = self._cause or why, True
            self._enter(now)

    def signal(self, wait: str, value: str, now: float) -> None:
        if wait in self._signals:
            return
        if (self._steps and wait not in self._waits()) or len(self._signals) >= STEPS_MAX:
            refuse(self.name, "it has no wait of this name")
        if self._back or wait in self._results:
            refuse(self.name, "the wait is over")
        if not self.has_room_for(value):
            refuse(self.name, NO_ROOM, TOO_LARGE)
        self._signals[wait] = value
        self._settle(now)

    def cancel(self, now: float) -> None:
        if self._is_past_pivot():
            refuse(self.name, "it has passed its pivot")
        self._cause = self._cause or "cancelled"
        if self._is_fatal and not self._back:
            self._stuck, self._is_fatal = None, False
            self._give_up(self._cause, now)
        self._settle(now)

    def pass_time(self, now: float) -> None:
        """Lets each timer fire at its own time."""
        while (due := self._timer()) <= now:
            if self.txn:
                self.release({"error": "the worker did not answer in time"}, due)
            self._settle(due)

    def _timer(self) -> float:
        if self.has_ended or self._stuck:
            return math.inf
        return self._taken_back if self.txn else min(self._time_limit(), self._wait_ends(), self._key_expires)

    def _time_limit(self) -> float:
        return math.inf if self._cause or self._is_past_pivot() else self._limit

    def _wait_ends(self) -> float:
        return self._entered + (self._current().get("within_millis") or math.inf)

    def _waits(self) -> list[str]:
        return [step["name"] for step in self._steps if step["kind"] in ("wait", "elsewhere")]

    def _current(self) -> Document:
        at = self._at - self._back
        return self._steps[at] if 0 <= at < len(self._steps) else {}

    def _is_past_pivot(self) -> bool:
        is_through = 0 < self._at == len(self._steps)
        return not self._back and (is_through or any(step.get("pivot") for step in self._steps[: self._at]))

    def _settle(self, now: float) -> None:
        """Does all that needs no worker."""
        while not (self.has_ended or self.txn or self._stuck):
            if self._is_past_pivot():
                self._cause = None
            elif self._time_limit() <= now:
                self._cause = "the time limit has passed"
            step = self._current()
            is_in_doubt = self._first is not None and step.get("kind") in ("call", "local")
            if self._cause and not self._back and not is_in_doubt:
                self._back = True
                self._enter(now)
            elif not step:
                self.has_ended = self._back or bool(self._steps)
                return
            elif self._back and not step.get("undo"):
                self._at -= 1
            elif self._key_expires <= now:
                self._stuck = "the call has had no answer for 12 hours, and its key may expire"
            elif step["kind"] == "elsewhere" and step["name"] in self._plans.stubs:
                is_refused, text = self._plans.stubs[step["name"]]
                (self._refused if is_refused else self._finish)(text, now)
            elif step["name"] in self._signals:
                self._finish(self._signals[step["name"]], now)
            elif self._wait_ends() > now:
                return
            elif "otherwise" in step:
                self._finish(ENCODER.encode(step["otherwise"]), now)
            else:
                self._refused(f"no signal {step['name']} came in time", now)

    def _finish(self, result: str, now: float) -> None:
        if not self._back:
            self._results[self._current()["name"]] = result
        self._at += -1 if self._back else 1
        self._enter(now)

    def _refused(self, why: str, now: float) -> None:
        if self._back or self._is_past_pivot():
            self._stuck = f"{'the compensation was refused' if self._back else 'refused after the pivot'}: {why}"
        else:
            self._cause, self._back = self._cause or why, True
            self._enter(now)
