"""The table `triumvir_step` at the database of local steps, as in docs/internals/local-steps.md.

The cluster hands out the SQL. A driver's statements have no parameters, so all text that is not a checked word is
written in hexadecimal.
"""

from __future__ import annotations

import re
import uuid
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple, TypeVar

from .. import sql
from ..causes import causes, has_code, is_unique_violation
from ..cluster.data import Document
from ..cluster.requests import Requests
from ..errors import Conflict, NotPrepared, Unknown
from ..registered.driver import Driver
from ..registered.held import Held
from ..registered.local import LocalHeld
from ..sql.identity import is_denied
from ..sql.standby import Standby
from ..steps import Steps
from ..transactions.branches import Branches
from ..transactions.state import SagaStep, State
from ..transactions.terms import Terms
from .attempt import Attempt

T = TypeVar("T")

PLACEHOLDER = re.compile(r"\{(\w+)\}")
PLAIN = re.compile(r"[A-Za-z0-9_.-]*")
READ_COMMITTED = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED"
REPEATABLE_READ = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"
# With a binary log of statements, InnoDB refuses writes at READ COMMITTED with this error.
NEEDS_ROW_LOG = 1665
NOT_NULL = ("23502", 1048)
TAKEN = "another attempt has written the marker of this step"


class Marker(NamedTuple):
    is_refused: bool
    value: str
    """The result as JSON, the result with a choice, or the reason of the refusal."""
    at_millis: int = 0
    """In one that was read: the time of the attempt that has written it."""


