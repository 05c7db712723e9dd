"""Sagas for programs with threads."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from typing import Any

from ..client import Transaction, Triumvir
from ..decorating import finished
from ..steps import run
from .attempt import Attempt, Call, Context
from .base import BaseHandle, BaseSaga, End, SagaDescription
from .data import Duration, Key
from .plan import Decorator, Plan
from .worker import Worker, termination


class Step(Transaction, Context):
    """An attempt at a step: a transaction whose commit also moves the saga."""

    def __init__(self, client: Triumvir, attempt: Attempt) -> None:
        Transaction.__init__(self, client, attempt.transaction)
        Context.__init__(self, attempt.claim)


class SagaHandle(BaseHandle[Triumvir]):
    """One saga. Every call is idempotent, so it can be retried after `Unknown`."""

    def describe(self) -> SagaDescription:
        """Where it is now."""
        return self._client._run(self._describe())

    def wait(self, timeout: Duration | None = None) -> End:
        """Waits until it is `done` or `undone`, also while it is stuck. Raises `TimeoutError` after `timeout`."""
        return self._client._run(self._wait(timeout))

    def signal(self, name: str, value: object = None) -> SagaDescription:
        """Gives the wait `name` its result, even before the saga reaches it. The first signal wins."""
        return self._client._run(self._signal(name, value))

    def cancel(self) -> SagaDescription:
        """Undoes it, unless the running attempt takes it past its pivot. After the pivot, raises `Refused`."""
        return self._client._run(self._cancel())


class Saga(BaseSaga[Triumvir]):
    """A kind of sagas. Its steps run in the order in which they are declared. Only workers need them."""

    def __init__(self, client: Triumvir, kind: str, within: Duration | None) -> None:
        super().__init__(client, Plan(kind, within, is_async=False))
        self.step: Decorator[Step, Any] = Decorator(self._plan, "step")
        """Decorates a transaction, which commits exactly once."""
        self.call: Decorator[Call, Any] = Decorator(self._plan, "call")
        """Decorates a call of an ordinary API, which is made at least once."""

    def start(self, key: Key, input: object = None, transaction: Transaction | None = None) -> SagaHandle:
        """Starts a saga, or finds the one with this key and input.

        With `transaction`, or inside one, the start is sent with the commit, and holds only if that succeeds.
        """
        self._client._run(self._start(key, input, transaction, can_wait=False))
        return self.handle(key)

    def handle(self, key: Key) -> SagaHandle:
        """The saga with this key. It sends no request."""
        return SagaHandle(self, key)

    def work(self, threads: int = 8) -> None:
        """Runs steps until Ctrl-C or SIGTERM. These end the program when the running steps have ended."""
        worker = Worker(self._client, self._plan, threads)
        with termination.stops(worker), self._working(worker):
            self._client._run(worker.watch())

    def working(self, threads: int = 8) -> AbstractContextManager[None]:
        """Runs steps in the background of a `with` block. Its end waits for the running ones."""
        return self._working(Worker(self._client, self._plan, threads))

    @contextmanager
    def _working(self, worker: Worker) -> Iterator[None]:
        started = []
        try:
            for number in range(worker.size):
                name = f"triumvir-{self._plan.kind}-{number}"
                thread = threading.Thread(target=self._serve, args=[worker], name=name, daemon=True)
                thread.start()
                started.append(thread)
            yield
        finally:
            worker.is_stopping = True
            for thread in started:
                thread.join()

    def _serve(self, worker: Worker) -> None:
        while attempt := self._client._run(worker.next()):
            try:
                self._perform(attempt)
            except BaseException as error:
                attempt.log(error)
                close_django_connections()
        close_django_connections()

    def _work_off(self) -> None:
        """Runs what is due, in this thread."""
        worker = Worker(self._client, self._plan, 1)
        while attempt := self._client._run(worker.claim(0)):
            try:
                self._perform(attempt)
            except Exception as error:
                attempt.log(error)

    def _perform(self, attempt: Attempt) -> None:
        client = self._client
        with client._committing(attempt.transaction), watching_django(attempt):
            given = Call(attempt.claim) if attempt.is_call else Step(client, attempt)
            attempt.returned(finished(attempt.function(given)))
        run(client._call_hooks(attempt.transaction))


def watching_django(attempt: Attempt) -> AbstractContextManager[None]:
    if attempt.is_call or "django.db" not in sys.modules:
        return nullcontext()
    from ..django.autocommit import refusing_autocommit

    return refusing_autocommit(attempt.state)


def close_django_connections() -> None:
    """Outside a request, Django would keep a thread's broken connection for ever."""
    if django := sys.modules.get("django.db"):
        with suppress(Exception):
            django.connections.close_all()
