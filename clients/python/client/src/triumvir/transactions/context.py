"""The transactions around the running code. They decide whether a nested call joins, but never where a query goes."""

import asyncio
import os
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, NamedTuple

from ..errors import NotPrepared
from ..steps import running_loop

if TYPE_CHECKING:
    from .branches import Branches

type Runner = tuple[int, object]


class Entry(NamedTuple):
    transaction: Branches
    runner: Runner
    """The thread and the task that were given the transaction. Others have only inherited it."""


# The innermost first. A second copy of this package finds the same variable.
_around: ContextVar[tuple[Entry, ...]] = vars(sys).setdefault("triumvir_context", ContextVar("triumvir", default=()))


def runner() -> Runner:
    """The thread and the task of the caller."""
    loop = running_loop()
    return threading.get_ident(), loop and asyncio.current_task(loop)


@contextmanager
def inside(transaction: Branches | None) -> Iterator[None]:
    """Nested calls in this block join `transaction`, or none."""
    before = _around.get()
    others = (one for one in before if one.transaction._state.phase != "committed")
    _around.set(own := (Entry(transaction, runner()), *others) if transaction else ())
    try:
        yield
    finally:
        # No token: FastAPI leaves the block of a dependency in another context than it has entered it.
        now = _around.get()
        _around.set(before if now is own or not own else tuple(one for one in now if one is not own[0]))


def around() -> Iterator[Entry]:
    """The transactions that a nested call must not ignore, the innermost first."""
    for entry in _around.get():
        state = entry.transaction._state
        if state.process != os.getpid():
            continue
        if state.is_foreign:
            if state.running:
                yield entry
        # A task that is left over from a transaction must not commit its share unless that one has committed.
        elif state.phase == "open" or (state.phase != "committed" and state.runner != runner()):
            yield entry


def check_joins(entry: Entry, *, may_inherit: bool) -> None:
    """Refuses a nested call that could belong to another request."""
    state = entry.transaction._state
    if not isinstance(entry, Entry):
        why = "the transaction around this call belongs to a second copy of the package triumvir: import only one"
    elif state.phase == "open" and (state.has_registered or not may_inherit) and entry.runner != runner():
        why = (
            "this thread or task has only inherited the transaction around it. To join that transaction, call the "
            "function through `transaction.run(function, …)`. For work that is separate, use `independent()`"
        )
    else:
        return
    state.doom(why)
    raise NotPrepared(why)


def check_stray(what: str) -> None:
    """Refuses a query on a registered database that would commit outside the transaction around it."""
    for entry in around():
        state = entry.transaction._state
        if state.phase == "open" and not state.step.is_call:
            why = (
                f"a query on {what} would commit outside the transaction: use what `transaction.at` hands out. For "
                "work that is separate, use `independent()`"
            )
            state.doom(why)
            raise NotPrepared(why)
