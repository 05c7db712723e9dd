"""A table of markers: that of local steps, or that of one-phase commits. Their statements have the same names.

A driver's statements have no parameters, so all text that is not a checked word is written in hexadecimal.
"""

import re
import uuid
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from .. import sql
from ..causes import has_code
from ..cluster.data import Document
from ..errors import Unknown
from ..sql.standby import Standby
from ..steps import Steps
from ..transactions.branches import Branches
from ..transactions.state import State
from ..transactions.terms import Terms
from .driver import Driver
from .held import Held
from .local import LocalHeld

PLACEHOLDER = re.compile(r"\{(\w+)\}")
PLAIN = re.compile(r"[A-Za-z0-9_.-]*")
READ_COMMITTED = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED"
REPEATABLE_READ = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"
# With a binary log of statements, InnoDB refuses writes at READ COMMITTED with this error.
NEEDS_ROW_LOG = 1665
NOT_NULL = ("23502", 1048)
NO_TABLE = ("42P01", 1146)


class Errand(NamedTuple):
    """For whom the table is used."""

    txn: str
    new_state: Callable[[], State]
    """Makes the state of a transaction that is not the application's."""
    values: Mapping[str, object]
    """Those of the placeholders."""


class Table:
    subject = ""
    """What a marker stands for, in messages."""

    def __init__(self, name: str, source: Any, connect: Callable[[Held], Steps[Driver]], is_async: bool) -> None:
        self.name, self.source, self.connect, self.is_async = name, source, connect, is_async
        self.kind = ""
        self.sql: Document = {}
        """The statements, by the kind of the database."""
        self.table: str | None = None
        """Its full name, once it was seen. The application may change the search path, or the current database."""
        self.standby = Standby()

    def hold(self, terms: Terms) -> Held:
        held = LocalHeld(terms, self.source, self.connect)
        held.kind, held.is_async = self.kind or None, self.is_async
        return held

    def missing(self, failure: Exception | None) -> Exception:
        """The error for a table that could not be created."""
        raise NotImplementedError

    def statement(self, name: str, table: str, errand: Errand, **values: object) -> str:
        return filled(self.sql[self.kind][name], table, {**errand.values, **values})

    def _find_or_create(self, errand: Errand) -> Steps[str]:
        if table := (yield from self._find(errand)):
            return table
        failure: Exception | None = None
        try:
            yield from self._change(errand, self.sql[self.kind]["create"])
        except Exception as error:
            # Another process may have been faster.
            failure = error
        if table := (yield from self._find(errand)):
            return table
        raise self.missing(failure)

    def _find(self, errand: Errand) -> Steps[str | None]:
        if not (table := self.table) and (found := (yield from self._ask(errand, "find", ""))):
            table = self.table = bytes.fromhex(found).decode()
        return table

    def _read_alone(self, table: str, errand: Errand) -> Steps[str | None]:
        def read(held: LocalHeld) -> Steps[str | None]:
            yield from held.take()
            return (yield from self._read(held, table, errand))

        try:
            return (yield from self._alone(errand, read))
        except Exception as error:
            if has_code(error, *NO_TABLE):
                # It was dropped, or the database is new.
                self.table = None
            raise

    def _read(self, held: LocalHeld, table: str, errand: Errand) -> Steps[str | None]:
        """Returns a marker only if it is durable."""
        query = self.statement("read", table, errand)
        if self.kind == "postgres":
            # The other levels behave alike here. A listener of the application may have taken the snapshot already.
            if (yield from held.ask("SHOW transaction_isolation")) == "serializable":
                yield from held.send(["ROLLBACK AND CHAIN", READ_COMMITTED])
            found = yield from held.ask(query)
        else:
            with held.changing_session():
                yield from held.ask(READ_COMMITTED)
                found = yield from held.ask(query)
                # With a binary log of statements, InnoDB refuses writes at this level.
                yield from held.ask("ROLLBACK AND NO CHAIN")
        if found:
            yield from self._commit_cleanly(held, self._confirmation(table, errand))
        return found

    def _confirmation(self, table: str, errand: Errand) -> list[str]:
        values = {**errand.values, "random_id": uuid.uuid4()}
        return [filled(one, table, values) for one in self.sql[self.kind]["confirm"]]

    def _commit_cleanly(self, held: LocalHeld, write: list[str]) -> Steps[None]:
        if self.kind == "postgres":
            write = [*write, *held.postgres_commit()]
        else:
            write = ["START TRANSACTION", *write, "COMMIT AND NO CHAIN"]
        with held.changing_session():
            is_clean = yield from self.standby.confirm(held, held.send(write))
        if not is_clean:
            raise Unknown(f"{self.name}: the standby server may lack the marker of {self.subject}")

    def _delete_expired(self, table: str, errand: Errand) -> Steps[bool]:
        """Deletes a batch. Returns whether there was any."""
        if not (yield from self._ask(errand, "has_expired", table)):
            return False
        delete = [self.statement("delete_expired", table, errand)]
        try:
            # At this level, InnoDB locks no gaps, into which new markers are inserted.
            yield from self._change(errand, delete, READ_COMMITTED)
        except Exception as error:
            if not has_code(error, NEEDS_ROW_LOG):
                raise
            yield from self._change(errand, delete)
        return True

    def _ask(self, errand: Errand, name: str, table: str) -> Steps[str | None]:
        """The query is made when the kind of the database is known."""

        def ask(held: LocalHeld) -> Steps[str | None]:
            yield from held.take()
            self.kind = held.kind or ""
            found = yield from held.ask(self.statement(name, table, errand))
            if self.kind == "mariadb":
                yield from held.ask("ROLLBACK")
            return found

        return self._alone(errand, ask)

    def _change(self, errand: Errand, statements: list[str], mysql_level: str = REPEATABLE_READ) -> Steps[None]:
        def change(held: LocalHeld) -> Steps[None]:
            yield from held.take()
            if self.kind == "postgres":
                yield from held.send([sql.timeouts(held.terms), *statements, *held.postgres_commit()])
                return
            with held.changing_session():
                yield from held.send([mysql_level, *statements, "COMMIT"])

        return self._alone(errand, change)

    def _alone[T](self, errand: Errand, work: Callable[[LocalHeld], Steps[T]]) -> Steps[T]:
        """On a connection that has no work of the application."""
        txn, state = errand.txn, errand.new_state()
        held = self.hold(Terms(Branches(txn, txn, {}, {}, state), self.name, None, savepoint=False))
        assert isinstance(held, LocalHeld)
        try:
            return (yield from work(held))
        except Exception as error:
            state.retry.database_errors.append(error)
            raise
        finally:
            yield from held.let_go()


def filled(statement: str, table: str, values: Mapping[str, object]) -> str:
    """Replaces all placeholders in one pass, because the table's name may look like one."""

    def quoted(name: str) -> str:
        if not PLAIN.fullmatch(text := str(values[name])):
            raise ValueError(f"the {name} of a marker cannot be written in SQL: {text!r:.80}")
        return f"'{text}'"

    return PLACEHOLDER.sub(lambda found: table if found[1] == "table" else quoted(found[1]), statement)
