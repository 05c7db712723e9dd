"""Subclasses of the drivers for PostgreSQL that show each statement to the branch before it is sent."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import Any

from ..steps import Steps, run, run_async
from .branch import owners
from .snapshot import Snapshot

# The methods that run statements: those of both psycopgs, and those of asyncpg.
RUNNING = (
    *("execute", "executemany", "callproc", "copy", "copy_from", "copy_expert", "stream"),
    *("fetch", "fetchval", "fetchrow", "prepare", "transaction", "copy_to_table", "copy_records_to_table"),
)


def is_async(connection: Any) -> bool:
    """For both psycopgs."""
    return inspect.iscoroutinefunction(connection.rollback)


def is_checking(factory: object) -> bool:
    return hasattr(factory, "triumvir_checks")


@functools.cache
def checking(usual: type) -> type:
    """For a cursor, or for a connection of asyncpg."""
    if is_checking(usual):
        return usual
    methods = {name: checked(name, getattr(usual, name)) for name in RUNNING if hasattr(usual, name)}
    kind: Any = type(usual)
    made: type = kind(usual.__name__, (usual,), {"__slots__": (), "triumvir_checks": True, **methods})
    return made


def checked(name: str, method: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(method)
    def call(target: Any, /, *args: Any, **kwargs: Any) -> Any:
        def followed(snapshot: Snapshot, lock: str | None) -> Steps[Any]:
            if lock:
                yield from snapshot.restart(lock)
            result = yield method(target, *args, **kwargs)
            snapshot.mark()
            return result

        connection = getattr(target, "connection", target)
        if branch := owners.get(id(connection)):
            branch.before_statement()
            # asyncpg has a logger for this.
            if branch.snapshot and target is not connection:
                query, values = query_of(*args, **kwargs) if name == "execute" else ("SELECT", None)
                lock = branch.snapshot.needs_restart(query, values, target)
                if name == "execute" and branch.snapshot.is_unused:
                    return (run_async if is_async(connection) else run)(followed(branch.snapshot, lock))
        return method(target, *args, **kwargs)

    return call


def query_of(query: object = "", params: object = None, *_: object, **options: object) -> tuple[object, object]:
    """Takes the arguments of `execute`."""
    return query, options.get("vars", params)
