"""A transaction that its database commits without the cluster. It has the guards of any branch."""

import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from .. import sql
from ..causes import has_code
from ..sql import abandoned, identity
from ..sql.drivers import is_idle
from ..sql.mistakes import ALREADY_OPEN
from ..sql.standby import Standby
from ..steps import Steps, result_of
from .held import Held

NOT_SUPPORTED, NO_SAVEPOINT = 1235, 1305
# The server may roll back by itself after these: a changed row, a lock timeout, too many locks, a deadlock.
ROLLING_BACK = (1020, 1205, 1206, 1213)
# On Galera, and in MariaDB with a binary log, the guard is a savepoint, which any end of the transaction drops.
RELEASE_GUARD = "RELEASE SAVEPOINT triumvir_guard"
# Autocommit is off meanwhile, so that no statement commits by itself after a rollback that the package has not seen.
FENCE, UNFENCE = "SET @triumvir_autocommit = @@autocommit, autocommit = 0", "SET autocommit = @triumvir_autocommit"
WITHOUT_XA = sql.Sql(
    [FENCE, "START TRANSACTION", "SAVEPOINT triumvir_guard"],
    ["COMMIT AND NO CHAIN", UNFENCE],
    ["DO 0", "ROLLBACK AND NO CHAIN", UNFENCE],
    beginning=2,
)


class LocalHeld(Held):
    is_visible = False
    """Whether the COMMIT has succeeded. The standby server may still lack it."""
    has_lost_savepoint = False
    """Whether the guard's savepoint was gone at its release."""
    checked_as: str | None = None
    """The participant to whose database the connection must lead, if the cluster has one of this name."""

    def verify(self) -> Steps[bool]:
        if not self.checked_as:
            return False
        look_up, connection = self.state.cluster.look_up, self.driver_connection()
        return (yield from identity.compare(self.checked_as, look_up, connection, self.ask, is_local=True))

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
            raise TypeError(f"{self.terms.participant}: this needs PostgreSQL, MariaDB or MySQL, not {self.kind}")
        if (yield from self.verify()):
            # The query has begun a transaction, and taken its snapshot.
            yield from result_of(driver.rollback()) if self.kind == "postgres" else self.ask("ROLLBACK AND NO CHAIN")
        if self.kind == "postgres":
            yield from result_of(driver.begin())
        self.number = yield from abandoned.admit(self.terms.participant, driver.connection, self.ask)

    def start(self) -> Steps[None]:
        yield from self.take()
        assert self.driver
        if self.kind == "mariadb":
            yield from self.begin_in_mariadb()
        elif not self.driver.shows_statements:
            yield from self.send(self.watch.guard())
        self.has_started = True

    def begin_in_mariadb(self) -> Steps[None]:
        # The server itself refuses COMMIT and ROLLBACK in an XA transaction.
        xid = f"'{uuid.uuid4()}','triumvir-local'"
        start, end = f"{sql.UNLESS_BINARY_LOG}XA START {xid}", f"XA END {xid}"
        self.sql = sql.Sql([start], [end, f"XA COMMIT {xid} ONE PHASE"], [end, f"XA ROLLBACK {xid}", "DO 0"])
        try:
            yield from self.ask(start)
            return
        except Exception as error:
            if not has_code(error, NOT_SUPPORTED, sql.HAS_BINARY_LOG):
                raise
        # START TRANSACTION would commit an open transaction.
        if (yield from self.ask("SELECT 0 /*M! + @@in_transaction */")) != "0":
            self.watch.refuse(ALREADY_OPEN)
        self.sql = WITHOUT_XA
        with self.changing_session():
            yield from self.send(self.sql.first)
        self.has_savepoint = True

    def release_guard(self) -> Steps[None]:
        if self.has_savepoint:
            self.has_savepoint = False
            try:
                yield from self.ask(RELEASE_GUARD)
            except Exception as error:
                self.has_lost_savepoint = has_code(error, NO_SAVEPOINT)
                raise

    def reset(self, *, is_prepared: bool) -> Steps[None]:
        """A function that has failed may have committed before, and a retry would do that work twice."""
        try:
            if self.driver and not (self.is_reset or self.waiting.left):
                with suppress(Exception):
                    yield from self.release_guard()
        finally:
            yield from super().reset(is_prepared=is_prepared)

    def has_leaked(self, error: BaseException) -> bool:
        """After this error and the rollback: whether the function, and not the server, has ended the transaction."""
        errors = (error, self.watch.failure, self.state.retry.conflict)
        return self.has_lost_savepoint and not any(has_code(one, *ROLLING_BACK) for one in errors)

    def commit(self, marker: str, standby: Standby, confirm: Callable[[], Steps[None]]) -> Steps[None]:
        """Runs the statement, commits, confirms a commit that was not clean, and gives the connection back."""
        yield from self.take_mutex()
        try:
            self.watch.check_whole()
            self.has_ended = True
            with self.own_errors(is_ending=True):
                yield from self.release_guard()
                is_clean = yield from standby.commit(self, self.send(self.ending(marker)))
                self.is_visible = True
                if not is_clean:
                    yield from confirm()
            self.state.phase = "committed"
            yield from self.let_go_committed()
        finally:
            self.mutex.release()

    @contextmanager
    def changing_session(self) -> Iterator[None]:
        """After an error in this block, the session ends, because it may have kept a setting."""
        before, self.watch.has_changed_session = self.watch.has_changed_session, True
        yield
        self.watch.has_changed_session = before

    def ending(self, marker: str) -> list[str]:
        if self.kind == "mariadb":
            return [marker, *self.sql.last]
        return [*self.closing(), marker, *self.postgres_commit()]
