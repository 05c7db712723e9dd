"""What `at` hands out for psycopg, psycopg2, asyncpg, PyMySQL and mysqlclient: proxies that show each statement."""

import functools
import inspect
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from ..causes import MYSQL_DRIVERS, mysql_number
from ..sql.mistakes import CLOSED
from ..sql.scanner import text_of
from ..steps import Steps, run, run_async
from .block import Block, Savepoint

# The methods that run a statement: those whose first argument is its text, and the others.
WITH_TEXT = {
    *("execute", "executemany", "executescript", "query", "copy_expert"),
    *("fetch", "fetchval", "fetchrow", "fetchmany", "prepare", "copy_from_query"),
}
WITHOUT_TEXT = {"callproc", "copy_from", "copy_to", "copy_to_table", "copy_from_table", "copy_records_to_table"}
TEXT_NAMES = ("query", "command", "sql", "operation")
# Those that return something which runs it later.
DEFERRED = {"copy", "stream", "pipeline", "lobject"}
# Those of a cursor that can meet the error of a statement which has seemed to succeed.
READING = {"fetchone", "fetchmany", "fetchall", "nextset", "close"}


class Proxy:
    """Stands for an object of the driver."""

    __slots__ = ("_block", "_connection", "_target")
    _block: Block
    _connection: Any
    _target: Any

    def __init__(self, target: Any, block: Block, connection: Any = None) -> None:
        for name, value in zip(Proxy.__slots__, (block, connection or self, target)):
            object.__setattr__(self, name, value)

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        return self._target.__class__

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._target, name, value)

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._target, name)
        if name == "connection":
            return self._connection
        if name == "lock" and hasattr(self._target, "pgconn"):
            return Lock(value, self._block)
        return self._method(name, value) if callable(value) else value

    def _method(self, name: str, method: Callable[..., Any]) -> Callable[..., Any]:
        if name in WITH_TEXT or name in WITHOUT_TEXT:
            return functools.partial(self._send, method, name in WITH_TEXT)
        return functools.partial(self._defer, method) if name in DEFERRED else method

    def _send(self, method: Callable[..., Any], has_text: bool, /, *args: Any, **kwargs: Any) -> Any:
        name = next(filter(kwargs.__contains__, TEXT_NAMES), None) if has_text and not args else None
        if name:
            args = (kwargs.pop(name),)
        text = text_of(args[0], self._target) if has_text and args else ""
        # asyncpg takes each value as an argument.
        is_listed = hasattr(self._target, "fetchval")
        values = args[1:] if is_listed else args[1] if args[1:] else kwargs.get("params") or kwargs.get("vars")

        def send(instead: str) -> Any:
            return method(*args, **kwargs) if instead is text else method(instead, *args[1:], **kwargs)

        def steps() -> Steps[Any]:
            return self._wrapped((yield from self._block._execute(text, send, values)))

        return self._block._run(steps())

    def _defer(self, method: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        block = self._block
        block._check()
        block._watch.touch()
        if block._held.needs_pooler:
            first = block._exclusively(block._watch.reach_pooler())
            if block._is_async:
                made = method(*args, **kwargs)
                return entered_after(first, made) if hasattr(made, "__aenter__") else rows_after(first, made)
            run(first)
        return method(*args, **kwargs)

    def _wrapped(self, result: Any) -> Any:
        if result is self._target:
            return self
        kind = Cursor if hasattr(result, "fetchone") else Prepared if hasattr(result, "get_query") else None
        return kind(result, self._block, self._connection) if kind else result


@asynccontextmanager
async def entered_after(first: Steps[None], manager: Any) -> AsyncIterator[Any]:
    await run_async(first)
    async with manager as entered:
        yield entered


async def rows_after(first: Steps[None], rows: Any) -> AsyncIterator[Any]:
    try:
        await run_async(first)
        async for row in rows:
            yield row
    finally:
        await rows.aclose()


class Lock:
    """A cursor that is made by hand, as in `ClientCursor(handle)`, takes psycopg's lock before each statement."""

    def __init__(self, lock: Any, block: Block) -> None:
        self._lock, self._block = lock, block

    def _check(self) -> Any:
        return self._block._run(self._block._exclusively(self._block._watch.before_unseen()))

    def __enter__(self) -> Any:
        self._check()
        return self._lock.__enter__()

    def __exit__(self, *error: object) -> Any:
        return self._lock.__exit__(*error)

    async def __aenter__(self) -> Any:
        await self._check()
        return await self._lock.__aenter__()

    async def __aexit__(self, *error: object) -> Any:
        return await self._lock.__aexit__(*error)


class Prepared(Proxy):
    """A prepared statement of asyncpg."""

    __slots__ = ()

    def _method(self, name: str, method: Callable[..., Any]) -> Callable[..., Any]:
        if name == "cursor":
            return functools.partial(self._defer, method)
        return functools.partial(self._send, method, False) if name in WITH_TEXT else method


class Cursor(Proxy):
    __slots__ = ()

    def _method(self, name: str, method: Callable[..., Any]) -> Callable[..., Any]:
        return functools.partial(self._read, method) if name in READING else super()._method(name, method)

    def _read(self, method: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        try:
            # Even to close, MySQL's cursors read from the connection, which another thread may be using.
            is_mysql = any(kind.__module__.startswith(MYSQL_DRIVERS) for kind in type(self._target).__mro__)
            if is_mysql and not self._block._is_async:
                return self._block._between_statements(lambda: method(*args, **kwargs))
            return method(*args, **kwargs)
        except Exception as error:
            # PostgreSQL itself fails the transaction.
            if mysql_number(error):
                self._block._watch.failed(error)
            raise

    def __iter__(self) -> Any:
        return iter(self._target)

    def __next__(self) -> Any:
        return next(self._target)

    def __aiter__(self) -> Any:
        return self._target.__aiter__()

    def __enter__(self) -> Cursor:
        self._target.__enter__()
        return self

    def __exit__(self, *error: object) -> Any:
        return self._read(self._target.__exit__, *error)

    async def __aenter__(self) -> Cursor:
        await self._target.__aenter__()
        return self

    async def __aexit__(self, *error: object) -> Any:
        return await self._target.__aexit__(*error)


class Connection(Proxy):
    """`transaction()`, `with connection:` and `begin()` open savepoints. The package closes the connection."""

    __slots__ = ("_savepoints",)
    _savepoints: list[Savepoint]

    def __init__(self, target: Any, block: Block) -> None:
        super().__init__(target, block)
        object.__setattr__(self, "_savepoints", [])

    def _method(self, name: str, method: Callable[..., Any]) -> Callable[..., Any]:
        block = self._block
        if name in ("begin", "commit", "rollback"):
            return lambda: block._run(block._exclusively(self._control(name)))
        if name in ("close", "terminate", "connect", "reset"):
            return lambda *_, **__: block._run(self._closed()) if inspect.iscoroutinefunction(method) else self._note()
        if name == "ping":
            # On a new connection, the rest of the block would commit by itself.
            return lambda *_, **__: method(False)
        if name == "transaction":
            return self._transaction
        return functools.partial(self._cursor, method) if name == "cursor" else super()._method(name, method)

    def _control(self, name: str) -> Steps[None]:
        watch = self._block._watch
        yield from watch.own((yield from watch.before(name, self._block)))

    def _note(self) -> None:
        self._block._watch.note(CLOSED)

    def _closed(self) -> Steps[None]:
        self._note()
        yield from ()

    def _transaction(self, savepoint_name: str | None = None, force_rollback: bool = False, **options: Any) -> Any:
        return Savepoint(self._block, options.get("isolation"), force_rollback)

    def _cursor(self, method: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        # That of asyncpg has its query already.
        if hasattr(self._target, "fetchval"):
            return self._defer(method, *args, **kwargs)
        return Cursor(method(*args, **kwargs), self._block, self)

    def __enter__(self) -> Connection:
        self._savepoints.append(Savepoint(self._block).__enter__())
        return self

    def __exit__(self, *error: Any) -> bool:
        return self._savepoints.pop().__exit__(*error)

    async def __aenter__(self) -> Connection:
        self._savepoints.append(await Savepoint(self._block).__aenter__())
        return self

    async def __aexit__(self, *error: Any) -> bool:
        return await self._savepoints.pop().__aexit__(*error)
