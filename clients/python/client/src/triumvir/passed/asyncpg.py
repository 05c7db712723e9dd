"""Connections of asyncpg."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from ..borrowed.branch import UNGUARDED
from ..borrowed.postgres import READ_ONLY, Postgres
from ..borrowed.subclasses import checking
from ..sql.drivers import first_value
from ..steps import Pause, Steps


class Asyncpg(Postgres):
    """With a transaction object of the driver, `connection.transaction()` in the block is a savepoint."""

    transaction: Any = None

    def start(self, was_idle: bool) -> Steps[list[str]]:
        if was_idle or self.terms.is_in_test:
            self.transaction = self.connection.transaction()
            yield self.transaction.start()
        return []

    def session(self) -> tuple[int, str | None]:
        return self.connection.get_server_pid(), getattr(self.connection.get_settings(), READ_ONLY, None)

    def intercept(self) -> None:
        """Its slots leave no room for replaced methods, so a subclass overrides those that run statements.

        A query logger is called only when the next statement is sent, and the application can go past a proxy.
        """
        if self.is_fenced:
            return
        connection = self.connection
        # The proxy of a tracer claims the class of what it wraps.
        while connection.__class__ is not type(connection):
            if not hasattr(connection, "__wrapped__"):
                raise TypeError(UNGUARDED.format(type(connection).__name__))
            self.own(connection := connection.__wrapped__)
        usual: type = type(connection)
        self.changes.callback(setattr, connection, "__class__", usual)
        connection.__class__ = checking(usual)

    def hand_over(self) -> None:
        super().hand_over()

        def logger(record: Any) -> None:
            # Only for the warning: it is called after a statement, and sees no prepared one, cursor or COPY.
            self.snapshot.needs_restart(record.query)

        def remove() -> None:
            # The proxy of a pool refuses this after `close`.
            with suppress(Exception):
                self.connection.remove_query_logger(logger)

        if hasattr(self.connection, "add_query_logger"):
            self.connection.add_query_logger(logger)
            self.changes.callback(remove)

    def flush(self) -> Steps[None]:
        if self.snapshot.is_unused:
            # The logger may not have seen the last statement yet.
            yield Pause(0)

    def execute(self, statements: list[str]) -> Steps[Any]:
        tag = yield self.connection.execute("; ".join(statements))
        return tag in ("SELECT 1", "INSERT 0 1")

    def ask(self, statement: str) -> Steps[str | None]:
        return first_value((yield self.connection.fetchrow(statement)))

    def has_row(self, statement: str) -> Steps[bool]:
        # In one round trip, and without a place in the driver's cache of statements.
        return self.execute([statement])

    def finish(self, statements: list[str]) -> Steps[None]:
        if not self.transaction:
            yield from self.execute(statements)
        elif self.terms.is_in_test:
            yield self.transaction.commit() if statements == ["COMMIT"] else self.transaction.rollback()
        else:
            yield from self.execute([*statements, "BEGIN"])
            transaction, self.transaction = self.transaction, None
            yield transaction.commit()

    def discard(self) -> Steps[None]:
        yield self.connection.terminate()
