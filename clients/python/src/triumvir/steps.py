"""Code that runs with threads and with asyncio alike.

It is written as generators. They yield a step, and get its result or its error back. A step is something for the
cluster, or what a driver's method has returned: `yield connection.execute(…)`. With asyncio, that is awaited.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Generator
from contextlib import suppress
from typing import Any, TypeVar

T = TypeVar("T")
Steps = Generator[Any, Any, T]

# For how long a clean-up can delay a cancellation.
SHIELD_SECONDS = 5.0


def same(step: Any) -> Any:
    return step


def run(steps: Steps[T], do: Callable[[Any], Any] = same) -> T:
    """Runs the steps in this thread."""
    try:
        step = next(steps)
        while True:
            try:
                result = do(step)
                if hasattr(type(result), "__await__"):
                    drop(result)
                    raise TypeError("this connection is for asyncio: use AsyncTriumvir and `async with`")
            except BaseException as error:
                step = steps.throw(error)
            else:
                step = steps.send(result)
    except StopIteration as end:
        value: T = end.value
        return value


async def run_async(steps: Steps[T], do: Callable[[Any], Any] = same) -> T:
    """Runs the steps in this task."""
    try:
        step = next(steps)
        while True:
            try:
                result = do(step)
                if inspect.isawaitable(result):
                    result = await result
            except BaseException as error:
                step = steps.throw(error)
            else:
                step = steps.send(result)
    except StopIteration as end:
        value: T = end.value
        return value


async def clean_up(work: Awaitable[None], error: BaseException) -> None:
    """Does the work that follows `error` to its end, however often this task is cancelled meanwhile."""
    task = asyncio.ensure_future(asyncio.wait_for(work, SHIELD_SECONDS))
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
