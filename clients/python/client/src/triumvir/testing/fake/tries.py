"""The attempts at one visit of a saga in the fake, or at its compensation. Times are milliseconds."""

from __future__ import annotations

import math
import uuid

from ...cluster.data import ENCODER, Document

TIMEOUT = 10_000
BACKOFF, BACKOFF_MAX = 100, 300_000
CALL_RETRIED_FOR = 12 * 3_600_000
# A worker drops heartbeats for so long, or for a quarter of its timeout.
DROPPED_FOR = 1000
# So many pauses pass at once: those of a step that can be given up, and those of `Later(0)`.
SKIPPED_MAX = 1000


class Tries:
    def __init__(self, now: float) -> None:
        self.entered, self.key = now, str(uuid.uuid4())
        self.failures, self.timeout, self.progress = 0, TIMEOUT, "null"
        self.error: str | None = None
        self.given_up: str | None = None
        """Why the step is not to be retried."""
        self.obstacle: str | None = None
        """Why a join is stuck until a child ends."""
        self.wake: float | None = None
        """When a wait runs out, or another step begins."""
        self.retry_at, self.taken_back, self.key_expires = -math.inf, math.inf, math.inf
        self.has_begun = self.is_postponed = self.is_fatal = False
        # When the first attempt began, less the pauses that were skipped.
        self._first, self._skipped = now, 0

    def is_due(self, now: float) -> bool:
        return self.wake is None and self.retry_at <= now

    def pass_time(self, now: float) -> None:
        if self.wake is not None and self.wake <= now:
            self.wake = None

    def begin(self, step: Document, now: float) -> None:
        self.timeout = step.get("timeout_millis", TIMEOUT) << min(self.failures, 3)
        self.taken_back = now + self.timeout
        if not self.has_begun:
            self.has_begun, self._first = True, now
            self.key_expires = now + CALL_RETRIED_FOR if step["kind"] == "call" else math.inf

    def beat(self, progress: str | None, now: float) -> int:
        """Returns the time that it grants."""
        granted = self.timeout + min(DROPPED_FOR, self.timeout // 4)
        self.taken_back, self.key_expires = now + granted, now + CALL_RETRIED_FOR
        self.progress = progress or self.progress
        return granted

    def postpone(self, step: Document, later: Document, now: float, *, is_undo: bool) -> None:
        self.failures, self.error, self.is_postponed = 0, None, True
        if "progress" in later:
            self.progress = ENCODER.encode(later["progress"])
        self._skipped = 0 if later["after_millis"] else self._skipped + 1
        # While the time stands still, `Fake.work` would otherwise never return.
        wake = now + (later["after_millis"] or BACKOFF_MAX * (self._skipped > SKIPPED_MAX))
        if step["kind"] == "call":
            self.key_expires = wake + CALL_RETRIED_FOR
        if wake > self._first + step.get("deadline_millis", math.inf) and not (is_undo or self.given_up):
            self.give_up(f"{step['name']} was given up: it was not ready by its deadline")
        else:
            self.wake = wake

    def retry(self, step: Document, now: float, *, is_undo: bool) -> None:
        pause: int = step.get("pause_millis", BACKOFF)
        pause = min(step.get("pause_max_millis", max(pause, BACKOFF_MAX)), pause << min(self.failures - 1, 40))
        attempts, deadline = step.get("attempts", math.inf), step.get("deadline_millis", math.inf)
        self.retry_at = now + pause
        if is_undo or self.given_up or attempts == deadline == math.inf:
            return
        if self.failures >= attempts or now + pause > self._first + deadline:
            self.give_up(f"{step['name']} was given up after {self.failures} attempts: {self.error}")
        elif self.failures <= SKIPPED_MAX:
            self.retry_at, self._first = now, self._first - pause

    def give_up(self, why: str) -> None:
        self.given_up, self.retry_at, self.wake = why, -math.inf, None
