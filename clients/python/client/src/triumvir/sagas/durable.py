"""Reads a marker, and confirms that the standby server has it. See docs/internals/local-steps.md."""

from __future__ import annotations

import uuid

from ..drivers.identity import is_mariadb
from ..errors import Unknown
from ..registered.local import LocalHeld
from ..steps import Steps

# With a driver that hides PostgreSQL's warnings, somebody may have cancelled a COMMIT that takes longer.
BLIND_SECONDS = 1.0

READ_COMMITTED = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED"
# It is true, and makes the commit in PostgreSQL durable even if the session has turned that off.
IS_SYNCHRONOUS = (
    "(current_setting('synchronous_commit') NOT IN ('off', 'local') "
    "OR set_config('synchronous_commit', 'on', true) = 'on')"
)
# With the `sql_mode` ORACLE, a compound statement has another syntax.
AUTOCOMMIT = "SET @triumvir_mode = @@sql_mode, @triumvir_autocommit = @@autocommit, sql_mode = '', autocommit = 1"
RESTORE = "SET sql_mode = @triumvir_mode, autocommit = @triumvir_autocommit"


def insertion(table: str, values: str) -> str:
    return f"INSERT INTO {table} (id, kind, at_millis, saga, step, refused, value) VALUES ({values})"


def read(held: LocalHeld, query: str, table: str, kind: str) -> Steps[str | None]:
    """Returns what the query finds, after a later write has committed. A server replicates its writes in order."""
    key = uuid.uuid4()
    write = [insertion(table, f"'{key}', '{kind}', 0, '', '', false, ''"), f"DELETE FROM {table} WHERE id = '{key}'"]
    return (in_postgres if held.kind == "postgres" else in_mysql)(held, query, write)


def in_postgres(held: LocalHeld, query: str, write: list[str]) -> Steps[str | None]:
    # The other levels behave alike here. A listener of the application may have taken the snapshot already.
    if (yield from held.ask("SHOW transaction_isolation")) == "serializable":
        yield from held.send(["ROLLBACK AND CHAIN", READ_COMMITTED])
    if found := (yield from held.ask(query)):
        yield from held.send(["SET LOCAL client_min_messages = warning", f"SELECT {IS_SYNCHRONOUS}", *write])
        has_warned, seconds = yield from held.observe(held.postgres_commit())
        if has_warned or (has_warned is None and seconds > BLIND_SECONDS):
            raise Unknown(f"{held.visit.participant}: the standby server may lack the marker of this step")
    return found


def in_mysql(held: LocalHeld, query: str, write: list[str]) -> Steps[str | None]:
    assert held.driver
    with held.changing_session():
        yield from held.ask(READ_COMMITTED)
        found = yield from held.ask(query)
        yield from held.ask("ROLLBACK AND NO CHAIN")
        if found:
            if (yield from is_mariadb(held.driver.connection, held.ask)):
                # In any other form, a commit succeeds although KILL QUERY has ended its wait.
                write = [f"BEGIN NOT ATOMIC {'; '.join(write)}; DO 0; END"]
            yield from held.send([AUTOCOMMIT, *write, RESTORE])
    return found
