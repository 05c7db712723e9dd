"""PyMySQL and mysqlclient, with MariaDB or MySQL."""

from __future__ import annotations

from contextlib import closing, suppress
from typing import Any

from .. import sql
from ..causes import MYSQL_DRIVERS
from ..sql import xa
from ..sql.mistakes import CLOSED, ROLLED_BACK
from ..steps import Steps
from .branch import Branch, Loan, override

ISOLATION = "/*M! @@session.tx_isolation */ /*!80000 @@session.transaction_isolation */"
# What a new session takes over.
SETTINGS = f"SELECT database(), @@time_zone, @@sql_mode, {ISOLATION}, @triumvir_timeout"
RESTORE = f"SET time_zone = %s, sql_mode = %s, {ISOLATION} = %s, innodb_lock_wait_timeout = %s"


class Mysql(Branch):
    def __init__(self, connection: Any, terms: Loan, kind: str | None) -> None:
        super().__init__(connection, terms, kind)
        self.expect("mariadb")
        self.sql = sql.mysql(terms)

    def begin(self) -> Steps[None]:
        connection = self.connection
        self.own(connection)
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
        connection, terms = self.connection, self.terms
        # The `with` block of a pool's proxy does not close the connection.
        is_closed = terms.is_managed or (
            terms.is_closed_after and type(connection).__module__.startswith(MYSQL_DRIVERS)
        )
        is_mariadb = "MariaDB" in connection.get_server_info()
        settings = self.execute(SETTINGS) if is_mariadb and not is_closed else None
        yield from map(self.execute, sql.last_in_mariadb(self.sql) if is_mariadb else self.sql.last)
        self.is_open = False
        self.changes.close()
        if settings:
            # The work is prepared. If this fails, the next user of the connection sees that it is closed.
            with suppress(Exception):
                self.reconnect(settings)

    def roll_back(self) -> Steps[None]:
        return xa.roll_back(self.sql, self.execute, self.has_started)

    def leave_server(self) -> Steps[None]:
        if hasattr(self.connection, "invalidate"):
            yield from self.discard()
        else:
            self.reconnect(self.execute(SETTINGS))

    def execute(self, statement: str, params: tuple[str, ...] | None = None) -> Any:
        with closing(self.connection.cursor()) as cursor:
            cursor.execute(statement, params)
            return cursor.fetchone() if cursor.description else None

    def reconnect(self, row: Any) -> None:
        """MariaDB lets others commit the branch only after its session has ended. The application gets a new one."""
        connection = self.connection
        database, *settings = row.values() if isinstance(row, dict) else row
        autocommit = connection.get_autocommit()
        if hasattr(connection, "connect"):
            connection.close()
            connection.connect()
        else:
            # mysqlclient cannot open a connection again that it has closed itself.
            with suppress(Exception):
                self.execute("KILL CONNECTION connection_id()")
            # The first call may only forget the transaction.
            with suppress(Exception):
                connection.ping(True)
            connection.ping(True)
            connection.ping(False)
        try:
            connection.autocommit(autocommit)
            connection.select_db(database)
            self.execute(RESTORE, tuple(settings))
        except BaseException:
            connection.close()
            raise
