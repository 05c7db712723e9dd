"""A test's branches on the connections of Django that have no guard, such as SQLite's and MySQL's."""

from typing import Any

from ..borrowed.blocks import known
from ..borrowed.branch import Branch, Loan, override
from ..borrowed.mysql import Mysql
from ..sql.mistakes import CLOSED, COMMITTED, ROLLED_BACK
from ..steps import Steps

# The numbers of SQLite's authorizer. Not every Python has the module.
OK, IGNORE, TRANSACTION = 0, 2, 22


def branch(connection: Any, terms: Loan) -> Branch:
    if hasattr(connection, "set_authorizer"):
        return Sqlite(connection, terms, None)
    found = known(connection)
    return (found if found and found is not Mysql else Plain)(connection, terms, None)


class Plain(Branch):
    def begin(self) -> Steps[None]:
        self.is_open = True
        yield from ()
        refuse, note = (lambda: self.refuse(COMMITTED)), (lambda: self.note(ROLLED_BACK))
        override(self.changes, self.connection, commit=refuse, rollback=note)

    def prepare(self) -> Steps[None]:
        yield from ()


class Sqlite(Plain):
    def begin(self) -> Steps[None]:
        self.is_open = True
        yield from ()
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
