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

TIMEOUT = 10_000
BACKOFF, BACKOFF_MAX = 100, 300_000
CALL_RETRIED_FOR = 12 * 3_600_000
UNKNOWN, CONFLICT, TOO_LARGE = "TV0063", "TV0064", "TV0011"
NO_ROOM = f"input, results and signals have {DATA_MAX} bytes together at most"


def refuse(name: str, why: str, code: str = CONFLICT) -> NoReturn:
    raise Refused(f"{name}: {why} ({code})", {"code": code, "detail": why, "retry": "no"})


class Course:
    def __init__(self, name: str, input: str, now: float) -> None:
        self.name, self.input = name, input
        self.txn: str | None = None
        """The attempt that is out."""
        self._steps: list[Document] = []
        self._results: dict[str, str] = {}
        self._signals: dict[str, str] = {}
        self._at, self._back, self._has_ended = 0, False, False
        self._cause: str | None = None
        self._stuck: str | None = None
        self._started, self._limit, self._taken_back = now, math.inf, math.inf
        self._enter(now)

    def _enter(self, now: float) -> None:
        """Another step is the current one."""
        self._error: str | None = None
        self._entered, self._retry_at, self._failures = now, now, 0
        self._key, self._key_expires = str(uuid.uuid4()), math.inf

    def describe(self) -> Document:
        step = self._current()
        if self._has_ended:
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
        }

    def claim(self, plan: Document, txn: str, now: float) -> Document | None:
        if not (self._steps or self._has_ended) and (steps := [one for one in plan["steps"] if not one["retired"]]):
            self._steps, self._limit = steps, self._started + (plan["within_millis"] or math.inf)
            self._signals = {name: value for name, value in self._signals.items() if name in self._waits()}
            self._settle(now)
        step = self._current()
        if self.txn or self._stuck or now < self._retry_at or step.get("kind") in (None, "wait"):
            return None
        for code in plan["steps"]:
            if (code["name"], code["kind"]) == (step["name"], step["kind"]) and (code["undo"] or not self._back):
                timeout = (code["timeout_millis"] or TIMEOUT) << min(self._failures, 3)
                self.txn, self._taken_back = txn, now + timeout
                if step["kind"] == "call":
                    self._key_expires = min(self._key_expires, now + CALL_RETRIED_FOR)
                return {**self.describe(), "id": txn, "saga": self.name, "key": self._key, "timeout_millis": timeout}
        return None

    def has_room_for(self, value: str) -> bool:
        values = [self.input, value, *{**self._results, **self._signals}.values()]
        return value == "null" or sum(len(one.encode()) for one in values if one != "null") <= DATA_MAX

    def commit(self, result: str, now: float) -> None:
        self.txn = None
        self._finish(result, now)
        self._settle(now)

    def release(self, how: Mapping[str, str], now: float) -> None:
        self.txn = None
        if "refused" in how:
            self._refused(how["refused"], now)
        else:
            self._stuck, self._error = how.get("stuck"), how.get("stuck") or how["error"]
            self._retry_at = now + min(BACKOFF_MAX, BACKOFF << self._failures)
            self._failures += 1
        self._settle(now)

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
        self._settle(now)

    def pass_time(self, now: float) -> None:
        """Lets each timer fire at its own time."""
        while (due := self._timer()) <= now:
            if self.txn:
                self.release({"error": "the worker did not answer in time"}, due)
            self._settle(due)

    def _timer(self) -> float:
        if self._has_ended or self._stuck:
            return math.inf
        return self._taken_back if self.txn else min(self._time_limit(), self._wait_ends(), self._key_expires)

    def _time_limit(self) -> float:
        return math.inf if self._cause or self._is_past_pivot() else self._limit

    def _wait_ends(self) -> float:
        return self._entered + (self._current().get("within_millis") or math.inf)

    def _waits(self) -> list[str]:
        return [step["name"] for step in self._steps if step["kind"] == "wait"]

    def _current(self) -> Document:
        at = self._at - self._back
        return self._steps[at] if 0 <= at < len(self._steps) else {}

    def _is_past_pivot(self) -> bool:
        is_through = 0 < self._at == len(self._steps)
        return not self._back and (is_through or any(step["pivot"] for step in self._steps[: self._at]))

    def _settle(self, now: float) -> None:
        """Does all that needs no worker."""
        while not (self._has_ended or self.txn or self._stuck):
            if self._is_past_pivot():
                self._cause = None
            elif self._time_limit() <= now:
                self._cause = "the time limit has passed"
            step = self._current()
            if self._cause and not self._back and self._key_expires == math.inf:
                self._back = True
                self._enter(now)
            elif not step:
                self._has_ended = self._back or bool(self._steps)
                return
            elif self._back and not step["undo"]:
                self._at -= 1
            elif self._key_expires <= now:
                self._stuck = "the call has had no answer for 12 hours, and its key may expire"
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
