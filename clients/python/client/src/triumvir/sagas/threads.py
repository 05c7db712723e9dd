"""Sagas for programs with threads."""

import itertools
import sys
import threading
import traceback
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import AbstractContextManager, contextmanager, suppress
from typing import Any, overload

from .. import background
from ..client import Transaction, Triumvir
from ..cluster.data import Duration, Key
from ..registered.block import Block
from ..registered.overdue import take_away
from ..steps import Steps, run
from ..transactions.decorating import finished
from . import local
from .arguments import Call, Context
from .attempt import Attempt
from .base import BaseHandle, BaseSaga, End
from .claims import LEASE, LEASE_MAX
from .description import Overlap, SagaDescription, Schedule
from .keeper import Slot
from .plan import Decorator, LocalDecorator, Plan
from .worker import Worker, termination, watching_django


class Step(Transaction, Context):
    """An attempt at a step: a transaction whose commit also moves the saga, or that of a local step."""

    def __init__(self, client: Triumvir, attempt: Attempt) -> None:
        Transaction.__init__(self, client, attempt.work)
        Context.__init__(self, attempt)


class SagaHandle(BaseHandle[Triumvir]):
    """One saga. Every call is idempotent, so it can be retried after `Unknown`. A signal needs an `id` for that."""

    def describe(self) -> SagaDescription:
        """Where it is now."""
        return run(self._describe())

    def wait(self, timeout: Duration | None = None) -> End:
        """Waits until it is `done` or `undone`, also while it is stuck.

        Raises `TimeoutError` after `timeout`, and `Terminated` if an operator has ended it.
        """
        return run(self._wait(timeout))

    @overload
    def signal(
        self, name: str, value: object = None, *, id: Key | None = None, transaction: None = None
    ) -> SagaDescription: ...

    @overload
    def signal(self, name: str, value: object = None, *, id: Key | None = None, transaction: Transaction) -> None: ...

    def signal(
        self, name: str, value: object = None, *, id: Key | None = None, transaction: Transaction | None = None
    ) -> SagaDescription | None:
        """Sends a signal, even before the saga reaches its wait. The saga ignores one whose `id` it has had.

        It is sent at once, also inside a transaction. With `transaction`, it arrives if and only if that commits.
        If that is a step, and the saga does not take the signal, the step can catch `Refused` and still commit.
        """
        return run(self._signal(name, value, id, transaction))

    def cancel(self) -> SagaDescription:
        """Undoes it, or raises `Refused` if it is too late. The answer's `cancel` says whether that is certain."""
        return run(self._cancel())


