"""Renews the leases of a worker's attempts, and frees the slots of those that hang.

It has a thread of its own, also with asyncio, so that it waits for no step.
"""

import logging
import math
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress

from ..base import Client
from ..errors import Error
from ..steps import Steps, run
from . import deputy
from .attempt import Attempt
from .claims import WARN_EVERY, Claims, new_text

log = logging.getLogger("triumvir")

TICK = 0.1
# After this share of a lease, the next tick renews it.
RENEW_AFTER = 0.2
# If the answer to a claim is read after this share of a lease, the lease may have lapsed.
STALE_AFTER = 0.75
TAKEN_BACK = "the cluster has taken the attempt back"
RENEWED_MAX = 10_000
# How many runs a worker abandons at most, for each of its slots.
ABANDONED_PER_SLOT = 8
# The limit for abandoned runs that have used a database, unless the worker has more slots than this. While a primary
# waits for its standby server, each of them keeps a session there.
ABANDONED_IN_DATABASES = 16


class Slot:
    """A thread or a task that runs one attempt after the other."""

    grace = 0.0
    """For how many seconds an interrupted function may go on before it counts as hanging."""

    def __init__(self) -> None:
        self.attempt: Attempt | None = None
        self.text = new_text()
        """That of its next claim."""
        self.is_text_out = False
        """Whether a commit request has had it. A copy of that may get an attempt, which only this text finds."""
        self.asked = -math.inf
        """When it has sent its last claim."""
        self.interrupted = math.inf
        self.hanging: Attempt | None = None
        """The last attempt that has hung here."""
        self.is_abandoned = False
        """Whether another has taken its place. It then ends with its attempt."""

    def hangs(self) -> bool:
        attempt = self.attempt
        return attempt is not None and attempt is self.hanging and attempt.is_working()

    def stack(self) -> str:
        raise NotImplementedError

    def interrupt(self, attempt: Attempt) -> None:
        """Stops as much of the work as it can. It must not wait."""
        raise NotImplementedError


class Keeper:
    def __init__(self, client: Client, kind: str, size: int, claims: Claims) -> None:
        self.slots: list[Slot] = []
        self._client, self._kind, self._lease = client, kind, claims.lease
        self._abandoned_max = ABANDONED_PER_SLOT * size
        self._in_databases_max = max(ABANDONED_IN_DATABASES, size)
        self._warned = -math.inf
        self._claims = claims
        self._tell_deputy: Callable[[], None] = lambda: None

    def is_busy(self) -> bool:
        return not all(slot.hangs() for slot in [*self.slots])

    def hanging_with(self, key: str) -> int:
        return sum(1 for slot in [*self.slots] if (one := slot.hanging) and one.claim["key"] == key and slot.hangs())

    @contextmanager
    def keeping(self, add_slot: Callable[[], object]) -> Iterator[None]:
        is_over = threading.Event()

        def keep() -> None:
            while not is_over.wait(min(TICK, self._lease / 20)):
                try:
                    self._renew()
                    self._tell_deputy()
                    for slot in [*self.slots]:
                        self._watch(slot, add_slot)
                except Exception:
                    log.exception("the worker for %s could not look after its attempts", self._kind)

        with ExitStack() as stack:
            if self._claims.needs_deputy:
                running = deputy.running(self._client, self._kind, self._lease, self._calls, self._claims.outlast_calls)
                self._tell_deputy = stack.enter_context(running)
            threading.Thread(target=keep, name=f"triumvir-{self._kind}-keeper", daemon=True).start()
            stack.callback(is_over.set)
            yield

    def before_call(self, slot: Slot, attempt: Attempt) -> Steps[None]:
        """While another function has blocked the worker, the attempt may have come and lost its lease."""
        self._tell_deputy()
        if time.monotonic() - slot.asked > self._lease * STALE_AFTER:
            with suppress(Error):
                if (yield from self._client._sagas.renew(self._kind, [attempt.transaction.id]))["lost"]:
                    attempt.is_lost, attempt.overdue = True, TAKEN_BACK

    def _calls(self) -> dict[str, float]:
        running = (slot.attempt for slot in [*self.slots])
        return {one.transaction.id: one.deadline for one in running if one and one.is_call}

    def _renew(self) -> None:
        now, running = time.monotonic(), (slot.attempt for slot in [*self.slots])
        leased = [one for one in running if one and not (one.is_lost or one.overdue)]
        if all(now - one.renewed < self._lease * RENEW_AFTER for one in leased):
            return
        leased = sorted(leased, key=lambda one: one.renewed)[:RENEWED_MAX]
        try:
            lost = set(run(self._client._sagas.renew(self._kind, [one.transaction.id for one in leased]))["lost"])
        except Error as error:
            if now - self._warned >= WARN_EVERY:
                self._warned = now
                log.warning("the worker for %s could not renew its leases: %s", self._kind, error)
            return
        for one in leased:
            one.renewed = now
            # A heartbeat may have learnt of the loss since this answer was made.
            if one.transaction.id in lost:
                one.is_lost = True

    def _watch(self, slot: Slot, add_slot: Callable[[], object]) -> None:
        attempt, now = slot.attempt, time.monotonic()
        if not (attempt and attempt.is_working() and (attempt.is_lost or now >= attempt.deadline)):
            return
        if not attempt.overdue:
            slot.interrupted = now
            self._interrupt(slot, attempt)
        if now < slot.interrupted + slot.grace:
            return
        is_new, slot.hanging = slot.hanging is not attempt, attempt
        if slot.is_abandoned:
            return
        abandoned = [one.hanging for one in [*self.slots] if one.is_abandoned and one.hanging]
        is_full = attempt.uses_database() and sum(map(Attempt.uses_database, abandoned)) >= self._in_databases_max
        if len(abandoned) < self._abandoned_max and not is_full:
            add_slot()
            slot.is_abandoned = True
        elif is_new:
            log.error(
                "%s keeps its slot, because %d other runs hang in this worker. Unless they wait for a database, give "
                "their requests a timeout, and restart the worker",
                *(attempt, len(abandoned)),
            )

    def _interrupt(self, slot: Slot, attempt: Attempt) -> None:
        has_time = time.monotonic() < attempt.deadline
        attempt.overdue = why = TAKEN_BACK if has_time else "the attempt's time has passed"
        log.warning("%s still runs, but %s. It is here:\n%s", attempt, why, slot.stack())
        if not attempt.is_call:
            attempt.work._state.doom(why)
        slot.interrupt(attempt)
