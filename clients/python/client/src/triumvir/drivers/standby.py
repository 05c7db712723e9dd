"""Finds out whether a commit has reached the synchronous standby server, as in docs/internals/durability.md."""

from __future__ import annotations

import math
import time
from typing import Any, Protocol

from ..steps import Steps
from . import notices
from .identity import is_mariadb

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
# The server, its commits without an acknowledgement, and ON or OFF.
STATUS = (
    "SELECT CONCAT_WS(',', @@server_id, GROUP_CONCAT(variable_value ORDER BY variable_name)) "
    "FROM information_schema.session_status "
    "WHERE variable_name IN ('Rpl_semi_sync_master_no_tx', 'Rpl_semi_sync_master_status')"
)
# For so long, a server without a standby is not asked again.
OFF_SECONDS = 1.0
# With a driver that hides PostgreSQL's warnings, a commit or a confirmation that takes longer counts as cancelled.
BLIND_SECONDS, BLIND_CONFIRMATION_SECONDS = 0.1, 1.0


class Session(Protocol):
    kind: str | None

    def ask(self, statement: str) -> Steps[str | None]: ...

    def driver_connection(self) -> Any: ...


class Standby:
    """That of one database. Each method runs the steps of a commit, and returns whether it was clean."""

    def __init__(self) -> None:
        self._status: str | None = None
        self._off_until = -math.inf

    def commit(self, session: Session, steps: Steps[Any]) -> Steps[bool]:
        if session.kind == "postgres":
            return (yield from without_warning(session, steps, BLIND_SECONDS))
        before = self._status
        yield from steps
        return time.monotonic() < self._off_until or (yield from self._ask(session)) in (None, before)

    def confirm(self, session: Session, steps: Steps[Any]) -> Steps[bool]:
        """A server replicates in order. So after this write, all that the session has seen is durable."""
        if session.kind == "postgres":
            return (yield from without_warning(session, steps, BLIND_CONFIRMATION_SECONDS))
        before = yield from self._ask(session)
        yield from steps
        return (yield from self._ask(session)) in (None, before)

    def _ask(self, session: Session) -> Steps[str | None]:
        """`None` if no wait can be cancelled."""
        can_cancel = yield from is_mariadb(session.driver_connection(), session.ask)
        found = (yield from session.ask(STATUS)) if can_cancel else None
        self._status = status = found if found and found.split(",")[-1] == "ON" else None
        self._off_until = -math.inf if status else time.monotonic() + OFF_SECONDS
        return status


def without_warning(session: Session, steps: Steps[Any], blind_seconds: float) -> Steps[bool]:
    with notices.collected(session.driver_connection()) as warnings:
        began = time.monotonic()
        yield from steps
        return time.monotonic() - began <= blind_seconds if warnings is None else not warnings