class Saga(BaseSaga[Triumvir]):
    """A kind of sagas. Its steps run in their order, unless one chooses the next. Only workers need them."""

    def __init__(self, client: Triumvir, plan: Plan) -> None:
        super().__init__(client, plan)
        self.step: Decorator[Step, Any] = Decorator(self._plan, "step")
        """Decorates a transaction, which commits exactly once."""
        self.call: Decorator[Call, Any] = Decorator(self._plan, "call")
        """Decorates a call of an ordinary API, which is made at least once."""
        self.local: LocalDecorator[Step, Any] = LocalDecorator(self._plan)
        """Decorates work in one database, which is an ordinary commit, and takes effect exactly once."""

    def start(self, key: Key, input: object = None, transaction: Transaction | None = None) -> SagaHandle:
        """Starts a saga, or finds the one with this key and input.

        With `transaction`, or inside one, the start is sent with the commit, and holds only if that succeeds.
        """
        run(self._start(key, input, transaction, can_wait=False))
        return self.handle(key)

    def signal_or_start(
        self,
        key: Key,
        name: str,
        value: object = None,
        *,
        input: object = None,
        id: Key | None = None,
        transaction: Transaction | None = None,
    ) -> SagaHandle:
        """Starts a saga unless it exists, whatever its input is, and signals it. See `SagaHandle.signal`."""
        saga = self.handle(key)
        run(saga._signal(name, value, id, transaction, input))
        return saga

    def find(
        self, prefix: str = "", *, limit: int = 100, after: SagaDescription | None = None
    ) -> list[SagaDescription]:
        """Returns the sagas whose keys begin with `prefix`, newest first, also ended ones, without their values.

        For the next page, pass the last one as `after`.
        """
        return run(self._find(prefix, limit, after))

    def schedule(
        self,
        name: str,
        cron: str,
        *,
        zone: str = "UTC",
        input: object = None,
        overlap: Overlap | None = None,
        catch_up: Duration | None = None,
    ) -> Schedule:
        """Lets the cluster start one saga for each time of `cron`. To declare the same again changes nothing.

        - `overlap`: while its earlier saga is open, `"skip"` leaves a time out, `"wait"` delays it, and `"allow"`
          starts its saga all the same. By default a schedule keeps its policy, and a new one allows overlap.
        - `catch_up`: a time is left out if its saga would start later than this, as after an outage.
        """
        return run(self._schedule(name, cron, zone, input, overlap, catch_up))

    def pause_schedule(self, name: str) -> None:
        """The schedule starts no sagas until it is resumed, even if it is declared again."""
        run(self._pause_schedule(name, is_paused=True))

    def resume_schedule(self, name: str) -> None:
        """The schedule's times count from now again. Those of the pause are left out."""
        run(self._pause_schedule(name, is_paused=False))

    def unschedule(self, name: str) -> None:
        """Removes a schedule, if it exists. The sagas that it has started go on."""
        run(self._unschedule(name))

    def schedules(self) -> list[Schedule]:
        """Those of this kind."""
        return run(self._schedules())

    def handle(self, key: Key) -> SagaHandle:
        """The saga with this key. It sends no request."""
        return SagaHandle(self, key)

    def work(self, threads: int = 8, *, worker: str | None = None, lease: Duration = LEASE) -> None:
        """Runs steps until Ctrl-C or SIGTERM. These end the program when the running steps have ended.

        - `worker`: the name that operators see. By default the host's name and the process id.
        - `lease`: if this process dies or freezes, another worker gets its attempts after this time.
        """
        own = Worker(self._client, self._plan, threads, worker, lease)
        with termination.stops(own), self._working(own):
            run(own.watch())

    def working(
        self, threads: int = 8, *, worker: str | None = None, lease: Duration = LEASE
    ) -> AbstractContextManager[None]:
        """Runs steps in the background of a `with` block. Its end waits for the running ones."""
        return self._working(Worker(self._client, self._plan, threads, worker, lease))

    @contextmanager
    def _working(self, worker: Worker) -> Iterator[None]:
        numbers = itertools.count()

        def add_slot() -> None:
            slot, name = ThreadSlot(), f"triumvir-{self._plan.kind}-{next(numbers)}"
            slot.thread = threading.Thread(target=self._serve, args=[worker, slot], name=name, daemon=True)
            worker.keeper.slots.append(slot)
            try:
                slot.thread.start()
            except RuntimeError:
                worker.keeper.slots.remove(slot)
                raise

        with worker.keeper.keeping(add_slot):
            try:
                for _ in range(worker.size):
                    add_slot()
                yield
            finally:
                run(worker.stop())

    def _serve(self, worker: Worker, slot: Slot) -> None:
        try:
            while attempt := run(worker.next(slot)):
                try:
                    self._perform(worker, slot, attempt)
                except BaseException as error:
                    attempt.log(error)
                    close_django_connections()
                worker.sweep(attempt, in_background)
        finally:
            close_django_connections()
            worker.keeper.slots.remove(slot)

    def _work_off(self) -> None:
        """Runs what is due, in this thread."""
        worker, slot = Worker(self._client, self._plan, 1, None, LEASE_MAX), ThreadSlot()
        while attempt := slot.attempt or run(worker.claim(slot, 0)):
            try:
                self._perform(worker, slot, attempt)
            except Exception as error:
                attempt.log(error)

    def _perform(self, worker: Worker, slot: Slot, attempt: Attempt) -> None:
        client = self._client

        def work_locally(block: Block) -> None:
            with block._entered() as handle, watching_django(attempt, handle):
                attempt.returned(finished(attempt.call(Step(client, attempt), handle)))

        with attempt.traced(), client._calling_hooks(attempt.work), attempt.ending_turn():
            try:
                with client._committing(attempt.transaction):
                    if attempt.database is not None:
                        run(local.perform(worker.databases[attempt.database], attempt, work_locally))
                    else:
                        run(attempt.take_turn())
                        with watching_django(attempt):
                            given = Call(client._sagas, attempt) if attempt.is_call else Step(client, attempt)
                            attempt.returned(finished(attempt.call(given)))
                    worker.ask_for_next(slot, attempt)
            finally:
                worker.finish(slot, attempt)


class ThreadSlot(Slot):
    thread: threading.Thread

    def stack(self) -> str:
        frame = sys._current_frames().get(self.thread.ident or 0)
        return "".join(traceback.format_stack(frame)) if frame else ""

    def interrupt(self, attempt: Attempt) -> None:
        """A thread cannot be stopped, but it can lose its locks and connections."""
        for held in [*attempt.work._state.databases.held.values()]:
            in_background(take_away(held))


def in_background(steps: Steps[None]) -> Future[None]:
    def perform() -> None:
        try:
            run(steps)
        finally:
            close_django_connections()

    return background.submit(perform)


def close_django_connections() -> None:
    """Outside a request, Django would keep a thread's broken connection for ever."""
    if django := sys.modules.get("django.db"):
        with suppress(Exception):
            django.connections.close_all()
