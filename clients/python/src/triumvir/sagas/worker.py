"""How a worker gets its attempts, and when it stops."""

from __future__ import annotations

import logging
import math
import random
import signal
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ..base import Client
from ..errors import Unavailable
from ..exchange import PAUSE, PAUSE_MAX
from ..steps import Pause, Steps
from .attempt import Attempt
from .plan import Plan

log = logging.getLogger("triumvir")

# How long a claim waits. A worker that stops awaits the answer: a lost attempt would hold its saga until its timeout.
CLAIM_WAIT = 1.0
# How often `work` looks whether it is to stop, and how often a worker says that its claims fail.
WATCH_EVERY = 0.2
WARN_EVERY = 30.0


class Worker:
    """What its threads or tasks share."""

    def __init__(self, client: Client, plan: Plan, size: int) -> None:
        if not isinstance(size, int) or size < 1:
            raise ValueError(f"a worker needs at least one thread or task: {size!r:.80}")
        self.size, self.is_stopping = size, False
        self._client, self._plan, self._body = client, plan, plan.seal()
        self._was_accepted = False
        self._refusal: Exception | None = None
        self._warned = -math.inf

    def claim(self, wait: float) -> Steps[Attempt | None]:
        answer = yield from self._client._sagas.claim(self._plan.kind, self._body, wait)
        self._was_accepted = True
        return Attempt(self._plan, answer, self._client._state()) if "id" in answer else None

    def next(self) -> Steps[Attempt | None]:
        """Waits for an attempt, through any outage. `None` if the worker stops."""
        pause = PAUSE
        while not self.is_stopping:
            try:
                if attempt := (yield from self.claim(CLAIM_WAIT)):
                    return attempt
                pause = PAUSE
            except Exception as error:
                self._note(error)
                yield Pause(pause * random.uniform(0.5, 1))
                pause = min(2 * pause, PAUSE_MAX)
        return None

    def watch(self) -> Steps[None]:
        """Waits for the stop. Raises the refusal of a worker that was never accepted, such as a missing permission."""
        while not self.is_stopping:
            if self._refusal and not self._was_accepted:
                raise self._refusal
            yield Pause(WATCH_EVERY)

    def _note(self, error: Exception) -> None:
        if not isinstance(error, Unavailable):
            self._refusal = error
        if time.monotonic() - self._warned >= WARN_EVERY:
            self._warned = time.monotonic()
            log.warning("the worker for %s retries its claim: %s", self._plan.kind, error)


class Termination:
    """Delays the exit after SIGTERM until the main thread's workers have stopped. Another handler is kept."""

    def __init__(self) -> None:
        self._workers: set[Worker] = set()
        self._has_come = False

    @contextmanager
    def stops(self, worker: Worker) -> Iterator[None]:
        if threading.current_thread() is not threading.main_thread():
            yield
            return
        self._workers.add(worker)
        if signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
            self._has_come = False
            signal.signal(signal.SIGTERM, self._handle)
        try:
            yield
        finally:
            self._workers.remove(worker)
            if not self._workers and signal.getsignal(signal.SIGTERM) == self._handle:
                signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if self._has_come and not self._workers:
            raise SystemExit(0)

    def _handle(self, *_: object) -> None:
        # A second one ends the process at once.
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        self._has_come = True
        for worker in self._workers:
            worker.is_stopping = True


termination = Termination()
