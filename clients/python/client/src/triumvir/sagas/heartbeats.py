"""The heartbeats of one attempt at a call."""

import logging
import math
import threading
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from ..cluster.data import KEEP, incurable, written
from ..cluster.requests import Requests
from ..errors import DENIED, Error, Interrupted, Refused, Unavailable
from ..steps import Steps

if TYPE_CHECKING:
    from .attempt import Attempt

log = logging.getLogger("triumvir")

# A heartbeat is dropped if it follows the last one within so many seconds, and within this share of the timeout.
EVERY = 1.0
SHARE = 0.25
# For so many seconds an abort waits for the answer to the last heartbeat.
FLUSH_TIMEOUT = 2.0


class Heartbeats:
    def __init__(self, requests: Requests, attempt: Attempt) -> None:
        self._requests, self._attempt = requests, attempt
        self._sent, self._timeout = -math.inf, attempt.state.step.millis / 1000
        # The latest progress, until the cluster has answered a heartbeat with it.
        self._unsent: str | None = None
        self._was_denied = False
        self._number, self._mutex = 0, threading.Lock()
        attempt.state.step.before_abort = self._flush

    def beat(self, progress: object) -> Steps[None]:
        if progress is not KEEP:
            with incurable():
                self._unsent = self._attempt.state.step.progress = written("the progress", progress)
        self._check()
        if time.monotonic() - self._sent >= min(EVERY, SHARE * self._timeout):
            yield from self._send()
            self._check()
        if self._attempt.is_stopping():
            self._attempt.state.step.is_handed_back = True
            self._check()

    def _take(self) -> tuple[str | None, int]:
        """Numbers the next heartbeat, so that the cluster ignores its progress if it arrives after a later one."""
        with self._mutex:
            self._number += 1
            return self._unsent, self._number

    def _send(self) -> Steps[None]:
        progress, number = self._take()
        attempt, self._sent = self._attempt, time.monotonic()
        try:
            answer = yield from self._requests.heartbeat(attempt.kind, attempt.transaction.id, progress, number)
        except Unavailable as error:
            log.warning("%s: a heartbeat has not reached the cluster: %s", attempt, error)
            return
        except Refused as error:
            if error.code != DENIED:
                raise
            # As in an outage, the function goes on: new credentials may come in time.
            if not self._was_denied:
                log.warning("%s: the cluster refuses its heartbeats: %s", attempt, error)
            self._was_denied = True
            return
        finally:
            # While the cluster is slow, the function must still get its time.
            self._sent = time.monotonic()
        if self._unsent is progress:
            self._unsent = None
        if answer["lost"]:
            attempt.is_lost = True
            return
        attempt.state.step.cancelled = answer.get("cancelled")
        attempt.deadline = time.monotonic() + answer["timeout_millis"] / 1000

    def _flush(self) -> Steps[None]:
        """Its answer does not change how the attempt ends."""
        attempt = self._attempt
        if self._unsent is not None and not attempt.is_lost:
            with suppress(Error):
                yield from self._requests.heartbeat(attempt.kind, attempt.transaction.id, *self._take(), FLUSH_TIMEOUT)

    def _check(self) -> None:
        attempt = self._attempt
        if attempt.overdue or attempt.is_lost:
            raise Interrupted(attempt.overdue or "the cluster has taken the attempt back")
        if attempt.state.step.cancelled is not None:
            raise Interrupted(f"the saga is to be undone: {attempt.state.step.cancelled}")
        if attempt.state.step.is_handed_back:
            raise Interrupted("the worker is stopping, and another one goes on with the call")
        if not attempt.is_working():
            raise Interrupted("the attempt has ended")
