"""The table `triumvir_step` at the database of local steps, as in docs/internals/local-steps.md.

A driver's statements have no parameters. So all text that is not a checked word is written in hexadecimal.
"""

from __future__ import annotations

import uuid
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple, TypeVar

from .. import sql
from ..causes import causes, is_unique_violation, mysql_number, sqlstate
from ..cluster.data import word
from ..cluster.exchange import Cluster
from ..errors import Conflict, NotPrepared, Unknown
from ..registered.driver import Driver
from ..registered.held import Held
from ..registered.local import LocalHeld
from ..sql.identity import is_denied
from ..sql.standby import WAITS, Standby
from ..steps import Steps
from ..transactions.branches import Branches
from ..transactions.state import SagaStep, State
from ..transactions.terms import Terms
from .attempt import Attempt

T = TypeVar("T")

DAY_MILLIS = 86_400_000
BATCH = 1000

CREATE = {
    # The loser of a race must fail. CREATE INDEX IF NOT EXISTS would wait for a paused step, and block all others.
    "postgres": [
        'CREATE TABLE triumvir_step (id text COLLATE "C" PRIMARY KEY, kind text COLLATE "C" NOT NULL, '
        "at_millis bigint NOT NULL, saga text NOT NULL, step text NOT NULL, refused boolean NOT NULL, "
        "value text NOT NULL)",
        "CREATE INDEX triumvir_step_age ON triumvir_step (kind, at_millis)",
    ],
    "mariadb": [
        "CREATE TABLE IF NOT EXISTS triumvir_step (id char(36) CHARSET ascii PRIMARY KEY, kind varchar(64) NOT NULL, "
        "at_millis bigint NOT NULL, saga text NOT NULL, step varchar(64) NOT NULL, refused boolean NOT NULL, "
        "value mediumtext NOT NULL, INDEX (kind, at_millis)) ENGINE InnoDB CHARSET utf8mb4 COLLATE utf8mb4_bin"
    ],
}
# The table's full name. A step may change the search path, or the current database.
FIND = {
    "postgres": "SELECT relnamespace::regnamespace || '.triumvir_step' FROM pg_catalog.pg_class "
    "WHERE oid = to_regclass('triumvir_step')",
    "mariadb": "SELECT CONCAT('`', REPLACE(table_schema, '`', '``'), '`.triumvir_step') FROM information_schema.tables "
    "WHERE table_schema = DATABASE() AND table_name = 'triumvir_step'",
}
TEXT = {"postgres": "convert_from(decode('{}', 'hex'), 'UTF8')", "mariadb": "_utf8mb4 X'{}'"}
CONTENT = {
    "postgres": "concat_ws(',', at_millis, refused::int, encode(convert_to(value, 'UTF8'), 'hex'))",
    "mariadb": "CONCAT_WS(',', at_millis, refused, HEX(value))",
}
IS_FRESH = {
    "postgres": "extract(epoch FROM clock_timestamp()) * 1000 < {} AND " + WAITS,
    "mariadb": "UNIX_TIMESTAMP() * 1000 < {}",
}
DELETE = {
    "postgres": "DELETE FROM {table} WHERE id IN (SELECT id FROM {table} WHERE {expired} ORDER BY at_millis LIMIT {n})",
    "mariadb": "DELETE FROM {table} WHERE {expired} ORDER BY at_millis LIMIT {n}",
}
INSERT = "INSERT INTO {} (id, kind, at_millis, saga, step, refused, value) VALUES ({})"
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
    cluster: Cluster
    is_async: bool
    kind: str = ""
    table: str | None = None
    """Its full name, once it was seen."""
    standby: Standby = field(default_factory=Standby)
    in_doubt: OrderedDict[tuple[str, int], list[Callable[[], object]]] = field(default_factory=OrderedDict)
    """The hooks of the attempts whose COMMIT may have succeeded, by the key and the time in their marker."""

    def hold(self, terms: Terms) -> Held:
        held = LocalHeld(terms, self.source, self.connect)
        held.kind, held.is_async = self.kind or None, self.is_async
        return held

    def set_up(self, attempt: Attempt) -> Steps[str]:
        """Finds or creates the table."""
        if table := self.table or (yield from self._ask(attempt, lambda: FIND[self.kind])):
            self.table = table
            return table
        failure: Exception | None = None
        try:
            yield from self._change(attempt, CREATE[self.kind])
        except Exception as error:
            # Another worker may have been faster.
            failure = error
        if table := (yield from self._ask(attempt, lambda: FIND[self.kind])):
            self.table = table
            return table
        advice = ". Create it in a migration, as docs/use/local-steps.md shows" * bool(failure and is_denied(failure))
        raise NotPrepared(f"{self.name}: the table triumvir_step could not be created: {failure}{advice}")

    def commit(self, held: Held, attempt: Attempt, marker: Marker) -> Steps[None]:
        """Commits the work with its marker."""
        assert isinstance(held, LocalHeld)
        claim, at = attempt.claim, int(attempt.claim["local"]["at_millis"])
        saga, value = (TEXT[self.kind].format(text.encode().hex()) for text in (claim["saga"], marker.value))
        # Without an id, the statement fails. So the COMMIT can follow in the same round trip.
        key = f"CASE WHEN {IS_FRESH[self.kind].format(at + DAY_MILLIS)} THEN '{key_of(attempt)}' END"
        step = word("a step's name", claim["step"])
        table = self.table or "triumvir_step"
        values = f"{key}, '{kind_of(attempt)}', {at}, {saga}, '{step}', {marker.is_refused}, {value}"

        def confirm() -> Steps[None]:
            # Behind a pooler, the same connection may lead to another server now.
            if (yield from self._read(held, table, attempt)) != marker._replace(at_millis=at):
                raise Conflict(f"{self.name}: the database has lost the commit of this step")

        try:
            yield from held.commit(INSERT.format(table, values), self.standby, confirm)
        except Exception as error:
            *_, cause = causes(error)
            # In PostgreSQL, the COMMIT checks the application's deferred constraints.
            is_ours = self.kind == "mariadb" or "triumvir_step" in str(cause)
            if is_ours and is_unique_violation(cause):
                raise Conflict(f"{self.name}: {TAKEN}") from None
            if is_ours and (mysql_number(cause) or sqlstate(cause)) in NOT_NULL:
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
            if any((mysql_number(one) or sqlstate(one)) in ("42P01", 1146) for one in causes(error)):
                # It was dropped, or the database is new.
                self.table = None
            raise

    def _read(self, held: LocalHeld, table: str, attempt: Attempt) -> Steps[Marker | None]:
        query = f"SELECT {CONTENT[self.kind]} FROM {table} WHERE id = '{key_of(attempt)}'"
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
        row = f"'{key}', '{kind_of(attempt)}', 0, '-', '-', false, '-'"
        write = [INSERT.format(table, row), f"DELETE FROM {table} WHERE id = '{key}'"]
        if self.kind == "postgres":
            write = [f"SELECT {WAITS}", *write, *held.postgres_commit()]
        else:
            write = ["START TRANSACTION", *write, "COMMIT AND NO CHAIN"]
        with held.changing_session():
            is_clean = yield from self.standby.confirm(held, held.send(write))
        if not is_clean:
            raise Unknown(f"{self.name}: the standby server may lack the marker of this step")

    def delete_expired(self, attempt: Attempt) -> Steps[bool]:
        """Deletes a batch of the markers of this kind. Returns whether there were any."""
        table = yield from self.set_up(attempt)
        expired = f"kind = '{kind_of(attempt)}' AND at_millis < {int(attempt.claim['local']['expired_before_millis'])}"
        if not (yield from self._ask(attempt, lambda: f"SELECT 1 FROM {table} WHERE {expired} LIMIT 1")):
            return False
        delete = [DELETE[self.kind].format(table=table, expired=expired, n=BATCH)]
        try:
            # At this level, InnoDB locks no gaps, into which the steps insert.
            yield from self._change(attempt, delete, READ_COMMITTED)
        except Exception as error:
            if NEEDS_ROW_LOG not in map(mysql_number, causes(error)):
                raise
            yield from self._change(attempt, delete)
        return True

    def _ask(self, attempt: Attempt, query: Callable[[], str]) -> Steps[str | None]:
        """The query is made when the kind of the database is known."""

        def ask(held: LocalHeld) -> Steps[str | None]:
            yield from held.take()
            self.kind = held.kind or ""
            found = yield from held.ask(query())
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
        txn, state = attempt.transaction.id, State(self.cluster, step=SagaStep(attempt.state.step.millis))
        held = self.hold(Terms(Branches(txn, txn, {}, {}, state), self.name, None, savepoint=False))
        assert isinstance(held, LocalHeld)
        try:
            return (yield from work(held))
        except Exception as error:
            state.retry.database_errors.append(error)
            raise
        finally:
            yield from held.let_go()


def key_of(attempt: Attempt) -> uuid.UUID:
    return uuid.UUID(attempt.claim["key"])


def kind_of(attempt: Attempt) -> str:
    return word("a saga's kind", attempt.claim["saga"].partition("/")[0])
