"""The drivers for PostgreSQL.

The guard makes the server refuse COMMIT. But after that, or after ROLLBACK, further statements would commit by
themselves. So the *fence* makes the session read-only, except for the branch's own transaction. Behind a pooler and
in an open transaction, there is no fence. Then the driver checks before each statement that the transaction is open.
"""

from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any

from .. import sql
from ..causes import sqlstate
from ..sql import opening
from ..sql.drivers import first_value, has_failed, is_idle
from ..sql.mistakes import COMMITTED, ROLLED_BACK
from ..steps import Steps
from .branch import Branch, Loan, override
from .snapshot import Snapshot
from .subclasses import checking, is_checking

READ_ONLY = "default_transaction_read_only"

# A session without a value of its own must follow the server's again, because an administrator may change that.
# With NULL, `set_config` resets a setting.
OWN = "triumvir.own_read_only"
NOTE_OWN = f"set_config('{OWN}', nullif(current_setting('{READ_ONLY}'), set_config('{READ_ONLY}', NULL, false)), false)"
FENCE = f"SELECT {NOTE_OWN}, set_config('{READ_ONLY}', 'on', false)"
UNFENCE = f"SELECT set_config('{READ_ONLY}', nullif(current_setting('{OWN}', true), ''), false)"


class Postgres(Branch):
    """Any driver that follows PEP 249. The classes below know more about theirs."""

    snapshot: Snapshot

    def __init__(self, connection: Any, terms: Loan, kind: str | None) -> None:
        super().__init__(connection, terms, kind)
        self.expect("postgres")
        self.sql = sql.postgres(terms)
        self.unfence: list[str] = []
        self.is_fenced = self.was_sound = False
        self.snapshot = Snapshot(self, connection, self.ask, self.execute)

    def begin(self) -> Steps[None]:
        self.own()
        self.is_open, self.was_idle = True, bool(is_idle(self.connection))
        with opening.bounded(self.terms, self.connection):
            # The fence must be committed. In an open transaction, that would commit the application's work, too.
            fence = self.fence() if self.was_idle and not self.terms.is_in_test else []
            yield from self.execute(fence + self.sql.first)
        self.has_started = True
        self.is_fenced = bool(self.unfence) and self.session()[1] == "on"
        if self.is_fenced:
            self.terms.state.cluster.has_pooler.setdefault(self.terms.participant, False)
        # The engines open the connection with our cursors, unless the project has a factory of its own.
        if not is_checking(getattr(self.connection, "cursor_factory", None)):
            self.intercept()

    def prepare(self) -> Steps[None]:
        close, *prepare = self.sql.last
        yield from self.finish([close, *self.unfence, *prepare]) if prepare else self.execute([close])

    def roll_back(self) -> Steps[None]:
        self.was_sound = is_idle(self.connection) is False and not has_failed(self.connection)
        yield from self.finish(["ROLLBACK", *self.unfence])

    def explain(self, error: BaseException) -> Steps[str | None]:
        if self.unfence and sqlstate(error) == "25006" and not (self.mistake or self.was_sound):
            # This connection has failed, and not that of an inner block. Unless it is read-only, that was the fence.
            with suppress(Exception):
                if not (yield from self.is_read_only()):
                    return ROLLED_BACK
        if self.mistake and sqlstate(error) == "25006":
            return self.mistake
        return (yield from super().explain(error))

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
    """psycopg 3."""

    def session(self) -> tuple[int, str | None]:
        status = self.connection.pgconn.parameter_status(READ_ONLY.encode())
        return self.connection.pgconn.backend_pid, status and status.decode()

    def intercept(self) -> None:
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

    def execute(self, statements: list[str]) -> Steps[Any]:
        cursor = yield self.connection.execute("; ".join(statements), prepare=False)
        return cursor.rowcount

    def ask(self, statement: str) -> Steps[str | None]:
        # Past the application's `row_factory`.
        result = (yield self.connection.execute(statement, prepare=False)).pgresult
        return first_value([result.get_value(0, 0)] if result.ntuples else None)

    def finish(self, statements: list[str]) -> Steps[None]:
        yield from self.execute(statements)


class Psycopg2(Postgres):
    """Its methods cannot be replaced, but its cursors can."""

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
        yield from self.execute([*statements, "BEGIN"])
        yield self.connection.commit()