@dataclass
class Database:
    """One for each worker. The fake has its own."""

    name: str
    source: Any
    connect: Callable[[Held], Steps[Driver]]
    requests: Requests
    is_async: bool
    kind: str = ""
    sql: Document = field(default_factory=dict)
    """The statements, by the kind of the database."""
    table: str | None = None
    """Its full name, once it was seen. A step may change the search path, or the current database."""
    standby: Standby = field(default_factory=Standby)
    in_doubt: OrderedDict[tuple[str, int], list[Callable[[], object]]] = field(default_factory=OrderedDict)
    """The hooks of the attempts whose COMMIT may have succeeded, by the key and the time in their marker."""

    def hold(self, terms: Terms) -> Held:
        held = LocalHeld(terms, self.source, self.connect)
        held.kind, held.is_async = self.kind or None, self.is_async
        return held

    def set_up(self, attempt: Attempt) -> Steps[str]:
        """Finds or creates the table."""
        self.sql = yield from self.requests.markers(attempt.state.step.level)
        if table := self.table or (yield from self._find(attempt)):
            return table
        failure: Exception | None = None
        try:
            yield from self._change(attempt, self.sql[self.kind]["create"])
        except Exception as error:
            # Another worker may have been faster.
            failure = error
        if table := (yield from self._find(attempt)):
            return table
        advice = ". Create it in a migration, as docs/use/local-steps.md shows" * bool(failure and is_denied(failure))
        raise NotPrepared(f"{self.name}: the table triumvir_step could not be created: {failure}{advice}")

    def _find(self, attempt: Attempt) -> Steps[str | None]:
        if found := (yield from self._ask(attempt, "find", "")):
            self.table = bytes.fromhex(found).decode()
        return self.table

    def commit(self, held: Held, attempt: Attempt, marker: Marker) -> Steps[None]:
        """Commits the work with its marker."""
        assert isinstance(held, LocalHeld)
        table, at = self.table or "triumvir_step", int(attempt.claim["local"]["at_millis"])
        # For an attempt that is too old, the statement fails. So the COMMIT can follow in the same round trip.
        value, refused = marker.value.encode().hex(), int(marker.is_refused)
        insert = filled(self.sql[self.kind]["insert"], table, attempt, value=value, refused=refused)

        def confirm() -> Steps[None]:
            # Behind a pooler, the same connection may lead to another server now.
            if (yield from self._read(held, table, attempt)) != marker._replace(at_millis=at):
                raise Conflict(f"{self.name}: the database has lost the commit of this step")

        try:
            yield from held.commit(insert, self.standby, confirm)
        except Exception as error:
            *_, cause = causes(error)
            # In PostgreSQL, the COMMIT checks the application's deferred constraints.
            is_ours = self.kind == "mariadb" or "triumvir_step" in str(cause)
            if is_ours and is_unique_violation(cause):
                raise Conflict(f"{self.name}: {TAKEN}") from None
            if is_ours and has_code(cause, *NOT_NULL):
                raise NotPrepared(f"{self.name}: by the database's clock, the attempt is more than a day old") from None
            raise

    def refuse(self, attempt: Attempt, reason: str) -> Steps[None]:
        """Commits the marker of a refusal."""

        def write(held: LocalHeld) -> Steps[None]:
            yield from held.start()
            yield from self.commit(held, attempt, Marker(True, reason))

        return self._alone(attempt, write)

    def read(self, attempt: Attempt) -> Steps[Marker | None]:
        """Returns a marker only if it is durable."""
        table = yield from self.set_up(attempt)

        def read(held: LocalHeld) -> Steps[Marker | None]:
            yield from held.take()
            return (yield from self._read(held, table, attempt))

        try:
            return (yield from self._alone(attempt, read))
        except Exception as error:
            if has_code(error, "42P01", 1146):
                # It was dropped, or the database is new.
                self.table = None
            raise

    def _read(self, held: LocalHeld, table: str, attempt: Attempt) -> Steps[Marker | None]:
        query = filled(self.sql[self.kind]["read"], table, attempt)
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
        if not found:
            return None
        yield from self._confirm(held, table, attempt)
        at, refused, value = found.split(",")
        return Marker(refused == "1", bytes.fromhex(value).decode(), int(at))

    def _confirm(self, held: LocalHeld, table: str, attempt: Attempt) -> Steps[None]:
        key = uuid.uuid4()
        write = [filled(one, table, attempt, random_id=key) for one in self.sql[self.kind]["confirm"]]
        if self.kind == "postgres":
            write = [*write, *held.postgres_commit()]
        else:
            write = ["START TRANSACTION", *write, "COMMIT AND NO CHAIN"]
        with held.changing_session():
            is_clean = yield from self.standby.confirm(held, held.send(write))
        if not is_clean:
            raise Unknown(f"{self.name}: the standby server may lack the marker of this step")

    def delete_expired(self, attempt: Attempt) -> Steps[bool]:
        """Deletes a batch of the markers of this kind. Returns whether there were any."""
        table = yield from self.set_up(attempt)
        if not (yield from self._ask(attempt, "has_expired", table)):
            return False
        delete = [filled(self.sql[self.kind]["delete_expired"], table, attempt)]
        try:
            # At this level, InnoDB locks no gaps, into which the steps insert.
            yield from self._change(attempt, delete, READ_COMMITTED)
        except Exception as error:
            if not has_code(error, NEEDS_ROW_LOG):
                raise
            yield from self._change(attempt, delete)
        return True

    def _ask(self, attempt: Attempt, name: str, table: str) -> Steps[str | None]:
        """The query is made when the kind of the database is known."""

        def ask(held: LocalHeld) -> Steps[str | None]:
            yield from held.take()
            self.kind = held.kind or ""
            found = yield from held.ask(filled(self.sql[self.kind][name], table, attempt))
            if self.kind == "mariadb":
                yield from held.ask("ROLLBACK")
            return found

        return self._alone(attempt, ask)

    def _change(self, attempt: Attempt, statements: list[str], mysql_level: str = REPEATABLE_READ) -> Steps[None]:
        def change(held: LocalHeld) -> Steps[None]:
            yield from held.take()
            if self.kind == "postgres":
                yield from held.send([sql.timeouts(held.terms), *statements, *held.postgres_commit()])
                return
            with held.changing_session():
                yield from held.send([mysql_level, *statements, "COMMIT"])

        return self._alone(attempt, change)

    def _alone(self, attempt: Attempt, work: Callable[[LocalHeld], Steps[T]]) -> Steps[T]:
        """On a connection that is not the step's."""
        txn, state = attempt.transaction.id, State(attempt.state.cluster, step=SagaStep(attempt.state.step.millis))
        held = self.hold(Terms(Branches(txn, txn, {}, {}, state), self.name, None, savepoint=False))
        assert isinstance(held, LocalHeld)
        try:
            return (yield from work(held))
        except Exception as error:
            state.retry.database_errors.append(error)
            raise
        finally:
            yield from held.let_go()


def filled(statement: str, table: str, attempt: Attempt, **values: object) -> str:
    """Replaces all placeholders in one pass, because the table's name may look like one."""
    claim, local = attempt.claim, attempt.claim["local"]
    values.update(id=claim["key"], kind=attempt.kind, saga=claim["saga"].encode().hex(), step=claim["step"])
    values.update(at_millis=local["at_millis"], before_millis=local["expired_before_millis"])

    def quoted(name: str) -> str:
        if not PLAIN.fullmatch(text := str(values[name])):
            raise ValueError(f"the {name} of a marker cannot be written in SQL: {text!r:.80}")
        return f"'{text}'"

    return PLACEHOLDER.sub(lambda found: table if found[1] == "table" else quoted(found[1]), statement)
