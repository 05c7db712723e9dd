"""Connections and sessions of SQLAlchemy.

They can give the driver's connection back to its pool at any time, so its events tell when the branch ends. The
classes for asyncio run the same code, through `run_sync`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import closing
from typing import Any

from sqlalchemy import event

from .. import sql
from ..borrowed.branch import Branch, Loan, level_of, override, verify_in_branch
from ..borrowed.snapshot import Snapshot
from ..causes import is_read_only
from ..sql import abandoned, opening, sessions, xa
from ..sql.drivers import KINDS, first_value, is_idle
from ..sql.events import hold_back
from ..sql.mistakes import COMMITTED, FAILED, SESSION_ROLLED_BACK
from ..steps import Steps, run
from ..transactions import objects

SECOND = "the session uses a second database. Give each database its own session and block"


def lends_cursors(connection: Any) -> bool:
    """Whether listeners get the driver's cursor. What they send on it cannot be told from the statement itself."""
    events = connection.dispatch
    return any([*events.before_cursor_execute, *events.after_cursor_execute, *connection.dialect.dispatch.do_execute])


class Alchemy(Branch):
    def __init__(self, connection: Any, terms: Loan, kind: str | None) -> None:
        # A `scoped_session` stands for the session of this thread or task.
        self.given = connection() if hasattr(connection, "session_factory") else connection
        own = getattr(self.given, "sync_session", None) or getattr(self.given, "sync_connection", self.given)
        self.session: Any = own if hasattr(own, "flush") else None
        super().__init__(None if self.session else own, terms, kind)
        self.dialect = ""
        # The connection from the pool, as long as the branch is open on it.
        self.pooled: Any = None
        self.release: Callable[[], None] = lambda: None
        self.has_begun = self.is_handed_over = False

    def begin(self) -> Steps[None]:
        yield self.call(self.begin_session if self.session else lambda: self.start(self.connection))

    def ask(self, statement: str) -> Steps[str | None]:
        value: str | None = yield self.call(lambda: run(self.ask_directly(statement)))
        return value

    def ask_directly(self, statement: str) -> Steps[str | None]:
        result = yield (self.connection or self.session.connection()).exec_driver_sql(statement)
        return first_value(result.first() if result.returns_rows else None)

    def driver_connection(self) -> Any:
        return self.pooled.driver_connection

    def identify(self) -> Steps[None]:
        """`start` does it, because a session has no connection yet."""
        yield from ()

    def hand_over(self) -> None:
        self.is_handed_over = True
        super().hand_over()

    def send_directly(self, statements: list[str]) -> Steps[None]:
        yield from ()
        self.execute(statements)

    def own_isolation(self) -> object:
        return None if self.is_autocommit() else level_of(self.pooled.dbapi_connection)

    def flush(self) -> Steps[None]:
        if self.session:
            # Without any work, there must still be something prepared.
            yield self.call(lambda: (self.session.flush(), self.connection or self.session.connection()))

    def prepare(self) -> Steps[None]:
        yield self.call(self.send_last)
        if self.session:
            # Its own `with` block may commit it next.
            hold_back(self.session, self.terms.state, self.call)

    def roll_back(self) -> Steps[None]:
        yield self.call(self.reset)
        # Its own `with` block rolls back without expiring the objects.
        if not self.terms.is_closed_after:
            yield self.call((self.session or self.connection).rollback)

    def commit(self) -> Steps[None]:
        if self.has_begun:
            yield self.call(lambda: self.execute(["COMMIT"]))
        yield self.call((self.session or self.connection).commit)

    def discard(self) -> Steps[None]:
        if self.pooled:
            yield self.call(self.connection.invalidate)

    def call(self, function: Callable[[], object]) -> Any:
        return self.given.run_sync(lambda _: function()) if hasattr(self.given, "run_sync") else function()

    def listen(self, target: Any, name: str, function: Callable[..., object]) -> None:
        event.listen(target, name, function)
        self.changes.callback(event.remove, target, name, function)

    def begin_session(self) -> None:
        """The branch starts with the session's first statement, so that the block can still choose its options."""
        session, begin = self.session, self.session.begin
        if session.twophase:
            raise TypeError("leave out `twophase=True`: such a session commits each database by itself")
        self.own(session)
        self.is_open = True
        if session.new or session.dirty or session.deleted:
            self.terms.found_changes()
        override(self.changes, session, commit=self.flush_and_expire, begin=lambda nested=False: begin(nested=True))
        if not objects.catch_up(session, self.terms.fate, can_load=self.given is session):
            self.refuse(objects.STALE)
        self.listen(session, "after_flush", lambda *_: objects.note_flush(session, self.terms.fate))
        self.listen(session, "before_attach", lambda _, one: objects.is_stale(one) and self.refuse(objects.STALE))
        self.listen(session, "after_transaction_create", lambda _, begun: sessions.mark(begun, self.terms))
        self.listen(session, "after_begin", lambda _, __, connection: self.enlist(connection))
        self.listen(
            session, "after_transaction_end", lambda _, ended: None if ended.parent else self.note(SESSION_ROLLED_BACK)
        )
        if transaction := session.get_transaction():
            # Before version 2.1.7, no public member lists them.
            connections = getattr(transaction, "connections", None)
            for connection in (
                [one for one, *_ in transaction._connections.values()] if connections is None else connections
            ):
                self.enlist(connection)

    def flush_and_expire(self) -> None:
        self.session.flush()
        if self.session.expire_on_commit:
            self.session.expire_all()

    def enlist(self, connection: Any) -> None:
        if connection is self.connection:
            return
        if self.connection or self.mistake:
            self.listen(connection, "before_cursor_execute", lambda *_: self.check())
            self.refuse(SECOND)
        self.start(connection)

    def start(self, connection: Any) -> None:
        self.connection, self.dialect = connection, KINDS.get(connection.dialect.name, connection.dialect.name)
        self.listen(connection, "commit", lambda _: self.refuse_commit())
        self.listen(connection, "rollback", lambda _: self.ended(SESSION_ROLLED_BACK))
        try:
            self.expect(self.dialect)
            driver = connection.connection.driver_connection
            self.release = self.own(driver)
            self.pooled, self.is_open = connection.connection, True
            was_open = self.dialect == "postgres" and is_idle(driver) is False
            if self.dialect == "postgres":
                self.sql, self.was_idle = sql.postgres(self.terms), bool(is_idle(driver))
                self.has_begun = self.is_autocommit() and not was_open
                self.snapshot = Snapshot(self, driver, self.ask_directly, self.send_directly)
            elif self.dialect == "mariadb" and not self.terms.is_in_test:
                self.sql = sql.mysql(self.terms)
            elif self.dialect == "mariadb":
                # Inside a savepoint, BEGIN would commit the transaction of the test.
                self.has_begun = getattr(driver, "get_autocommit", bool)() and not connection.in_nested_transaction()
            if not connection.in_transaction():
                connection.begin()
            if self.snapshot:
                # A listener for `begin` may have sent a statement just now.
                self.snapshot.may_have_missed = not is_idle(driver) or lends_cursors(connection)
            with opening.bounded(self.terms, driver):
                self.execute(["BEGIN", *self.sql.first] if self.has_begun else self.sql.first)
            self.has_started = True
            run(verify_in_branch(self, driver, self.ask_directly))
            self.number = run(abandoned.admit(self.terms.participant, driver, self.ask_directly))
            if was_open and connection.exec_driver_sql(sql.HAS_CHANGES).first():
                self.terms.found_changes()
            if snapshot := self.snapshot:
                self.listen(connection, "after_cursor_execute", lambda *_: snapshot.mark())
                if self.is_handed_over:
                    snapshot.hand_over()
            if not self.session:
                begin, nested = connection.begin, connection.begin_nested
                override(self.changes, connection, begin=lambda: nested() if connection.in_transaction() else begin())
        except BaseException:
            self.note(FAILED)
            raise
        finally:
            self.listen(connection, "before_cursor_execute", self.before_cursor_execute)

    def before_cursor_execute(self, _: object, __: object, statement: str, values: object, *___: object) -> None:
        if not self.is_ending:
            if self.pooled and self.dialect == "postgres" and is_idle(self.pooled.driver_connection):
                self.note(SESSION_ROLLED_BACK)
            self.check()
            if self.snapshot and (lock := self.snapshot.needs_restart(statement, values)):
                run(self.snapshot.restart(lock))

    def send_last(self) -> None:
        connection, statements = self.connection, self.sql.last
        if self.terms.is_in_test:
            return self.execute(statements)
        # Only psycopg 3 sees that a statement has ended its transaction. The others get an empty one to end.
        if self.dialect == "postgres" and not self.is_autocommit() and connection.dialect.driver != "psycopg":
            statements = [*statements, "BEGIN"]
        is_mariadb = getattr(connection.dialect, "is_mariadb", False)
        self.execute(sql.last_in_mariadb(self.sql) if is_mariadb else statements)
        self.pooled = None
        if is_mariadb:
            # MariaDB lets others commit the branch only after its session has ended.
            self.changes.close()
            connection.invalidate()
            (self.session or connection).get_transaction().close()

    def execute(self, statements: list[str]) -> None:
        # Prepared statements hold one command each.
        driver = self.connection.connection.driver_connection
        if (
            statements
            and self.connection.dialect.driver.startswith("psycopg")
            and getattr(driver, "prepare_threshold", 1) != 0
        ):
            statements = ["; ".join(statements)]
        for statement in statements:
            self.connection.exec_driver_sql(statement).close()

    def is_autocommit(self) -> bool:
        return getattr(self.pooled.dbapi_connection, "autocommit", False) is True

    def refuse_commit(self) -> None:
        self.ended(COMMITTED)
        self.check()

    def ended(self, mistake: str) -> None:
        """SQLAlchemy is about to end the transaction, and perhaps to give the connection back."""
        self.note(mistake)
        try:
            self.reset()
        except Exception:
            self.connection.invalidate()
        self.pooled = None
        self.release()

    def reset(self) -> None:
        pooled = self.pooled
        if not (pooled and pooled.is_valid):
            return

        def execute(statement: str) -> None:
            with closing(pooled.cursor()) as cursor:
                cursor.execute(statement)

        if self.dialect == "mariadb" and self.sql.rollback:
            run(xa.roll_back(self.sql, execute, self.has_started))
        elif self.has_begun:
            execute("ROLLBACK")
        elif self.mistake == COMMITTED or not self.terms.is_in_test:
            pooled.rollback()
        # A flush that fails gives the connection back before the block sees its error.
        if is_read_only(self.terms.refusal or sys.exc_info()[1]) and not self.terms.is_in_test:
            self.connection.invalidate()
        self.pooled = None
