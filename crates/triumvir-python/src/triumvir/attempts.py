"""Decides whether work that has failed is done again."""

from __future__ import annotations

import logging
import random
import re
import time
from collections.abc import Iterator, Sequence

from .errors import Conflict, Unknown
from .exchange import PAUSE, PAUSE_MAX

log = logging.getLogger("triumvir")

# The classes of SQLSTATE that pass: lost connections, deadlocks and conflicts, too many connections or prepared
# transactions, and a server that starts or stops. 55P03 is a lock timeout.
PASSING = re.compile("08|40|53|57P0[123]|55P03")
# Drivers report a wrong password like a lost connection. But it does not pass.
HOPELESS = re.compile(
    'password authentication failed|no password supplied|no pg_hba.conf entry|(role|database) ".*" does not exist'
)


class Attempts:
    """The attempts at the same work."""

    def __init__(self, patience: float, retry_on: Sequence[type[Exception]]) -> None:
        self.first: str | None = None
        """The id of the first one."""
        self._until = time.monotonic() + patience
        self._retry_on = tuple(retry_on)
        self._pause = PAUSE

    def pause_after(self, error: Exception) -> float:
        """The seconds to wait before the next attempt. Raises `error` if there is none."""
        if isinstance(error, Unknown):
            # Even if `retry_on` includes it: the work could be applied twice.
            raise error
        if time.monotonic() > self._until or not (isinstance(error, self._retry_on) or may_pass(error)):
            raise error
        log.warning("doing the work again: %s", error)
        pause = self._pause * random.uniform(0.5, 1)
        self._pause = min(2 * self._pause, PAUSE_MAX)
        return pause


def may_pass(error: BaseException) -> bool:
    """Whether the same work may succeed later."""
    return isinstance(error, Conflict) or any(map(passes, causes(error)))


def causes(error: BaseException | None) -> Iterator[BaseException]:
    """An error and those below it. SQLAlchemy and Django wrap the errors of drivers."""
    while error:
        yield error
        error = error.__cause__


def passes(error: BaseException) -> bool:
    """Whether this is an error of a database driver that may pass."""
    state = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
    if state:
        return bool(PASSING.match(state))
    # PEP 249 gives this class the same name in every driver. Without a state, the connection is lost.
    names = {base.__name__ for base in type(error).__mro__}
    lost = "OperationalError" in names or isinstance(error, ConnectionError)
    return lost and not HOPELESS.search(str(error))
