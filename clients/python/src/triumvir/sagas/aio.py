"""Sagas for programs with asyncio."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Any

from ..aio import AsyncTransaction, AsyncTriumvir, awaited
from ..context import inside
from ..steps import run_async
from .attempt import Attempt, Call, Context
from .base import BaseHandle, BaseSaga, End, SagaDescription
from .data import Duration, Key
from .plan import Decorator, Plan
from .worker import Worker, termination


class AsyncStep(AsyncTransaction, Context):
    """An attempt at a step: a transaction whose commit also moves the saga."""

    def __init__(self, client: AsyncTriumvir, attempt: Attempt) -> None:
        AsyncTransaction.__init__(self, client, attempt.transaction)
        Context.__init__(self, attempt.claim)


class AsyncSagaHandle(BaseHandle[AsyncTriumvir]):
    """One saga. Its methods are those of `SagaHandle`."""

    async def describe(self) -> SagaDescription:
        return await self._client._run(self._describe())

    async def wait(self, timeout: Duration | None = None) -> End:
        return await self._client._run(self._wait(timeout))

    async def signal(self, name: str, value: object = None) -> SagaDescription:
        return await self._client._run(self._signal(name, value))

    async def cancel(self) -> SagaDescription:
        return await self._client._run(self._cancel())


class AsyncSaga(BaseSaga[AsyncTriumvir]):
    """A kind of sagas. Its methods are those of `Saga`. A function that outlasts its attempt is cancelled."""

    def __init__(self, client: AsyncTriumvir, kind: str, within: Duration | None) -> None:
        super().__init__(client, Plan(kind, within, is_async=True))
        self.step: Decorator[AsyncStep, Awaitable[Any]] = Decorator(self._plan, "step")
        self.call: Decorator[Call, Awaitable[Any]] = Decorator(self._plan, "call")

    async def start(
        self, key: Key, input: object = None, transaction: AsyncTransaction | None = None
    ) -> AsyncSagaHandle:
        await self._client._run(self._start(key, input, transaction, can_wait=True))
        return self.handle(key)

    def handle(self, key: Key) -> AsyncSagaHandle:
        return AsyncSagaHandle(self, key)

    async def work(self, tasks: int = 8) -> None:
        """Runs steps until it is cancelled, or until SIGTERM. Only a second cancellation aborts the running ones."""
        worker = Worker(self._client, self._plan, tasks)
        with termination.stops(worker):
            async with self._working(worker):
                await self._client._run(worker.watch())

    def working(self, tasks: int = 8) -> AbstractAsyncContextManager[None]:
        return self._working(Worker(self._client, self._plan, tasks))

    @asynccontextmanager
    async def _working(self, worker: Worker) -> AsyncIterator[None]:
        with inside(None):
            tasks = [asyncio.ensure_future(self._serve(worker)) for _ in range(worker.size)]
        try:
            yield
        finally:
            worker.is_stopping = True
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _serve(self, worker: Worker) -> None:
        while attempt := await self._client._run(worker.next()):
            await self._supervise(attempt)

    async def _work_off(self) -> None:
        """Runs what is due."""
        worker = Worker(self._client, self._plan, 1)
        while attempt := await self._client._run(worker.claim(0)):
            await self._supervise(attempt)

    async def _supervise(self, attempt: Attempt) -> None:
        # In a task of its own, a step's `CancelledError` cannot be taken for that of the worker.
        task = asyncio.ensure_future(self._perform(attempt))
        why = "the worker was cancelled"
        try:
            await asyncio.wait([task], timeout=attempt.state.step_millis / 1000)
            why = "the attempt's time has passed"
            if not task.done() and attempt.state.phase != "open":
                await asyncio.wait([task])
        finally:
            if task.cancel(why):
                await asyncio.wait([task])

    async def _perform(self, attempt: Attempt) -> None:
        client = self._client
        try:
            async with client._committing(attempt.transaction):
                given = Call(attempt.claim) if attempt.is_call else AsyncStep(client, attempt)
                attempt.returned(await awaited(attempt.function(given)))
            await run_async(client._call_hooks(attempt.transaction))
        except (KeyboardInterrupt, GeneratorExit):
            raise
        except BaseException as error:
            attempt.log(error)
