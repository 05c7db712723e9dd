"""PyMySQL and mysqlclient, with MariaDB or MySQL."""

from contextlib import closing
from typing import Any

from .. import sql
from ..sql import xa
from ..sql.mistakes import CLOSED, ROLLED_BACK
from ..steps import Steps
from .branch import Branch, Loan, override


class Mysql(Branch):
    def __init__(self, connection: Any, terms: Loan, kind: str | None) -> None:
        super().__init__(connection, terms, kind)
        self.expect("mariadb")
        self.sql = sql.mysql(terms)

    def begin(self) -> Steps[None]:
        connection = self.connection
        self.own()
        self.is_open = True
        yield from xa.start(self.sql, self.ask, bool(self.terms.state.one_phase))
        self.has_started = True
        ping, close = connection.ping, connection.close

        def closed() -> None:
            self.note(CLOSED)
            close()

        override(
            self.changes,
            connection,
            # The server would refuse it, as it does a commit. But the application may be about to raise its own error.
            rollback=lambda: self.note(ROLLED_BACK),
            close=closed,
            # On a new connection, the rest of the block would commit by itself.
            ping=lambda *args, **kwargs: ping(False),
            connect=lambda *args, **kwargs: self.refuse(CLOSED),
        )

    def prepare(self) -> Steps[None]:
        is_mariadb = "MariaDB" in self.connection.get_server_info()
        yield from map(self.execute, sql.last_in_mariadb(self.sql) if is_mariadb else self.sql.last)
        self.is_open = False
        self.changes.close()

    def roll_back(self) -> Steps[None]:
        return xa.roll_back(self.sql, self.execute, self.has_started)

    def execute(self, statement: str) -> Any:
        with closing(self.connection.cursor()) as cursor:
            cursor.execute(statement)
            return cursor.fetchone() if cursor.description else None
