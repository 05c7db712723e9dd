"""Subclasses of the drivers for PostgreSQL that show each statement to the branch before it is sent."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import Any

from ..steps import Steps, run, run_async
from .branch import owners

# The methods that run statements: those of both psycopgs, and those of asyncpg.
RUNNING = (
    *("execute", "executemany", "callproc", "copy", "copy_from", "copy_expert", "stream"),
    *("fetch", "fetchval", "fetchrow", "prepare", "transaction", "copy_to_table", "copy_records_to_table"),
)


def is_async(connection: Any) -> bool:
    """For both psycopgs."""
    return inspect.iscoroutinefunction(connection.rollback)


@functools.cache
def checking(usual: type) -> type:
    """For a cursor, or for a connection of asyncpg."""
    methods = {name: checked(name, getattr(usual, name)) for name in RUNNING if hasattr(usual, name)}
    kind: Any = type(usual)
    made: type = kind(usual.__name__, (usual,), {"__slots__": (), **methods})
    return made


def checked(name: str, method: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(method)
    def call(target: Any, /, *args: Any, **kwargs: Any) -> Any:
        def after(steps: Steps[None]) -> Steps[Any]:
            yield from steps
            return (yield method(target, *args, **kwargs))

        connection = getattr(target, "connection", target)
        if branch := owners.get(id(connection)):
            branch.before_statement()
            # asyncpg has a logger for this.
            if branch.snapshot and target is not connection:
                query, values = query_of(*args, **kwargs) if name == "execute" else ("SELECT", None)
                if lock := branch.snapshot.needs_restart(query, values, target):
                    return (run_async if is_async(connection) else run)(after(branch.snapshot.restart(lock)))
        return method(target, *args, **kwargs)

    return call


def query_of(query: object = "", params: object = None, *_: object, **options: object) -> tuple[object, object]:
    """Takes the arguments of `execute`."""
    return query, options.get("vars", params)
