"""Bounds the wait for a branch's first statement, which a pooler holds back until it has a free connection.

The server's timeouts do not apply yet, and there is no query to cancel. So the package breaks the connection.
"""

import asyncio
import os
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from ..errors import Conflict
from ..transactions.terms import Terms
from .drivers import is_idle

# For how many seconds a transaction that has a connection waits for a further database.
FURTHER_TIMEOUT = 5.0
# How often the watchdog looks for waits that are too long.
TICK = 0.5


class Watchdog:
    """One thread serves all waits, and nothing wakes it. So a statement that is answered in time costs no hand-over."""

    def __init__(self) -> None:
        self.reset()
        os.register_at_fork(after_in_child=self.reset)

    def reset(self) -> None:
        self._due: dict[Callable[[], None], float] = {}
        self._running = threading.Lock()

    def call_later(self, seconds: float, function: Callable[[], None]) -> Callable[[], object]:
        """Returns a function that cancels the call."""
        self._due[function] = time.monotonic() + seconds
        if self._running.acquire(blocking=False):
            try:
                threading.Thread(target=self._watch, name="triumvir", daemon=True).start()
            except RuntimeError:
                # The interpreter is shutting down, or the system allows no more threads.
                self._running.release()
        return lambda: self._due.pop(function, None)

    def _watch(self) -> None:
        while True:
            time.sleep(TICK)
            for function, due in self._due.copy().items():
                if due <= time.monotonic() and self._due.pop(function, 0.0) > 0:
                    with suppress(Exception):
                        function()
            self._running.release()
            if not (self._due and self._running.acquire(blocking=False)):
                return


watchdog = Watchdog()


def timeout(terms: Terms) -> float:
    """The first database gets the patience that is left."""
    unused = {name for name, held in [*terms.state.databases.held.items()] if held.needs_pooler}
    is_further = terms.state.connected() - unused - {terms.participant}
    return FURTHER_TIMEOUT if is_further else max(terms.state.retry.until - time.monotonic(), FURTHER_TIMEOUT)


def shut_down(connection: Any) -> None:
    """Wakes the thread or task that waits for this connection."""
    with socket.socket(fileno=os.dup(number := connection.fileno())) as copy:
        # If the driver has just closed the socket, its number may belong to another one.
        if connection.fileno() == number:
            copy.shutdown(socket.SHUT_RDWR)


@contextmanager
def bounded(terms: Terms, connection: Any) -> Iterator[None]:
    """Raises `Conflict` if the statements in this block have no answer in time."""
    if (
        terms.is_in_test
        or terms.state.cluster.has_pooler.get(terms.participant) is False
        or is_idle(connection) is None
    ):
        yield
        return
    # Each LOCK TABLE has a timeout of its own.
    seconds = timeout(terms) + FURTHER_TIMEOUT * len(terms.lock)
    mutex, is_over, has_expired = threading.Lock(), False, False
    is_asyncpg = hasattr(connection, "terminate")

    def expire() -> None:
        nonlocal has_expired
        with mutex:
            if has_expired := not is_over:
                connection.terminate() if is_asyncpg else shut_down(connection)

    cancel = (
        asyncio.get_running_loop().call_later(seconds, expire).cancel
        if is_asyncpg
        else watchdog.call_later(seconds, expire)
    )
    try:
        yield
    except Exception:
        if not has_expired:
            raise
    finally:
        cancel()
        with mutex:
            is_over = True
    if not has_expired:
        return
    terms.state.retry.lacks_connection, terms.state.retry.waited_at = True, terms.participant
    raise Conflict(
        f"{terms.participant}: no answer after {seconds:.0f} seconds. Its pooler may have no free connection"
    )
