"""A transaction that its database commits without the cluster. It has the guards of any branch."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from .. import sql
from ..sql import abandoned
from ..sql.drivers import is_idle
from ..sql.mistakes import ALREADY_OPEN
from ..sql.standby import Standby
from ..steps import Steps, result_of
from .bare import Mysql
from .held import Held

PIPELINE = "the connection is in a pipeline, where the answer to a COMMIT would come too late"


class LocalHeld(Held):
    is_visible = False
    """Whether the COMMIT has succeeded. The standby server may still lack it."""

    def take(self) -> Steps[None]:
        """Takes the connection. In PostgreSQL, it also begins the library's transaction."""
        self.driver = driver = yield from self.connect(self)
        self.kind = self.kind or getattr(driver, "kind", None)
        if is_idle(driver.connection) is False:
            self.watch.refuse(ALREADY_OPEN)
        if not self.kind:
            version = yield from self.ask("SELECT version()")
            yield from result_of(driver.rollback())
            self.kind = "postgres" if "PostgreSQL" in str(version) else "mariadb"
        if self.kind not in ("postgres", "mariadb"):
            raise TypeError(f"{self.terms.participant}: a local step needs PostgreSQL, MariaDB or MySQL: {self.kind}")
        if self.kind == "postgres":
            yield from result_of(driver.begin())
        self.number = yield from abandoned.admit(self.terms.participant, driver.connection, self.ask)

    def start(self) -> Steps[None]:
        yield from self.take()
        assert self.driver
        if self.kind == "mariadb":
            # The server itself refuses COMMIT and ROLLBACK in an XA transaction.
            xid = f"'{uuid.uuid4()}','triumvir-local'"
            end = f"XA END {xid}"
            self.sql = sql.Sql([], [end, f"XA COMMIT {xid} ONE PHASE"], [end, f"XA ROLLBACK {xid}", "DO 0"])
            yield from self.ask(f"XA START {xid}")
        elif not self.driver.shows_statements:
            yield from self.send(self.watch.guard())
        self.has_started = True

    def commit(self, marker: str, standby: Standby, confirm: Callable[[], Steps[None]]) -> Steps[None]:
        """Runs the statement, commits, confirms a commit that was not clean, and gives the connection back."""
        yield from self.take_mutex()
        try:
            self.watch.check_whole()
            self.has_ended = True
            with self.own_errors(is_ending=True):
                is_clean = yield from standby.commit(self, self.send(self.ending(marker)))
                self.is_visible = True
                if not is_clean:
                    yield from confirm()
            self.state.phase = "committed"
            # This library has no transaction of its own to end.
            self.is_reset = isinstance(self.driver, Mysql) and not self.watch.has_changed_session
            try:
                yield from self.reset(is_prepared=True)
            finally:
                yield from self.give_back()
        finally:
            self.mutex.release()

    @contextmanager
    def changing_session(self) -> Iterator[None]:
        """After an error in this block, the session ends, because it may have kept a setting."""
        before, self.watch.has_changed_session = self.watch.has_changed_session, True
        yield
        self.watch.has_changed_session = before

    def ending(self, marker: str) -> list[str]:
        assert self.driver
        if self.kind == "mariadb":
            return [marker, *self.sql.last]
        checks = [sql.CHECK_LOCKS] * (self.watch.has_late_lock or not self.driver.shows_statements)
        # After a stray ROLLBACK, CLOSE fails before the marker could commit by itself.
        return [*self.watch.guard(), f"CLOSE {sql.guard_name(self.terms)}", *checks, marker, *self.postgres_commit()]

    def postgres_commit(self) -> list[str]:
        assert self.driver
        if getattr(getattr(self.driver.connection, "pgconn", None), "pipeline_status", 0):
            self.watch.refuse(PIPELINE)
        return ["COMMIT", *["BEGIN"] * (not self.driver.follows_server)]
