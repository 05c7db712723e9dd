"""Decides whether work that has failed is done again, and when."""

import logging
import random
import re
import time
from collections.abc import Sequence

from ..causes import causes, has_any, is_from_driver, is_lost_connection, mysql_number, sqlstate
from ..cluster.exchange import PAUSE, PAUSE_MAX, Cluster
from ..errors import AlreadyDone, Conflict, Unavailable, Unknown
from ..steps import Pause, Steps
from .arguments import Arguments
from .branches import Branches
from .state import State
from .turns import Turns

log = logging.getLogger("triumvir")

# The classes of SQLSTATE that pass: lost connections, deadlocks and conflicts, a lack of disk, memory, connections or
# prepared transactions, and a server that starts or stops. 55P03 is a lock timeout.
PASSING = re.compile("08|40|53|57P0[123]|55P03")
# The same in MariaDB and MySQL, where most errors have only the SQLSTATE HY000. Those from 2000 are the driver's.
PASSING_NUMBERS = {1020, 1040, 1053, 1205, 1213, 1402, 1613, 1614, 1927, 2002, 2003, 2006, 2013, 2055, 3572, 4031}
PASSING_NUMBERS |= {1021, 1037, 1041, 1114, 1135, 1203, 1206, 1226, 1637}
# Those of both that say that a connection is lost, or cannot be opened.
LOST = re.compile("08|57P0[123]")
LOST_NUMBERS = {1053, 1927, 2002, 2003, 2006, 2013, 2055, 4031}


class Attempts:
    """The attempts at the same work."""

    def __init__(
        self, cluster: Cluster, retry_on: Sequence[type[Exception]], arguments: Arguments, turns: Turns
    ) -> None:
        self.last: Branches | None = None
        self._cluster, self._arguments = cluster, arguments
        self._until = time.monotonic() + cluster.patience
        self._retry_on = tuple(retry_on)
        self._pause, self._turns = PAUSE, turns
        self._unreported: State | None = None

    @property
    def first(self) -> str | None:
        """The id of the first one, unless its time was wrong."""
        if not self.last or (self.last._state.one_phase and self.last._state.one_phase.has_wrong_clock):
            return None
        return self.last._first_attempt

    def begin(self, transaction: Branches) -> None:
        if self.last:
            before = self.last._state
            transaction._state.commit.may_be_prompt = before.commit.may_be_prompt and not before.commit.is_late
            transaction._state.databases.reserve.follow(before.databases.reserve)
            if before.one_phase and transaction._state.one_phase:
                transaction._state.one_phase.is_id_read = before.one_phase.is_id_read
        transaction._state.retry.is_possible = time.monotonic() < self._until
        transaction._state.retry.until = self._until
        if self._turns.id:
            # The others need not wait for the hooks.
            transaction._state.after.endings.append(self.close)
        self.last, self._unreported = transaction, transaction._state

    def take_turn(self) -> Steps[None]:
        """Comes before each attempt."""
        return self._turns.take(self._until)

    def close(self) -> None:
        self._turns.end()

    def wait_after(self, error: Exception) -> Steps[None]:
        """Waits for the next attempt. Raises `error` if there is none."""
        self.close()
        if self._unreported:
            self._turns.failed(error, self._unreported)
            self._unreported = None
        # Even if `retry_on` includes the error: the work could be applied twice.
        if (self.last and self.last._state.phase != "aborted") or any(isinstance(e, Unknown) for e in causes(error)):
            raise error
        if isinstance(error, AlreadyDone):
            raise error
        state = self.last._state if self.last else State(self._cluster)
        # The attempt after a slow PREPARE is the first that can commit.
        has_time = state.commit.is_late or time.monotonic() <= self._until
        if not has_time or not (isinstance(error, self._retry_on) or state.retry.conflict or may_pass(error, state)):
            raise error
        if why := state.retry.lasting or (self.last and self._arguments.restore()):
            log.warning("not doing the work again: %s", why)
            raise error
        log.warning("doing the work again: %s", error)
        away = [name for cause in causes(error) if isinstance(cause, Unavailable) for name in cause.participants]
        while True:
            yield Pause(self._pause * random.uniform(0.5, 1))
            self._pause = min(2 * self._pause, PAUSE_MAX)
            if not away or (yield from self._cluster.is_back(away)):
                return
            if time.monotonic() > self._until:
                raise error


def may_pass(error: BaseException, state: State) -> bool:
    """Whether the same work may succeed later. The innermost error with a code decides."""
    chain = list(causes(error))
    if isinstance(error, Conflict) or any(isinstance(one, Unavailable) and one.participants for one in chain):
        return True
    if has_any(chain, state.retry.refused_locks):
        return False
    is_ours = has_any(chain, state.retry.database_errors)
    # The package does not see all that Django does with its connections.
    may_be_ours = is_ours or bool(state.databases.borrowed)
    for cause in reversed(chain):
        if number := mysql_number(cause):
            return number in PASSING_NUMBERS and (may_be_ours or number not in LOST_NUMBERS)
        if code := sqlstate(cause):
            return bool(PASSING.match(code)) and not is_wrong_statement(cause) and (may_be_ours or not LOST.match(code))
        if type(cause).__module__ == "sqlite3":
            return "is locked" in str(cause)
    return any(is_lost_connection(one) and (is_ours or (may_be_ours and is_from_driver(one))) for one in chain)


def is_wrong_statement(error: BaseException) -> bool:
    """A wrong number of parameters is a "protocol violation", too. But it does not end the session."""
    severity = getattr(getattr(error, "diag", None), "severity_nonlocalized", None)
    return sqlstate(error) == "08P01" and severity == "ERROR"
