"""Code that runs with threads and with asyncio alike.

It is written as generators. They yield a step, and get its result or its error back. A step is one of the classes
below, or what a driver's method has returned: `yield connection.execute(…)`. With asyncio, that is awaited.
"""

import asyncio
import concurrent.futures
import contextvars
import functools
import inspect
import time
from collections.abc import Awaitable, Generator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from . import background

type Steps[T] = Generator[Any, Any, T]

# For how long a clean-up can delay a cancellation.
SHIELD_SECONDS = 5.0

# The event loop keeps only weak references to its tasks.
_tasks: set[asyncio.Future[Any]] = set()


class Step:
    def block(self) -> Any:
        raise NotImplementedError

    async def wait(self) -> Any:
        raise NotImplementedError


@dataclass
class Pause(Step):
    seconds: float

    def block(self) -> None:
        time.sleep(self.seconds)

    async def wait(self) -> None:
        await asyncio.sleep(self.seconds)


@dataclass
class Wait(Step):
    """Waits until one of the futures is done, or for some seconds."""

    futures: Sequence[concurrent.futures.Future[Any]]
    seconds: float | None

    def block(self) -> None:
        concurrent.futures.wait(self.futures, self.seconds, concurrent.futures.FIRST_COMPLETED)

    async def wait(self) -> None:
        loop, is_over = asyncio.get_running_loop(), asyncio.Event()

        def wake(_: object) -> None:
            # The loop may be closed.
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(is_over.set)

        for future in self.futures:
            future.add_done_callback(wake)
        timer = None if self.seconds is None else loop.call_later(self.seconds, is_over.set)
        try:
            await is_over.wait()
        finally:
            if timer:
                timer.cancel()


@dataclass
class Together(Step):
    """Runs steps in parallel, waits for all, and raises the first error. A cancellation does not stop them."""

    all: Sequence[Steps[None]]
    is_patient: bool = False
    """Whether a thread also waits for all after a signal, because it would use their connections next."""

    def block(self) -> None:
        calls = [functools.partial(contextvars.copy_context().run, run, steps) for steps in self.all[1:]]
        others = [background.submit(call) for call in calls]
        try:
            try:
                for steps in self.all[:1]:
                    run(steps)
            except Exception:
                concurrent.futures.wait(others)
                raise
            errors = [other.exception() for other in others]
        except BaseException:
            if self.is_patient:
                concurrent.futures.wait(others)
            raise
        raise_first(errors)

    async def wait(self) -> None:
        tasks = [spawn(run_async(steps)) for steps in self.all]
        raise_first(await asyncio.shield(asyncio.gather(*tasks, return_exceptions=True)))


@dataclass
class Beside(Step):
    """Runs steps in other threads or tasks, and waits for all of them, or for some seconds. Nothing stops them."""

    all: Sequence[Steps[None]]
    seconds: float

    def block(self) -> None:
        calls = [functools.partial(contextvars.copy_context().run, run, steps) for steps in self.all]
        concurrent.futures.wait([background.submit(call) for call in calls], self.seconds)

    async def wait(self) -> None:
        await asyncio.wait([spawn(run_async(steps)) for steps in self.all], timeout=self.seconds)


def spawn[T](work: Awaitable[T]) -> asyncio.Future[T]:
    """Starts a task that may outlive its caller."""
    _tasks.add(task := asyncio.ensure_future(work))
    task.add_done_callback(_tasks.discard)
    return task


def raise_first(errors: Sequence[BaseException | None]) -> None:
    for error in errors:
        if error is not None:
            raise error


def result_of(returned: Any) -> Steps[Any]:
    """What a method yields in the end, which returns a value, an awaitable or steps."""
    return (yield from returned) if inspect.isgenerator(returned) else (yield returned)


def run[T](steps: Steps[T]) -> T:
    """Runs the steps in this thread."""
    try:
        step = next(steps)
        while True:
            try:
                result = step.block() if issubclass(type(step), Step) else step
                if hasattr(type(result), "__await__"):
                    drop(result)
                    raise TypeError(
                        "this connection is for asyncio: use AsyncTriumvir and `async with`, or AsyncOutbox"
                    )
            except BaseException as error:
                step = steps.throw(error)
            else:
                step = steps.send(result)
    except StopIteration as end:
        value: T = end.value
        return value


async def run_async[T](steps: Steps[T]) -> T:
    """Runs the steps in this task."""
    try:
        step = next(steps)
        while True:
            try:
                result = step.wait() if issubclass(type(step), Step) else step
                if inspect.isawaitable(result):
                    result = await result
            except BaseException as error:
                step = steps.throw(error)
            else:
                step = steps.send(result)
    except StopIteration as end:
        value: T = end.value
        return value


async def clean_up(work: Awaitable[None], error: BaseException, seconds: float = 0) -> None:
    """Does the work that follows `error` to its end, however often this task is cancelled meanwhile."""
    task = asyncio.ensure_future(asyncio.wait_for(work, max(seconds, SHIELD_SECONDS)))
    cancelled = None
    while not task.done():
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError as cancellation:
            cancelled = cancellation
    try:
        with suppress(asyncio.TimeoutError, asyncio.CancelledError):
            task.result()
    finally:
        if cancelled and not isinstance(error, asyncio.CancelledError):
            raise cancelled from error


def drop(unused: object) -> None:
    """Spares the user a warning about a coroutine that was never awaited."""
    if inspect.iscoroutine(unused):
        unused.close()


def running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
