"""Refuses writes inside a transaction on connections that were taken from a guarded pool before it."""

import functools
import inspect
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any

from ..sql.scanner import may_write, text_of
from ..transactions.context import around, check_stray

# The public attributes with the class of a connection's cursors: that of the psycopgs, and that of the MySQL drivers.
HOOKS = ("cursor_factory", "cursorclass")
# The methods of cursors, and those of asyncpg's connections.
WITH_TEXT = ("execute", "executemany", "copy", "copy_expert", "stream")
WITH_TEXT_IN_ASYNCPG = ("execute", "executemany", "fetch", "fetchval", "fetchrow", "fetchmany", "prepare", "cursor")
WITHOUT_TEXT = ("copy_from", "callproc", "copy_to_table", "copy_records_to_table")
# What they call their first parameter.
TEXT_NAMES = ("query", "statement", "sql", "command")


def watched(result: Any) -> Any:
    """`result` is a connection, or a coroutine or a context manager from `contextlib` or asyncpg that gives one."""
    if inspect.iscoroutine(result):
        return awaited(result)
    if type(result).__module__ == "contextlib" and hasattr(result, "gen"):
        return lent_async(result) if hasattr(result, "__aenter__") else lent(result)
    if type(result).__module__ == "asyncpg.pool" and inspect.isawaitable(result):
        return Acquiring(result)
    if (own := of_asyncpg(result)) and not hasattr(own, "triumvir_usual"):
        own.__class__ = refusing(own.__class__, WITH_TEXT_IN_ASYNCPG)
    for hook in HOOKS:
        usual = getattr(result, hook, False)
        if usual is None and hasattr(result, "get_transaction_status"):
            with result.cursor() as cursor:
                usual = cursor.__class__
        if isinstance(usual, type) and not hasattr(usual, "triumvir_usual"):
            setattr(result, hook, refusing(usual, WITH_TEXT))
    return result


def unwatch(connection: Any) -> None:
    """A branch has taken the connection."""
    for hook in HOOKS:
        factory = getattr(connection, hook, None)
        if isinstance(factory, type) and hasattr(factory, "triumvir_usual"):
            setattr(connection, hook, factory.triumvir_usual)
    if hasattr(connection, "triumvir_usual") and (own := of_asyncpg(connection)):
        own.__class__ = own.triumvir_usual


def of_asyncpg(connection: Any) -> Any:
    """The connection of asyncpg behind all proxies, if any. It has no hook, and its pool takes back no other proxy."""
    if not (asyncpg := sys.modules.get("asyncpg")):
        return None
    connection = inspect.unwrap(connection)
    if type(connection) is asyncpg.pool.PoolConnectionProxy:
        connection = inspect.unwrap(connection._con)
    return connection if issubclass(type(connection), asyncpg.Connection) else None


class Acquiring:
    """What asyncpg's `acquire` returns, for `await` or `async with`."""

    def __init__(self, usual: Any) -> None:
        self._usual = usual

    def __getattr__(self, name: str) -> Any:
        return getattr(self._usual, name)

    def __await__(self) -> Any:
        return awaited(self._usual).__await__()

    async def __aenter__(self) -> Any:
        return watched(await self._usual.__aenter__())

    async def __aexit__(self, *error: object) -> Any:
        return await self._usual.__aexit__(*error)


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
def refusing(usual: type, with_text: tuple[str, ...]) -> type:
    methods = {name: checked(name, getattr(usual, name)) for name in with_text + WITHOUT_TEXT if hasattr(usual, name)}
    kind: Any = type(usual)
    made: type = kind(usual.__name__, (usual,), {"__slots__": (), "triumvir_usual": usual, **methods})
    return made


def checked(name: str, method: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(method)
    def call(target: Any, /, *args: Any, **kwargs: Any) -> Any:
        if any(around()):
            statement = args[0] if args else next(filter(None, map(kwargs.get, TEXT_NAMES)), None)
            is_mysql = hasattr(getattr(target, "connection", None), "cursorclass")
            if name in WITHOUT_TEXT or may_write(text_of(statement, target), is_mysql):
                check_stray("a connection that was taken from a guarded pool")
        return method(target, *args, **kwargs)

    return call
