"""Subclasses of the cursors for PostgreSQL that show each statement to the branch before it is sent."""

import functools
from collections.abc import Callable
from typing import Any

from ..steps import Steps, run
from .branch import owners
from .snapshot import Snapshot

# The methods of both psycopgs that run statements.
RUNNING = ("execute", "executemany", "callproc", "copy", "copy_from", "copy_expert", "stream")


def is_checking(factory: object) -> bool:
    return hasattr(factory, "triumvir_checks")


@functools.cache
def checking(usual: type) -> type:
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

        if branch := owners.get(id(target.connection)):
            branch.before_statement()
            if branch.snapshot:
                query, values = query_of(*args, **kwargs) if name == "execute" else ("SELECT", None)
                lock = branch.snapshot.needs_restart(query, values, target)
                if name == "execute" and branch.snapshot.is_unused:
                    return run(followed(branch.snapshot, lock))
        return method(target, *args, **kwargs)

    return call


def query_of(query: object = "", params: object = None, *_: object, **options: object) -> tuple[object, object]:
    """Takes the arguments of `execute`."""
    return query, options.get("vars", params)
