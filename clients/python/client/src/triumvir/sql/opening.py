"""Bounds the wait for a branch's first statement, which a pooler holds back until it has a free connection.

The server's timeouts do not apply yet, and there is no query to cancel. So the package breaks the connection.
"""

from __future__ import annotations

import asyncio
import os
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

from .. import background
from ..errors import Conflict
from ..transactions.terms import Terms

# For how many seconds a transaction that has a connection waits for a further database.
FURTHER_TIMEOUT = 5.0


def timeout(terms: Terms) -> float:
    """The first database gets the patience that is left."""
    is_further = terms.state.connected() - {terms.participant}
    return FURTHER_TIMEOUT if is_further else max(terms.state.retry.until - time.monotonic(), FURTHER_TIMEOUT)


@contextmanager
def bounded(terms: Terms, connection: Any) -> Iterator[None]:
    """Raises `Conflict` if the statements in this block have no answer in time."""
    if terms.is_in_test or terms.state.cluster.has_pooler.get(terms.participant) is False:
        yield
        return
    # Each LOCK TABLE has a timeout of its own.
    seconds = timeout(terms) + FURTHER_TIMEOUT * len(terms.lock)
    # Whoever takes `race` first, the timer or the end of the block, decides whether the connection is broken.
    race, is_over, caller = threading.Lock(), threading.Event(), threading.get_ident()

    def watch(copy: socket.socket) -> None:
        with copy, suppress(OSError):
            # If no thread can start, the caller itself runs this function.
            if threading.get_ident() != caller and not is_over.wait(seconds) and race.acquire(blocking=False):
                copy.shutdown(socket.SHUT_RDWR)

    with ExitStack() as timers:
        timers.callback(is_over.set)
        if hasattr(connection, "terminate"):
            timer = asyncio.get_running_loop().call_later(seconds, lambda: race.acquire() and connection.terminate())
            timers.callback(timer.cancel)
        elif hasattr(connection, "fileno") and not connection.closed:
            copy = socket.socket(fileno=os.dup(connection.fileno()))
            background.submit(lambda: watch(copy))
        try:
            yield
        except Exception:
            if race.acquire(blocking=False):
                raise
        else:
            if race.acquire(blocking=False):
                return
    terms.state.retry.lacks_connection, terms.state.retry.waited_at = True, terms.participant
    raise Conflict(
        f"{terms.participant}: no answer after {seconds:.0f} seconds. Its pooler may have no free connection"
    )
