"""The drivers for PostgreSQL.

The guard makes the server refuse COMMIT. But after that, or after ROLLBACK, further statements would commit by
themselves. So the *fence* makes the session read-only, except for the branch's own transaction. Behind a pooler and
in an open transaction, there is no fence. Then the driver checks before each statement that the transaction is open.
"""

from __future__ import annotations

import inspect
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from typing import Any

from .. import sql
from ..causes import sqlstate
from ..sql import opening
from ..sql.drivers import first_value, has_failed, is_idle
from ..sql.mistakes import CLOSED, COMMITTED, ROLLED_BACK
from ..steps import Steps, run, run_async
from .branch import Branch, Loan, override
from .snapshot import Snapshot
from .subclasses import checking, is_async, is_checking

READ_ONLY = "default_transaction_read_only"
# psycopg2's status of a connection that has sent BEGIN.
BEGUN = 2

# A session without a value of its own must follow the server's again, because an administrator may change that.
# With NULL, `set_config` resets a setting.
OWN = "triumvir.own_read_only"
NOTE_OWN = f"set_config('{OWN}', nullif(current_setting('{READ_ONLY}'), set_config('{READ_ONLY}', NULL, false)), false)"
FENCE = f"SELECT {NOTE_OWN}, set_config('{READ_ONLY}', 'on', false)"
UNFENCE = f"SELECT set_config('{READ_ONLY}', nullif(current_setting('{OWN}', true), ''), false)"
# One row unless it is only the driver, or one transaction, that is read-only.
IS_DEMOTED = f"SELECT 1 WHERE pg_is_in_recovery() OR current_setting('{READ_ONLY}')::bool"


