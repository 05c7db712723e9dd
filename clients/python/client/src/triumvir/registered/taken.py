"""Refuses writes inside a transaction on connections that were taken from a guarded pool before it."""

from __future__ import annotations

import functools
import inspect
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any

from ..context import around, check_stray
from ..drivers.statements import may_write, text_of

# The public attributes with the class of a connection's cursors: that of the psycopgs, and that of the MySQL drivers.
HOOKS = ("cursor_factory", "cursorclass")
WITH_TEXT = ("execute", "executemany", "copy", "copy_expert", "stream")
WITHOUT_TEXT = ("copy_from", "callproc")


def watched(result: Any) -> Any:
    """`result` is a connection, or a coroutine or a context manager from `contextlib` that gives one."""
    if inspect.iscoroutine(result):
        return awaited(result)
    if type(result).__module__ == "contextlib" and hasattr(result, "gen"):
        return lent_async(result) if hasattr(result, "__aenter__") else lent(result)
    for hook in HOOKS:
        usual = getattr(result, hook, False)
        if usual is None and hasattr(result, "get_transaction_status"):
            with result.cursor() as cursor:
                usual = cursor.__class__
        if isinstance(usual, type) and not hasattr(usual, "triumvir_usual"):
            setattr(result, hook, refusing(usual))
    return result


def unwatch(connection: Any) -> None:
    """A branch has taken the connection."""
    for hook in HOOKS:
        factory = getattr(connection, hook, None)
        if isinstance(factory, type) and hasattr(factory, "triumvir_usual"):
            setattr(connection, hook, factory.triumvir_usual)


async def awaited(coroutine: Any) -> Any:
    return watched(await coroutine)


@contextmanager
def lent(manager: Any) -> Iterator[Any]:
    with manager as connection:
        yield watched(connection)


@asynccontextmanager
async def lent_async(manager: Any) -> AsyncIterator[Any]:
    async with manager as connection:
        yield watched(connection)


@functools.cache
def refusing(usual: type) -> type:
    methods = {name: checked(name, getattr(usual, name)) for name in WITH_TEXT + WITHOUT_TEXT if hasattr(usual, name)}
    kind: Any = type(usual)
    made: type = kind(usual.__name__, (usual,), {"__slots__": (), "triumvir_usual": usual, **methods})
    return made


def checked(name: str, method: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(method)
    def call(cursor: Any, /, *args: Any, **kwargs: Any) -> Any:
        if states := [entry.transaction._state for entry in around()]:
            statement = args[0] if args else kwargs.get("query") or kwargs.get("statement") or kwargs.get("sql")
            if name in WITHOUT_TEXT or may_write(text_of(statement, cursor), hasattr(cursor.connection, "cursorclass")):
                # The application may have passed this connection to a block, behind any proxy.
                passed = {participant for state in states for participant in [*state.visited]}
                check_stray("a connection that was taken from a guarded pool", passed)
        return method(cursor, *args, **kwargs)

    return call
