"""Keeps the steps of all workers in this process from racing with the test.

A test that has a transaction shares its connections with the steps. So those run one at a time, and only while the
test waits for them. None can meet a query of the test, or commit after its rollback.
"""

import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from contextvars import ContextVar
from typing import Any

from ..cluster.exchange import ABORT_PATIENCE
from ..errors import Error
from ..registered.held import POLL
from ..registered.independent import is_inside_work
from ..sagas.attempt import Attempt
from ..sagas.keeper import Slot
from ..sagas.worker import Worker
from ..steps import Pause, Steps, run, run_async

NOT_RUN = {"error": "under a test's transaction, steps run only during `advance`, `wait` and `describe`"}

_is_in_step: ContextVar[bool] = ContextVar("triumvir_in_step", default=False)


def in_test_case() -> dict[str, Any]:
    """The connections of Django that are in a TestCase in this thread, by participant."""
    if "triumvir.django" not in sys.modules:
        return {}
    from ..django import testcase

    return testcase.databases()


class Gate:
    def __init__(self) -> None:
        self.is_needed = False
        """Whether a test has had a transaction. That stays so, because its sagas outlive its rollback."""
        self.ended: Counter[str] = Counter()
        """How many attempts have ended, by kind."""
        self._django: dict[str, Any] = {}
        self._lock, self._waiters = threading.Lock(), 0
        self._running: list[Attempt] = []

    def send[T](self, usual: Callable[..., T], *given: Any) -> T:
        """A TestCase shows only in its own thread, at the latest when that starts a saga."""
        self._look_for_test_case()
        return usual(*given)

    def describe[T](self, usual: Callable[..., Steps[T]], *given: Any) -> Steps[T]:
        return self.open_during(usual, *given) if self.is_needed else usual(*given)

    def open_during[T](self, usual: Callable[..., Steps[T]], *given: Any) -> Steps[T]:
        """Then it waits for the savepoints and the functions for `on_commit`, which end after the server's answer."""
        if _is_in_step.get() or is_inside_work():
            return (yield from usual(*given))
        self._look_for_test_case()
        with self._lock:
            self._waiters += 1
        try:
            return (yield from usual(*given))
        finally:
            with self._lock:
                self._waiters -= 1
                left = [one for one in self._running if self._holds_back(one) or not one.is_working()]
            while any(one in self._running and has_time(one) for one in left):
                yield Pause(POLL)

    def perform(self, usual: Callable[..., None], saga: object, worker: Worker, slot: Slot, attempt: Attempt) -> None:
        if run(self._admit(worker, slot, attempt)):
            with self._inside(attempt), self._sharing():
                usual(saga, worker, slot, attempt)

    async def perform_async(
        self, usual: Callable[..., Any], saga: object, worker: Worker, slot: Slot, attempt: Attempt
    ) -> None:
        if await run_async(self._admit(worker, slot, attempt)):
            with self._inside(attempt):
                await usual(saga, worker, slot, attempt)

    def _look_for_test_case(self) -> None:
        if found := in_test_case():
            self._django, self.is_needed = {**self._django, **found}, True

    def _holds_back(self, attempt: Attempt) -> bool:
        """Only with Django does a call reach the test's connections by an ordinary query."""
        return self.is_needed and (bool(self._django) or not attempt.is_call)

    def _admit(self, worker: Worker, slot: Slot, attempt: Attempt) -> Steps[bool]:
        while True:
            with self._lock:
                is_free = not any(self._holds_back(one) and has_time(one) for one in self._running)
                if not self._holds_back(attempt) or (self._waiters and is_free):
                    self._running.append(attempt)
                    return True
            if worker.is_stopping or attempt.overdue:
                txn, passed = attempt.transaction.id, attempt.state.step.passed()
                with suppress(Error):
                    yield from attempt.state.cluster.abort(txn, [], ABORT_PATIENCE, NOT_RUN, None, passed)
                worker.finish(slot, attempt)
                return False
            yield Pause(POLL)

    @contextmanager
    def _inside(self, attempt: Attempt) -> Iterator[None]:
        token = _is_in_step.set(True)
        try:
            yield
        finally:
            with self._lock:
                self.ended[attempt.kind] += 1
                self._running.remove(attempt)
            _is_in_step.reset(token)

    def _sharing(self) -> AbstractContextManager[None]:
        if not self._django:
            return nullcontext()
        from ..django import testcase

        return testcase.sharing(self._django.values())


def has_time(attempt: Attempt) -> bool:
    """Nobody waits for a step that hangs."""
    return time.monotonic() < attempt.deadline