class Postgres(Branch):
    """Any driver that follows PEP 249. The classes below know more about theirs."""

    snapshot: Snapshot

    def __init__(self, connection: Any, terms: Loan, kind: str | None) -> None:
        super().__init__(connection, terms, kind)
        self.expect("postgres")
        self.sql = sql.postgres(terms)
        self.unfence: list[str] = []
        self.has_begun = self.is_fenced = self.was_sound = False
        self.snapshot = Snapshot(self, connection, self.ask, self.execute)

    def begin(self) -> Steps[None]:
        self.own(self.connection)
        was_idle = is_idle(self.connection)
        self.is_open, self.was_idle = True, bool(was_idle)
        with opening.bounded(self.terms, self.connection):
            statements = yield from self.start(was_idle is not False)
            # The fence must be committed. In an open transaction, that would commit the application's work, too.
            if was_idle and not self.terms.is_in_test:
                statements += self.fence()
            yield from self.execute(statements + self.sql.first)
        self.has_started = True
        if was_idle is False and (yield from self.execute([sql.HAS_CHANGES])):
            self.terms.found_changes()
        self.is_fenced = bool(self.unfence) and self.session()[1] == "on"
        if self.is_fenced:
            self.terms.state.cluster.has_pooler.setdefault(self.terms.participant, False)
        # Our backends for Django open the connection with our cursors, and see its end.
        if not (self.terms.is_managed and is_checking(getattr(self.connection, "cursor_factory", None))):
            self.intercept()

    def prepare(self) -> Steps[None]:
        close, *prepare = self.sql.last
        yield from self.finish([close, *self.unfence, *prepare]) if prepare else self.execute([close])

    def roll_back(self) -> Steps[None]:
        self.was_sound = is_idle(self.connection) is False and not has_failed(self.connection)
        yield from self.finish(["ROLLBACK", *self.unfence])

    def commit(self) -> Steps[None]:
        yield from self.finish(["COMMIT"])

    def explain(self, error: BaseException) -> Steps[str | None]:
        if self.unfence and sqlstate(error) == "25006" and not (self.mistake or self.was_sound):
            # This connection has failed, and not that of an inner block. Unless it is read-only, that was the fence.
            with suppress(Exception):
                if not (yield from self.is_read_only()):
                    return ROLLED_BACK
        if self.mistake and sqlstate(error) == "25006":
            return self.mistake
        return (yield from super().explain(error))

    def leave_server(self) -> Steps[None]:
        # The error may be that of an inner block.
        if (yield from self.has_row(IS_DEMOTED)):
            if hasattr(self.connection, "pgconn"):
                # With `close_returns`, a pool of psycopg would keep the session.
                self.connection.pgconn.finish()
            yield from self.discard()
        elif not is_idle(self.connection):
            yield self.connection.rollback()

    def failed_by(self, mistake: str) -> None:
        if mistake == ROLLED_BACK and not (self.is_fenced or self.terms.is_in_test):
            # Not every cursor can be checked.
            self.terms.transaction._state.databases.leak = f"{self.terms.participant}: {mistake}"

    def fence(self) -> list[str]:
        backend, before = self.session()
        if before == "on":
            return []
        # Behind a pooler, the driver knows another number. There, a setting would stay behind for other clients.
        if_direct = f" WHERE pg_backend_pid() = {int(backend)}"
        self.unfence = [UNFENCE + if_direct]
        return [FENCE + if_direct, "COMMIT AND CHAIN"]

    def session(self) -> tuple[int, str | None]:
        """The number of the backend, and whether it is read-only. PostgreSQL 13 does not report that."""
        info = self.connection.info
        return info.backend_pid, info.parameter_status(READ_ONLY)

    def start(self, was_idle: bool) -> Steps[list[str]]:
        """Makes sure that the next statements are in a transaction. Returns those that this needs."""
        yield from ()
        self.has_begun = was_idle and getattr(self.connection, "autocommit", False) is True
        return ["BEGIN"] if self.has_begun else []

    def intercept(self) -> None:
        """With the fence, the server refuses all. Without it, a commit would keep what follows a rollback."""
        if not self.is_fenced:
            override(self.changes, self.connection, commit=lambda: self.refuse(COMMITTED))

    def check_cursors(self, usual: type) -> None:
        connection, before = self.connection, self.connection.cursor_factory

        def undo() -> None:
            if connection.cursor_factory is checking(usual):
                connection.cursor_factory = before

        self.changes.callback(undo)
        connection.cursor_factory = checking(usual)

    def before_statement(self) -> None:
        is_at_work = self.has_started and self.is_open and not self.is_ending
        if is_at_work and is_idle(self.connection) and self.checks_statements():
            self.refuse(ROLLED_BACK)

    def checks_statements(self) -> bool:
        return not self.is_fenced

    def execute(self, statements: list[str]) -> Steps[Any]:
        with closing(self.connection.cursor()) as cursor:
            for statement in statements:
                yield cursor.execute(statement)

    def finish(self, statements: list[str]) -> Steps[None]:
        """Sends statements that end the transaction, and lets the driver know."""
        yield from self.execute(statements)
        yield self.connection.rollback()

    def is_read_only(self) -> Steps[bool]:
        found = yield from self.execute(["SELECT WHERE current_setting('transaction_read_only')::bool"])
        if not is_idle(self.connection):
            yield self.connection.rollback()
        return bool(found)


