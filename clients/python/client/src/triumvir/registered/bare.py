"""The drivers for libraries that only send statements."""

from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from typing import Any

from ..causes import MYSQL_DRIVERS
from ..sql.drivers import first_value
from ..steps import Steps
from .block import Block
from .driver import UNKNOWN_LIBRARY, Carrier, needs_begin
from .handles import Connection


class Bare(Carrier):
    """Any library that follows PEP 249. The classes below know more about theirs."""

    kind: str | None = None
    shows_statements = True
    has_begun = False

    def __init__(self, connection: Any, give_back: Callable[[], Any]) -> None:
        self.connection, self.give_back = connection, give_back

    def begin(self) -> Any:
        self.has_begun = needs_begin(self.connection)
        return self.execute("BEGIN") if self.has_begun else None

    def execute(self, statement: str) -> Any:
        with closing(self.connection.cursor()) as cursor:
            cursor.execute(statement)
            return first_value(cursor.fetchone() if cursor.description else None)

    def obstacle(self) -> str:
        return UNKNOWN_LIBRARY

    def handle(self, block: Block) -> Any:
        return Connection(self.connection, block)

    def rollback(self) -> Any:
        return self.execute("ROLLBACK") if self.has_begun else self.connection.rollback()

    def commit(self) -> Any:
        return self.execute("COMMIT") if self.has_begun else self.connection.commit()

    def release(self, close: bool) -> Steps[None]:
        try:
            if close:
                with suppress(Exception):
                    yield self.close()
        finally:
            yield self.give_back()

    def close(self) -> Any:
        # The `close` of a proxy from SQLAlchemy's pool would only give the connection back.
        return getattr(self.connection, "invalidate", self.connection.close)()


class Mysql(Bare):
    kind = "mariadb"
    keeps_transaction = False

    def obstacle(self) -> str:
        # The proxy of a tracer shows the class of its connection. That of a pool does not.
        is_plain = any(kind.__module__.startswith(MYSQL_DRIVERS) for kind in self.connection.__class__.__mro__)
        return "" if is_plain else "the connection is a proxy, which could repeat a statement in a new session"

    def close(self) -> None:
        if not type(self.connection).__module__.startswith(MYSQL_DRIVERS):
            # The proxy of a pool would keep the session.
            with suppress(Exception):
                self.execute("KILL CONNECTION connection_id()")
        super().close()


class Psycopg2(Bare):
    kind = "postgres"

    def execute_all(self, statements: Sequence[str]) -> Any:
        return self.execute("; ".join(statements))


class Psycopg(Bare):
    """psycopg 3, with threads and with asyncio."""

    kind = "postgres"
    follows_server = True

    def __init__(self, connection: Any, give_back: Callable[[], Any]) -> None:
        super().__init__(connection, give_back)
        self.was_autocommit = connection.autocommit

    def begin(self) -> Any:
        # Then the library begins, with the connection's isolation level, and no statement can commit by itself.
        return self.set_autocommit(False)

    def execute(self, statement: str) -> Steps[str | None]:
        # Past the application's `row_factory`.
        result = (yield self.connection.execute(statement, prepare=False)).pgresult
        return first_value([result.get_value(0, 0)] if result and result.ntuples and result.nfields else None)

    def execute_all(self, statements: Sequence[str]) -> Any:
        # A pipeline takes one command at a time.
        is_pipeline = self.connection.pgconn.pipeline_status
        return super().execute_all(statements) if is_pipeline else self.execute("; ".join(statements))

    def rollback(self) -> Steps[None]:
        yield self.connection.rollback()
        yield self.set_autocommit(self.was_autocommit)

    def commit(self) -> Steps[None]:
        yield self.connection.commit()
        yield from self.rollback()

    def close(self) -> Any:
        # With `close_returns`, a pool of psycopg would keep the session.
        self.connection.pgconn.finish()
        return super().close()

    def set_autocommit(self, value: bool) -> Any:
        if self.connection.autocommit == value:
            return None
        method = getattr(self.connection, "set_autocommit", None)
        return method(value) if method else setattr(self.connection, "autocommit", value)


class Asyncpg(Bare):
    kind = "postgres"
    transaction: Any = None

    def begin(self) -> Any:
        # Its cursors need a transaction of the library's own.
        self.transaction = self.connection.transaction()
        return self.transaction.start()

    def execute(self, statement: str) -> Any:
        # Without a place in the library's cache of statements, unless it has rows.
        has_rows = statement.lstrip().startswith(("SELECT", "SHOW", "INSERT"))
        return self.connection.fetchval(statement) if has_rows else self.run(statement)

    def execute_all(self, statements: Sequence[str]) -> Any:
        return self.run("; ".join(statements))

    def run(self, statement: str) -> Steps[None]:
        yield self.connection.execute(statement)

    def rollback(self) -> Any:
        transaction, self.transaction = self.transaction, None
        return transaction and transaction.rollback()

    def commit(self) -> Any:
        transaction, self.transaction = self.transaction, None
        return transaction.commit()

    def close(self) -> None:
        self.connection.terminate()


# By an attribute and not by class, so that the proxies of pools and tracers are recognised.
SIGNS: dict[str, type[Bare]] = {
    "pgconn": Psycopg,
    "get_transaction_status": Psycopg2,
    "is_in_transaction": Asyncpg,
    "get_server_info": Mysql,
    "cursor": Bare,
}


def driver_for(connection: Any) -> type[Bare] | None:
    return next((driver for sign, driver in SIGNS.items() if hasattr(connection, sign)), None)
