"""The statements around the application's work. `POST /v1/transactions` returns the same ones, without the settings."""

from __future__ import annotations

from dataclasses import dataclass

from ..transaction import Visit

GUARD_TEXT = "COMMIT inside a distributed transaction"
XA_FORMAT = 1414943281
# One row if the transaction has changed or locked a row in PostgreSQL.
HAS_CHANGES = "SELECT 1 WHERE txid_current_if_assigned() IS NOT NULL"

# No database sees a deadlock that spans two of them. Only a timeout ends it. These replace the servers' defaults.
POSTGRES_TIMEOUT = "SELECT set_config('lock_timeout', '5s', true) WHERE current_setting('lock_timeout') = '0'"
MYSQL_TIMEOUT = (
    "SET @triumvir_timeout = @@innodb_lock_wait_timeout, "
    "innodb_lock_wait_timeout = CAST(IF(@@innodb_lock_wait_timeout = 50, 5, @@innodb_lock_wait_timeout) AS UNSIGNED)"
)
# The insert of `once` waits only for a second. Then the usual timeout applies.
MYSQL_TIMEOUT_FOR_ONCE = "SET @triumvir_timeout = @@innodb_lock_wait_timeout, innodb_lock_wait_timeout = 1"
MYSQL_TIMEOUT_AFTER_ONCE = (
    "SET innodb_lock_wait_timeout = CAST(IF(@triumvir_timeout = 50, 5, @triumvir_timeout) AS UNSIGNED)"
)
MYSQL_RESTORE = (
    "SET innodb_lock_wait_timeout = CAST(COALESCE(@triumvir_timeout, @@innodb_lock_wait_timeout) AS UNSIGNED)"
)


@dataclass(frozen=True)
class Sql:
    first: list[str]
    last: list[str]
    rollback: list[str]


def postgres(visit: Visit) -> Sql:
    """COMMIT evaluates a holdable cursor, and this one fails. After any end of the transaction, CLOSE fails."""
    guard = "triumvir_" + visit.txn.replace("-", "")
    declare = f"DECLARE {guard} CURSOR WITH HOLD FOR SELECT ('{GUARD_TEXT}, backend ' || pg_backend_pid())::int"
    if visit.is_fake:
        return Sql([declare], [f"CLOSE {guard}"], ["ROLLBACK"])
    prepare = f"PREPARE TRANSACTION 'triumvir/{visit.participant}/{visit.txn}'"
    return Sql([*isolation(visit), declare, timeouts(visit)], [f"CLOSE {guard}", prepare], ["ROLLBACK"])


def timeouts(visit: Visit) -> str:
    """A worker that hangs in a step loses its locks with its attempt. One statement, so it costs no round trip."""
    if not (millis := visit.transaction._state.step_millis):
        return POSTGRES_TIMEOUT
    idle = "'idle_in_transaction_session_timeout'"
    return (
        f"{POSTGRES_TIMEOUT} UNION ALL SELECT set_config({idle}, '{millis}', true) "
        f"WHERE current_setting({idle})::interval NOT BETWEEN '1ms' AND '{millis}ms'"
    )


def mysql(visit: Visit) -> Sql:
    """The server itself refuses COMMIT and ROLLBACK in an XA transaction."""
    xid = f"'{visit.txn}','{visit.participant}',{XA_FORMAT}"
    marker = (
        "INSERT INTO triumvir_branch (participant, txn, connection) "
        f"VALUES ('{visit.participant}', '{visit.txn}', /*M! -connection_id() + */ 0)"
    )
    return Sql(
        [MYSQL_TIMEOUT_FOR_ONCE if visit.once else MYSQL_TIMEOUT, *isolation(visit), f"XA START {xid}"],
        [marker, MYSQL_RESTORE, f"XA END {xid}", f"XA PREPARE {xid}"],
        [f"XA END {xid}", f"XA ROLLBACK {xid}", MYSQL_RESTORE],
    )


def isolation(visit: Visit) -> list[str]:
    return [f"SET TRANSACTION ISOLATION LEVEL {visit.isolation}"] if visit.isolation else []
