"""Sagas for programs with asyncio."""

import asyncio
import contextvars
import sys
import threading
import traceback
from collections.abc import AsyncIterator, Awaitable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from typing import Any, overload

from ..aio import AsyncTransaction, AsyncTriumvir, awaited
from ..cluster.data import Duration, Key
from ..registered.block import Block
from ..steps import run_async
from ..transactions.context import inside
from . import local
from .arguments import AsyncCall, Context
from .attempt import Attempt
from .base import BaseHandle, BaseSaga, End
from .claims import LEASE, LEASE_MAX
from .description import Overlap, SagaDescription, Schedule
from .keeper import Slot
from .plan import Decorator, LocalDecorator, Plan
from .worker import Worker, termination, watching_django


class AsyncStep(AsyncTransaction, Context):
    """An attempt at a step: a transaction whose commit also moves the saga, or that of a local step."""

    def __init__(self, client: AsyncTriumvir, attempt: Attempt) -> None:
        AsyncTransaction.__init__(self, client, attempt.work)
        Context.__init__(self, attempt)


class AsyncSagaHandle(BaseHandle[AsyncTriumvir]):
    """One saga. Its methods are those of `SagaHandle`."""

    async def describe(self) -> SagaDescription:
        return await run_async(self._describe())

    async def wait(self, timeout: Duration | None = None) -> End:
        return await run_async(self._wait(timeout))

    @overload
    async def signal(
        self, name: str, value: object = None, *, id: Key | None = None, transaction: None = None
    ) -> SagaDescription: ...

    @overload
    async def signal(
        self, name: str, value: object = None, *, id: Key | None = None, transaction: AsyncTransaction
    ) -> None: ...

    async def signal(
        self, name: str, value: object = None, *, id: Key | None = None, transaction: AsyncTransaction | None = None
    ) -> SagaDescription | None:
        return await run_async(self._signal(name, value, id, transaction))

    async def cancel(self) -> SagaDescription:
        return await run_async(self._cancel())


