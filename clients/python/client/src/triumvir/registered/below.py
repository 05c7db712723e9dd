"""Carries votes on the driver's connection below SQLAlchemy, where the library cannot send a statement as it is."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from sqlalchemy import Engine, exc

from ..causes import sqlstate
from ..sql.drivers import is_idle
from ..steps import Steps
from .bare import UNKNOWN_LIBRARY, Asyncpg, Bare, Psycopg, Psycopg2
from .driver import Carrier

# By the names that the dialects give their drivers.
FOR_POSTGRES: dict[str, type[Bare]] = {"psycopg": Psycopg, "psycopg2": Psycopg2, "asyncpg": Asyncpg}
FOR_MARIADB = ("pymysql", "mysqldb", "aiomysql", "asyncmy")
# The errors of PEP 249, by the class of the SQLSTATE. The rest is `OperationalError`.
ERRORS = {"22": "DataError", "23": "IntegrityError", "42": "ProgrammingError", "P0": "ProgrammingError"}


class Below(Carrier):
    engine: Engine

    def obstacle(self) -> str:
        if (name := self.engine.dialect.driver) not in FOR_POSTGRES:
            return "" if name in FOR_MARIADB else UNKNOWN_LIBRARY
        if getattr(self.connection, "prepare_threshold", 1) == 0:
            return "with `prepare_threshold=0`, SQLAlchemy cannot send several statements at once"
        return self._bare().obstacle()

    def execute_together(self, statements: Sequence[str]) -> Any:
        if self.engine.dialect.driver == "asyncpg":
            return self._execute_in_asyncpg("; ".join(statements))
        return self.execute_all(statements)

    def execute_alone(self, statement: str) -> Steps[None]:
        return self._bare().execute_alone(statement)

    def _bare(self) -> Bare:
        return FOR_POSTGRES[self.engine.dialect.driver](self.connection, lambda: None)

    def _execute_in_asyncpg(self, text: str) -> Steps[None]:
        """SQLAlchemy would prepare each statement. The error of a deferred constraint must still have its class."""
        if self.connection.is_closed() or is_idle(self.connection):
            # The library begins its transaction only with a statement, and has its own error for a closed connection.
            yield self.execute("SELECT 1")
        try:
            yield self.connection.execute(text)
        except Exception as error:
            if not (code := sqlstate(error)):
                raise
            dbapi = self.engine.dialect.loaded_dbapi
            usual = getattr(dbapi, ERRORS.get(code[:2], "OperationalError"))
            orig = getattr(dbapi, type(error).__name__, usual)(str(error))
            orig.sqlstate = orig.pgcode = code
            orig.__cause__ = orig.orig = error
            orig.detail = getattr(error, "detail", None)
            raise exc.DBAPIError.instance(text, None, orig, dbapi.Error, dialect=self.engine.dialect) from orig
