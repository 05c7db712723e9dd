"""Ends the deadlock in which transactions hold all connections of a pool, and wait for work that needs one.

That work may wait in any pool, where the package cannot reach it. So the transaction around it gives way.
"""

import asyncio
import logging
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar

from ..errors import Conflict
from ..steps import run, run_async
from ..transactions.context import Entry, around, inside
from ..transactions.state import State
from .held import abandon_all

log = logging.getLogger("triumvir")

# After this many seconds, the client warns. The transaction waits as long as its client's patience, but not less.
WARN_AFTER = 5.0
STUCK = (
    "work in `independent()` does not end, while the transaction around it holds a connection. If it needs the same "
    "pool, that may have none left: give it a pool of its own, or move it to `on_commit`"
)

# The transactions around the blocks of `independent` in which the running code is.
_left: ContextVar[tuple[State, ...]] = ContextVar("triumvir_left", default=())
_is_independent: ContextVar[bool] = ContextVar("triumvir_independent", default=False)


def is_independent() -> bool:
    """Whether the caller is in a block of `independent`, also one without a transaction around it."""
    return _is_independent.get()


def is_inside_work() -> bool:
    """Whether an open transaction waits for the caller, even one that the caller is independent of."""
    states = (*_left.get(), *(one.transaction._state for one in around() if isinstance(one, Entry)))
    return any(state.phase == "open" and not state.step.is_call for state in states)


def has_left(state: State) -> bool:
    """Whether the caller has asked to be independent of this transaction."""
    return state in _left.get() and not any(one.transaction._state is state for one in around())


@contextmanager
def independent() -> Iterator[None]:
    with ExitStack() as stack:
        holders = {one.transaction._state: one for one in around() if isinstance(one, Entry) and is_holding(one)}
        for entry in holders.values():
            stack.enter_context(limited(entry))
        stack.callback(_left.set, _left.get())
        _left.set((*_left.get(), *(one.transaction._state for one in around())))
        stack.callback(_is_independent.set, _is_independent.get())
        _is_independent.set(True)
        with inside(None):
            yield


def is_holding(entry: Entry) -> bool:
    state = entry.transaction._state
    return state.phase == "open" and any(held.driver for held in [*state.databases.held.values()])


@contextmanager
def limited(entry: Entry) -> Iterator[None]:
    state, is_over, has_expired = entry.transaction._state, threading.Event(), threading.Event()

    def watch() -> None:
        if is_over.wait(WARN_AFTER) or not is_holding(entry):
            return
        log.warning("%s", STUCK)
        if is_over.wait(state.cluster.patience - WARN_AFTER) or not is_holding(entry):
            return
        state.doom(STUCK)
        # In this order: a transaction that commits first changes its phase, and then looks for a failure.
        if state.phase == "open":
            has_expired.set()
            give_way(entry)

    watcher = threading.Thread(target=watch, name="triumvir", daemon=True)
    # The interpreter may be shutting down.
    with suppress(RuntimeError):
        watcher.start()
    try:
        yield
    except Conflict:
        # That of the inner work only says that the pool has no free connection.
        if not has_expired.is_set():
            raise
    finally:
        is_over.set()
        if has_expired.is_set():
            watcher.join()
    if has_expired.is_set():
        raise Conflict(STUCK)


def give_way(entry: Entry) -> None:
    """Rolls back, and gives the connections back."""
    state, task = entry.transaction._state, entry.runner[1]
    if not any(held.is_async for held in [*state.databases.held.values()]):
        run(abandon_all(state))
    elif isinstance(task, asyncio.Task):
        asyncio.run_coroutine_threadsafe(run_async(abandon_all(state)), task.get_loop())