class AsyncSaga(BaseSaga[AsyncTriumvir]):
    """A kind of sagas. Its methods are those of `Saga`. A function that outlasts its attempt is cancelled."""

    def __init__(self, client: AsyncTriumvir, plan: Plan) -> None:
        super().__init__(client, plan)
        self.step: Decorator[AsyncStep, Awaitable[Any]] = Decorator(self._plan, "step")
        self.call: Decorator[AsyncCall, Awaitable[Any]] = Decorator(self._plan, "call")
        self.local: LocalDecorator[AsyncStep, Awaitable[Any]] = LocalDecorator(self._plan)

    async def start(
        self, key: Key, input: object = None, transaction: AsyncTransaction | None = None
    ) -> AsyncSagaHandle:
        await run_async(self._start(key, input, transaction, can_wait=True))
        return self.handle(key)

    async def signal_or_start(
        self,
        key: Key,
        name: str,
        value: object = None,
        *,
        input: object = None,
        id: Key | None = None,
        transaction: AsyncTransaction | None = None,
    ) -> AsyncSagaHandle:
        saga = self.handle(key)
        await run_async(saga._signal(name, value, id, transaction, input))
        return saga

    async def find(
        self, prefix: str = "", *, limit: int = 100, after: SagaDescription | None = None
    ) -> list[SagaDescription]:
        return await run_async(self._find(prefix, limit, after))

    async def schedule(
        self,
        name: str,
        cron: str,
        *,
        zone: str = "UTC",
        input: object = None,
        overlap: Overlap | None = None,
        catch_up: Duration | None = None,
    ) -> Schedule:
        return await run_async(self._schedule(name, cron, zone, input, overlap, catch_up))

    async def pause_schedule(self, name: str) -> None:
        await run_async(self._pause_schedule(name, is_paused=True))

    async def resume_schedule(self, name: str) -> None:
        await run_async(self._pause_schedule(name, is_paused=False))

    async def unschedule(self, name: str) -> None:
        await run_async(self._unschedule(name))

    async def schedules(self) -> list[Schedule]:
        return await run_async(self._schedules())

    def handle(self, key: Key) -> AsyncSagaHandle:
        return AsyncSagaHandle(self, key)

    async def work(self, tasks: int = 8, *, worker: str | None = None, lease: Duration = LEASE) -> None:
        """Runs steps until it is cancelled, or until SIGTERM. Only a second cancellation aborts the running ones."""
        own = Worker(self._client, self._plan, tasks, worker, lease)
        with termination.stops(own):
            async with self._working(own):
                await run_async(own.watch())

    def working(
        self, tasks: int = 8, *, worker: str | None = None, lease: Duration = LEASE
    ) -> AbstractAsyncContextManager[None]:
        return self._working(Worker(self._client, self._plan, tasks, worker, lease))

    @asynccontextmanager
    async def _working(self, worker: Worker) -> AsyncIterator[None]:
        loop, slots = asyncio.get_running_loop(), worker.keeper.slots
        tasks: set[asyncio.Task[None]] = set()
        with inside(None):
            context = contextvars.copy_context()

        def add_slot() -> None:
            slots.append(slot := TaskSlot())
            tasks.add(task := context.run(loop.create_task, self._serve(worker, slot)))
            task.add_done_callback(tasks.remove)
            task.add_done_callback(lambda _: slots.remove(slot))

        with worker.keeper.keeping(lambda: loop.call_soon_threadsafe(add_slot)):
            for _ in range(worker.size):
                add_slot()
            try:
                yield
            finally:
                try:
                    await run_async(worker.stop())
                except asyncio.CancelledError:
                    for task in tasks:
                        task.cancel()
                    await run_async(worker.stop())
                    raise

    async def _serve(self, worker: Worker, slot: TaskSlot) -> None:
        while attempt := await run_async(worker.next(slot)):
            await self._supervise(worker, slot, attempt)
            worker.sweep(attempt, lambda steps: asyncio.run_coroutine_threadsafe(run_async(steps), slot.loop))

    async def _work_off(self) -> None:
        """Runs what is due."""
        worker, slot = Worker(self._client, self._plan, 1, None, LEASE_MAX), TaskSlot()
        worker.keeper.slots.append(slot)
        with worker.keeper.keeping(lambda: None):
            while attempt := slot.attempt or await run_async(worker.claim(slot, 0)):
                await self._supervise(worker, slot, attempt)

    async def _supervise(self, worker: Worker, slot: TaskSlot, attempt: Attempt) -> None:
        # In a task of its own, a step's `CancelledError` cannot be taken for that of the worker.
        with attempt.traced():
            slot.task = task = asyncio.ensure_future(self._perform(worker, slot, attempt))
        try:
            await asyncio.wait([task])
        finally:
            if task.cancel("the worker was cancelled"):
                await asyncio.wait([task])
            # The task may have been cancelled before its start.
            worker.finish(slot, attempt)

    async def _perform(self, worker: Worker, slot: Slot, attempt: Attempt) -> None:
        client = self._client

        async def work_locally(block: Block) -> None:
            async with block._async_entered() as handle:
                with watching_django(attempt, handle, is_async=True):
                    attempt.returned(await awaited(attempt.call(AsyncStep(client, attempt), handle)))

        async def work() -> None:
            async with client._committing(attempt.transaction):
                if attempt.database is not None:
                    await run_async(local.perform(worker.databases[attempt.database], attempt, work_locally))
                else:
                    await run_async(attempt.take_turn())
                    given = AsyncCall(client._sagas, attempt) if attempt.is_call else AsyncStep(client, attempt)
                    with watching_django(attempt, is_async=True):
                        attempt.returned(await awaited(attempt.call(given)))
                worker.ask_for_next(slot, attempt)

        try:
            async with client._calling_hooks(attempt.work):
                try:
                    with attempt.ending_turn():
                        await work()
                finally:
                    worker.finish(slot, attempt)
        except KeyboardInterrupt, GeneratorExit:
            raise
        except BaseException as error:
            attempt.log(error)


class TaskSlot(Slot):
    grace = 1.0

    def __init__(self) -> None:
        super().__init__()
        self.loop, self._thread = asyncio.get_running_loop(), threading.get_ident()
        self.task: asyncio.Task[None] | None = None

    def stack(self) -> str:
        coroutine: Any = self.task and self.task.get_coro()
        if getattr(coroutine, "cr_running", False):
            # It blocks the event loop.
            return "".join(traceback.format_stack(sys._current_frames().get(self._thread)))
        frames = []
        while frame := getattr(coroutine, "cr_frame", None):
            frames.append((frame, frame.f_lineno))
            coroutine = coroutine.cr_await
        return "".join(traceback.StackSummary.extract(iter(frames)).format())

    def interrupt(self, attempt: Attempt) -> None:
        def cancel() -> None:
            if self.task and self.attempt is attempt and attempt.is_working():
                self.task.cancel(attempt.overdue)

        # The loop may be closed.
        with suppress(RuntimeError):
            self.loop.call_soon_threadsafe(cancel)
