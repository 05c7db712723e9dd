"""Finds out whether a commit has reached the synchronous standby server, as in docs/internals/durability.md."""

import math
import time
from typing import Any, NamedTuple, Protocol

from ..errors import NotPrepared
from ..steps import Steps
from . import notices

# It is true. Whatever the session has set, PostgreSQL's commit then waits, and warns if that is cancelled.
WAITS = (
    "(current_setting('synchronous_commit') NOT IN ('off', 'local') "
    "OR set_config('synchronous_commit', 'on', true) = 'on') "
    "AND set_config('client_min_messages', 'warning', true) = 'warning'"
)
# One row if commits wait for a standby server.
EXISTS = {
    "postgres": "SELECT 1 WHERE current_setting('synchronous_standby_names') <> ''",
    "mariadb": "SHOW STATUS WHERE variable_name IN ('Rpl_semi_sync_master_status', 'Rpl_semi_sync_source_status') "
    "AND value = 'ON'",
}
# The server, its commits without an acknowledgement, ON or OFF, and those with one.
# Old versions of MariaDB count a cancelled wait among the latter, so there each cancelled statement is added.
STATUS = (
    "SELECT CONCAT_WS(',', @@server_id, "
    "/*M! IF(@@version REGEXP '^(10[.]([5-9]|10|11[.][0-7]-)|11[.][0-3][.])', "
    "(SELECT SUM(variable_value) FROM information_schema.global_status "
    "WHERE variable_name IN ('Com_kill', 'Max_statement_time_exceeded')), NULL), */ "
    "GROUP_CONCAT(variable_value ORDER BY variable_name)) "
    "FROM /*M! information_schema. */ /*!50700 performance_schema. */ session_status "
    "WHERE variable_name REGEXP '^Rpl_semi_sync_(master|source)_(no_tx|status|yes_tx)'"
)
# For so long, a server without a standby is not asked again.
OFF_SECONDS = 1.0
BLIND = (
    "this server has a synchronous standby, and the driver does not show when the wait for it is cancelled. "
    "For local steps and `once`, use psycopg, psycopg2 or asyncpg"
)


class Session(Protocol):
    kind: str | None

    def ask(self, statement: str) -> Steps[str | None]: ...

    def driver_connection(self) -> Any: ...


class Status(NamedTuple):
    missed: str
    """The server, and its commits without an acknowledgement."""
    acknowledged: int


def follows(before: Status | None, after: Status | None) -> bool:
    """Whether each commit between the two has waited, if the server waits at all."""
    if before is None or after is None:
        return before is after
    # FLUSH STATUS sets both counters to zero.
    return after.missed == before.missed and after.acknowledged >= max(before.acknowledged, 1)


class Standby:
    """That of one database. Each method runs the steps of a commit, and returns whether it was clean."""

    def __init__(self) -> None:
        self._status: Status | None = None
        self._off_until = -math.inf

    def commit(self, session: Session, steps: Steps[Any]) -> Steps[bool]:
        if session.kind == "postgres":
            return (yield from without_warning(session, steps))
        before, off_until = self._status, self._off_until
        yield from steps
        return time.monotonic() < off_until or follows(before, (yield from self._ask(session)))

    def confirm(self, session: Session, steps: Steps[Any]) -> Steps[bool]:
        """A server replicates in order. So after this write, all that the session has seen is durable."""
        if session.kind == "postgres":
            return (yield from without_warning(session, steps))
        before = yield from self._ask(session)
        yield from steps
        return follows(before, (yield from self._ask(session)))

    def _ask(self, session: Session) -> Steps[Status | None]:
        """`None` if commits wait for no replica."""
        missed, _, count = ((yield from session.ask(STATUS)) or "").partition(",ON,")
        self._status = status = Status(missed, int(count)) if count else None
        self._off_until = -math.inf if status else time.monotonic() + OFF_SECONDS
        return status


def without_warning(session: Session, steps: Steps[Any]) -> Steps[bool]:
    with notices.collected(session.driver_connection()) as warnings:
        if warnings is None and (yield from session.ask(EXISTS["postgres"])):
            raise NotPrepared(BLIND)
        yield from steps
        return not warnings
