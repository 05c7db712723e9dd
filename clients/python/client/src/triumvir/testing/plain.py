"""A test's branches on connections that have no guard: SQLite, MySQL, mocks, and anything else."""

from __future__ import annotations

from contextlib import closing
from typing import Any
from unittest.mock import NonCallableMock

from ..borrowed.blocks import Known
from ..borrowed.branch import Branch, Loan, override
from ..borrowed.mysql import Mysql
from ..sql.mistakes import CLOSED, COMMITTED, ROLLED_BACK
from ..steps import Steps

# The numbers of SQLite's authorizer. Not every Python has the module.
OK, IGNORE, TRANSACTION = 0, 2, 22


def branch(connection: Any, terms: Loan, known: Known) -> Branch:
    if isinstance(connection, NonCallableMock):
        return Mocked(connection, terms, None)
    if hasattr(connection, "set_authorizer"):
        return Sqlite(connection, terms, None)
    found = known(connection)
    return (found if found and found is not Mysql else Plain)(connection, terms, None)


class Plain(Branch):
    def begin(self) -> Steps[None]:
        self.is_open = True
        if hasattr(self.connection, "get_autocommit") and self.connection.get_autocommit():
            with closing(self.connection.cursor()) as cursor:
                yield cursor.execute("BEGIN")
        refuse, note = (lambda: self.refuse(COMMITTED)), (lambda: self.note(ROLLED_BACK))
        # A test may pass any stand-in, such as `None`.
        if isinstance(getattr(self.connection, "__dict__", None), dict):
            override(self.changes, self.connection, commit=refuse, rollback=note)

    def prepare(self) -> Steps[None]:
        yield from ()

    def commit(self) -> Steps[None]:
        if hasattr(self.connection, "commit"):
            yield self.connection.commit()

    def roll_back(self) -> Steps[None]:
        if hasattr(self.connection, "rollback"):
            yield self.connection.rollback()


class Mocked(Plain):
    def begin(self) -> Steps[None]:
        yield from ()
        self.is_open, self.before = True, self.calls()

    def flush(self) -> Steps[None]:
        yield from ()
        commits, rollbacks = (now - before for now, before in zip(self.calls(), self.before))
        # The commit of a session only flushes. A mock with its `spec` has its class.
        if commits and not self.connection.__class__.__name__.endswith("Session"):
            self.note(COMMITTED)
        if rollbacks:
            self.note(ROLLED_BACK)

    def calls(self) -> list[int]:
        return [getattr(getattr(self.connection, name, None), "call_count", 0) for name in ("commit", "rollback")]


class Sqlite(Plain):
    def begin(self) -> Steps[None]:
        self.is_open = True
        if not self.connection.in_transaction:
            yield self.connection.execute("BEGIN")
        self.connection.set_authorizer(self.authorize)
        self.changes.callback(self.allow_all)

    def authorize(self, action: int, command: str | None, *_: object) -> int:
        if action != TRANSACTION or command == "BEGIN":
            return OK
        self.note(COMMITTED if command == "COMMIT" else ROLLED_BACK)
        return IGNORE

    def allow_all(self) -> None:
        try:
            self.connection.set_authorizer(lambda *_: OK)
        except self.connection.ProgrammingError:
            self.note(CLOSED)
