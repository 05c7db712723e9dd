"""How a worker gets its attempts, and when it stops."""

import functools
import logging
import math
import random
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import AbstractContextManager, contextmanager, nullcontext

from ..base import Client
from ..cluster.data import Document, Duration
from ..cluster.exchange import PAUSE, PAUSE_MAX
from ..errors import Unavailable
from ..steps import SHIELD_SECONDS, Pause, Steps, Wait
from . import local
from .attempt import Attempt
from .claims import WARN_EVERY, Claims, new_text
from .keeper import Keeper, Slot
from .plan import Plan
from .runs import Reporter, Run

log = logging.getLogger("triumvir")

# How long a claim waits. A worker that stops awaits the answer: a lost attempt would hold its saga for a while.
CLAIM_WAIT = 1.0
# How often `work` looks whether it is to stop, and then whether its steps have ended.
WATCH_EVERY = 0.2
DRAIN_EVERY = 0.005
# How often the expired markers of local steps are deleted.
SWEEP_EVERY = 300.0


class Worker:
    """What its threads or tasks share."""

    def __init__(self, client: Client, plan: Plan, size: int, name: str | None, lease: Duration) -> None:
        if not isinstance(size, int) or size < 1:
            raise ValueError(f"a worker needs at least one thread or task: {size!r:.80}")
        self.size, self.is_stopping = size, False
        self.databases = {name: local.database(client, name, plan.is_async) for name in plan.databases.values()}
        self._client, self._plan = client, plan
        self._claims = Claims(client, plan, name, lease, self._allows_runs)
        self._reporter = Reporter(client._sagas, plan.kind)
        self.keeper = Keeper(client, plan.kind, size, self._claims)
        self._was_accepted = False
        self._refusal: Exception | None = None
        self._warned = -math.inf
        self._swept: dict[str, float] = {}
        self._sweeps: dict[str, Future[None]] = {}

    def claim(self, slot: Slot, wait: float) -> Steps[Attempt | None]:
        slot.asked = time.monotonic()
        answer = yield from self._claims.send(slot.text, wait)
        self._was_accepted = True
        if not slot.is_text_out:
            slot.text = new_text()
        return self._take(slot, answer)

    def next(self, slot: Slot) -> Steps[Attempt | None]:
        """Waits for an attempt, through any outage. `None` if the slot is to end."""
        pause = PAUSE
        while not (slot.attempt or self.is_stopping or slot.is_abandoned):
            try:
                yield from self.claim(slot, CLAIM_WAIT)
                pause = PAUSE
            except Exception as error:
                self._note(error)
                yield Pause(pause * random.uniform(0.5, 1))
                pause = min(2 * pause, PAUSE_MAX)
        if slot.attempt and slot.attempt.is_call:
            yield from self.keeper.before_call(slot, slot.attempt)
        return slot.attempt

    def ask_for_next(self, slot: Slot, attempt: Attempt) -> None:
        """Comes before the commit request. If a run goes on, the slot gets its next step, and no request is sent."""
        if self.is_stopping or slot.is_abandoned:
            return
        run = attempt.run
        if run and attempt.may_be_passed() and self._allows_runs() and (claim := run.go_on(attempt.marker)):
            following = self._attempt(claim, run)
            following.renewed, attempt.state.step.is_passed = attempt.renewed, True
            slot.attempt = following
        else:
            attempt.state.commit.next_claim, slot.is_text_out = self._claims.for_commit(slot.text), True
            slot.asked = time.monotonic()

    def finish(self, slot: Slot, attempt: Attempt) -> None:
        """After the answer to the commit or the abort."""
        if slot.attempt is attempt:
            slot.attempt = None
            self._take(slot, attempt.state.commit.next or {})

    def sweep(self, attempt: Attempt, submit: Callable[[Steps[None]], Future[None]]) -> None:
        """Lets the expired markers at the database of a local step be deleted in the background, if that is due."""
        name, now = attempt.database, time.monotonic()
        if name is None or not self.databases[name].table or now - self._swept.get(name, -math.inf) < SWEEP_EVERY:
            return
        self._swept[name] = now
        if name not in self._sweeps or self._sweeps[name].done():
            self._sweeps[name] = submit(local.sweep(self.databases[name], attempt, lambda: self.is_stopping))

    def watch(self) -> Steps[None]:
        """Waits for the stop. Raises the refusal of a worker that was never accepted, such as a missing permission."""
        while not self.is_stopping:
            if self._refusal and not self._was_accepted:
                raise self._refusal
            yield Pause(WATCH_EVERY)

    def stop(self) -> Steps[None]:
        """Waits for the running steps, except for those that hang."""
        self.is_stopping = True
        while self.keeper.is_busy():
            yield Pause(DRAIN_EVERY)
        # The application may close its pools next.
        for sweep in [*self._sweeps.values()]:
            yield Wait([sweep], SHIELD_SECONDS)

    def _take(self, slot: Slot, answer: Document) -> Attempt | None:
        if "id" not in answer:
            return None
        attempt = self._attempt(answer, Run(answer) if (answer.get("local") or {}).get("ahead") else None)
        slot.attempt, slot.text, slot.is_text_out = attempt, new_text(), False
        if attempt.run:
            self._reporter.watch(attempt.run)
        return attempt

    def _attempt(self, claim: Document, run: Run | None) -> Attempt:
        attempt = Attempt(self._plan, claim, self._client._state(), lambda: self.is_stopping, run)
        attempt.hanging_before = self.keeper.hanging_with(claim["key"])
        return attempt

    def _allows_runs(self) -> bool:
        return local.allow_runs(self.databases.values())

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


def watching_django(attempt: Attempt, handle: object = None, *, is_async: bool = False) -> AbstractContextManager[None]:
    """Refuses the writes that Django would commit outside the attempt, or warns of them."""
    if attempt.is_call or "django.db" not in sys.modules:
        return nullcontext()
    from ..django.autocommit import outside_step, watching_participants

    name = f"the step {attempt.claim['step']} of {attempt.kind}"
    if attempt.database is None:
        return watching_participants(attempt.state, name, is_async, functools.partial(outside_step, attempt.state))
    from ..django.local import outside_local_step

    state = attempt.work._state
    return watching_participants(state, name, is_async, functools.partial(outside_local_step, state, handle))