class Psycopg(Postgres):
    """psycopg 3, with threads and with asyncio."""

    def start(self, was_idle: bool) -> Steps[list[str]]:
        # Then the driver begins, with the connection's isolation level.
        self.has_begun = was_idle and self.connection.autocommit
        if self.has_begun:
            yield self.set_autocommit(False)
        return []

    def session(self) -> tuple[int, str | None]:
        status = self.connection.pgconn.parameter_status(READ_ONLY.encode())
        return self.connection.pgconn.backend_pid, status and status.decode()

    def intercept(self) -> None:
        close = self.connection.close

        def closing_steps() -> Steps[None]:
            # It may go back to its pool, with the fence. No hook tells that.
            self.note(CLOSED)
            yield from self.abandon()
            yield close()

        def closed() -> Any:
            return (run_async if inspect.iscoroutinefunction(close) else run)(closing_steps())

        override(self.changes, self.connection, close=closed, transaction=self.showing(self.connection.transaction))
        super().intercept()
        if isinstance(self.connection.cursor_factory, type):
            self.check_cursors(self.connection.cursor_factory)
        elif not self.is_fenced:
            self.check_made_cursors(self.connection.cursor_factory)

    def check_made_cursors(self, make: Callable[..., Any]) -> None:
        """For a `cursor_factory` that is a function."""

        def checked(*args: Any, **kwargs: Any) -> Any:
            cursor = make(*args, **kwargs)
            cursor.__class__ = checking(cursor.__class__)
            return cursor

        self.changes.callback(setattr, self.connection, "cursor_factory", make)
        self.connection.cursor_factory = checked

    def showing(self, usual: Callable[..., Any]) -> Callable[..., Any]:
        """The method `transaction`, whose savepoints pass no cursor."""

        @contextmanager
        def seen() -> Iterator[None]:
            self.snapshot.look()
            try:
                yield
            finally:
                self.snapshot.mark()

        @contextmanager
        def shown(transaction: Any) -> Iterator[Any]:
            self.snapshot.mark()
            name = str(transaction.savepoint_name).replace('"', '""')
            self.snapshot.needs_restart(f'SAVEPOINT "{name}"')
            try:
                yield transaction
            finally:
                self.snapshot.needs_restart(f'RELEASE "{name}"')

        @contextmanager
        def for_threads(*args: Any, **kwargs: Any) -> Iterator[Any]:
            with seen(), usual(*args, **kwargs) as transaction, shown(transaction):
                yield transaction

        @asynccontextmanager
        async def for_asyncio(*args: Any, **kwargs: Any) -> AsyncIterator[Any]:
            with seen():
                async with usual(*args, **kwargs) as transaction:
                    with shown(transaction):
                        yield transaction

        return for_asyncio if is_async(self.connection) else for_threads

    def execute(self, statements: list[str]) -> Steps[Any]:
        cursor = yield self.connection.execute("; ".join(statements), prepare=False)
        return cursor.rowcount

    def ask(self, statement: str) -> Steps[str | None]:
        # Past the application's `row_factory`.
        result = (yield self.connection.execute(statement, prepare=False)).pgresult
        return first_value([result.get_value(0, 0)] if result.ntuples else None)

    def finish(self, statements: list[str]) -> Steps[None]:
        yield from self.execute(statements)
        if self.has_begun:
            yield self.set_autocommit(True)

    def set_autocommit(self, value: bool) -> Any:
        method = getattr(self.connection, "set_autocommit", None)
        return method(value) if method else setattr(self.connection, "autocommit", value)


class Psycopg2(Postgres):
    """Its methods cannot be replaced, but its cursors can."""

    has_switched = False

    def start(self, was_idle: bool) -> Steps[list[str]]:
        # With autocommit, the driver ignores `rollback()`. But switching it would lose the settings of `set_session`.
        connection = self.connection
        settings = (connection.isolation_level, connection.readonly, connection.deferrable)
        if was_idle and connection.autocommit and settings == (None, None, None):
            connection.autocommit, self.has_switched = False, True
        return (yield from super().start(was_idle))

    def intercept(self) -> None:
        with closing(self.connection.cursor()) as cursor:
            self.check_cursors(cursor.__class__)

    def checks_statements(self) -> bool:
        return True

    def execute(self, statements: list[str]) -> Steps[Any]:
        with closing(self.connection.cursor()) as cursor:
            yield cursor.execute("; ".join(statements))
            return cursor.rowcount

    def finish(self, statements: list[str]) -> Steps[None]:
        # The driver does not see that a statement ends its transaction, and would never send BEGIN again. So it gets
        # an empty one to commit.
        is_in_transaction = self.connection.status == BEGUN or not self.connection.autocommit
        yield from self.execute([*statements, "BEGIN"] if is_in_transaction else statements)
        yield self.connection.commit()
        if self.has_switched:
            self.connection.autocommit = True
