"""Lets sessions of SQLAlchemy on a test's connection behave as if each had its own."""

from contextlib import ExitStack, closing
from typing import Any

from sqlalchemy import event

from ..borrowed.branch import override
from ..sql.drivers import KINDS
from ..sql.scanner import classify, may_write
from .isolation import without_level


class Sessions:
    """Those on one connection, until `changes` is closed."""

    def __init__(self, given: Any, changes: ExitStack) -> None:
        self._given, self._changes = given, changes
        self._connection = connection = getattr(given, "sync_connection", given)
        self._is_mysql = KINDS.get(connection.dialect.name) == "mariadb"
        # The open savepoints in their order, each with whether nothing was written since its beginning.
        self._savepoints: dict[str, bool] = {}
        event.listen(connection, "before_cursor_execute", self._before, retval=True)
        changes.callback(event.remove, connection, "before_cursor_execute", self._before)
        usual = connection.execution_options
        override(changes, connection, execution_options=lambda isolation_level=None, **others: usual(**others))

    def readers(self) -> list[str]:
        """The savepoints of the sessions that have only read so far."""
        return [name for name, is_empty in self._savepoints.items() if is_empty]

    def renew(self, readers: list[str]) -> Any:
        """Sets them again after a transaction. Otherwise their sessions would roll that back when they close."""

        def renew(connection: Any) -> None:
            # In MariaDB, a savepoint that is set again would overtake a later one.
            names = [name for name in readers if name in self._savepoints]
            for name in names if names == [*self._savepoints][-len(names) :] else ():
                with closing(connection.connection.cursor()) as cursor:
                    cursor.execute(f"SAVEPOINT {name}")
                self._savepoints[name] = True

        return renew(self._given) if self._given is self._connection else self._given.run_sync(renew)

    def _before(self, _: object, __: object, text: str, values: object, *___: object) -> tuple[str, object]:
        statement = classify(text, self._is_mysql)
        if statement.kind == "savepoint":
            self._savepoints[statement.name] = True
        elif statement.kind in ("release", "rollback to"):
            while statement.name in self._savepoints:
                self._savepoints.popitem()
        elif may_write(text, self._is_mysql):
            self._savepoints = dict.fromkeys(self._savepoints, False)
        return without_level(text, self._is_mysql), values
