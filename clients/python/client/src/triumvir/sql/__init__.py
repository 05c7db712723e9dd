"""The statements around the application's work. `POST /v1/transactions` returns the same ones, without the settings."""

from dataclasses import dataclass

from ..transactions.terms import PROMPT, Terms

GUARD_TEXT = "COMMIT inside a distributed transaction"
LATE_LOCK_TEXT = "LOCK TABLE after the snapshot"
XA_FORMAT = 1414943281
# One row if the transaction has changed or locked a row in PostgreSQL.


# No database sees a deadlock that spans two of them. Only a timeout ends it. These replace the servers' defaults.
POSTGRES_TIMEOUT = "SELECT set_config('lock_timeout', '5s', true) WHERE current_setting('lock_timeout') = '0'"
# The same, if no snapshot may be taken yet.
POSTGRES_TIMEOUT_FOR_LOCK = "SET LOCAL lock_timeout = '5s'"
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
# With this, MariaDB ends the session if its closing never arrives. The adapter may lack the right to do so.
MARIADB_ENDS_SILENCE = "SET wait_timeout = 1, idle_write_transaction_timeout = 1"
# With a binary log, a crash of MariaDB turns `XA COMMIT … ONE PHASE` back into prepared work. So an XA transaction may
# end in that way only if its XA START has had this prefix, which fails with `HAS_BINARY_LOG` on such a server.
UNLESS_BINARY_LOG = "/*M! SET STATEMENT sql_warnings = 2 * @@log_bin FOR */ "
HAS_BINARY_LOG = 1231
# How often a storage engine has had something to roll back in this session.
MYSQL_ROLLBACKS = (
    "SELECT variable_value FROM /*M! information_schema. */ /*!80000 performance_schema. */ session_status "
    "WHERE variable_name = 'Handler_rollback'"
)

# The tables that are locked against writers. One that the transaction has created, altered or truncated is left out.
LOCKED = (
    "SELECT relation::text FROM pg_catalog.pg_locks l JOIN pg_catalog.pg_class c ON c.oid = l.relation "
    "WHERE pid = pg_backend_pid() AND relkind IN ('r', 'p') AND age(c.xmin) > 0 "
    "AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')"
)
NOTE_LOCKS = f"SELECT set_config('triumvir.locked', array_to_string(ARRAY({LOCKED}), ','), true)"
# Whether the transaction has one snapshot, and has locked a table after it.
HAS_LATE_LOCK = (
    "current_setting('transaction_isolation') IN ('repeatable read', 'serializable') "
    f"AND EXISTS ({LOCKED} AND relation::text <> ALL "
    "(string_to_array(coalesce(current_setting('triumvir.locked', true), ''), ',')))"
)
# The same, and it has read such a table.
HAS_OLD_READ = (
    f"{HAS_LATE_LOCK} AND EXISTS ({LOCKED} AND relation IN "
    "(SELECT relation FROM pg_catalog.pg_locks WHERE pid = pg_backend_pid() AND mode = 'AccessShareLock'))"
)
# Fails after such a lock.
CHECK_LOCKS = f"SELECT ('{LATE_LOCK_TEXT}, backend ' || pg_backend_pid()::text)::int WHERE {HAS_LATE_LOCK}"
# What work leaves behind: a transaction's id, and locks on anything but the catalogs.
TRACES = (
    "concat(txid_current_if_assigned(), array_to_string(ARRAY(SELECT concat(relation, mode, objid) "
    "FROM pg_catalog.pg_locks WHERE pid = pg_backend_pid() AND (relation >= 16384 OR locktype = 'advisory') "
    "ORDER BY 1), ','))"
)
FAIL = "SELECT ('LOCK TABLE has failed, backend ' || pg_backend_pid())::int"
# After the name in the marker of MariaDB and MySQL, it says that the commit request follows at once.
MYSQL_PROMPT = " "


@dataclass(frozen=True)
class Sql:
    first: list[str]
    last: list[str]
    rollback: list[str]
    beginning: int = 1
    """In MariaDB and MySQL, so many statements at the end of `first` begin the transaction."""


def postgres(terms: Terms) -> Sql:
    close = f"CLOSE {guard_name(terms)}"
    if terms.is_in_test:
        return Sql([*terms.lock, guard(terms)], [close], ["ROLLBACK"])
    locks = [POSTGRES_TIMEOUT_FOR_LOCK, *terms.lock, NOTE_LOCKS] if terms.lock else []
    name = f"triumvir/{terms.participant}/{terms.txn}" + f"/{PROMPT}" * terms.is_prompt
    first = [*isolation(terms), *locks, guard(terms), timeouts(terms)]
    return Sql(first, [close, f"PREPARE TRANSACTION '{name}'"], ["ROLLBACK"])


def restart_state(terms: Terms, *, at_any_level: bool) -> str:
    """Gives `level/lock timeout/traces`, if the transaction has one snapshot, and still has its guard."""
    level = "current_setting('transaction_isolation')"
    has_snapshot = "true" if at_any_level else f"{level} IN ('repeatable read', 'serializable')"
    return (
        f"SELECT concat_ws('/', {level}, current_setting('lock_timeout'), {TRACES}) FROM pg_catalog.pg_cursors "
        f"WHERE name = '{guard_name(terms)}' AND {has_snapshot}"
    )


def restart(terms: Terms, level: str, timeout: str, locks: list[str]) -> list[str]:
    """With CHAIN, the session is never without a transaction, and the new one can write in spite of the fence."""
    begin = ["ROLLBACK AND CHAIN", f"SET TRANSACTION ISOLATION LEVEL {level}", f"SET LOCAL lock_timeout = '{timeout}'"]
    return [*begin, *locks, NOTE_LOCKS, guard(terms), timeouts(terms)]


def guard_name(terms: Terms) -> str:
    return "triumvir_" + terms.txn.replace("-", "")


def guard(terms: Terms) -> str:
    """COMMIT evaluates a holdable cursor, and this one fails. After any end of the transaction, CLOSE fails."""
    failure = f"('{GUARD_TEXT}, backend ' || pg_backend_pid()::text)::int"
    return f"DECLARE {guard_name(terms)} CURSOR WITH HOLD FOR SELECT {failure}"


def timeouts(terms: Terms) -> str:
    """A worker that hangs in a step loses its locks with its attempt. One statement, so it costs no round trip."""
    if terms.is_in_test or not (millis := terms.transaction._state.step.millis):
        return POSTGRES_TIMEOUT
    idle = "'idle_in_transaction_session_timeout'"
    return (
        f"{POSTGRES_TIMEOUT} UNION ALL SELECT set_config({idle}, '{millis}', true) "
        f"WHERE current_setting({idle})::interval NOT BETWEEN '1ms' AND '{millis}ms'"
    )


def xid_of(terms: Terms) -> str:
    return f"'{terms.txn}','{terms.participant}',{XA_FORMAT}"


def mysql(terms: Terms) -> Sql:
    """The server itself refuses COMMIT and ROLLBACK in an XA transaction."""
    xid = xid_of(terms)
    if terms.lock:
        raise ValueError("`lock` is for PostgreSQL: MariaDB and MySQL allow no LOCK TABLES in an XA transaction")
    # The column has 40 characters.
    name = terms.participant + MYSQL_PROMPT * (terms.is_prompt and len(terms.participant) < 40)
    marker = (
        "INSERT INTO triumvir_branch (participant, txn, connection) "
        f"VALUES ('{name}', '{terms.txn}', /*M! -connection_id() + */ 0)"
    )
    return Sql(
        [MYSQL_TIMEOUT_FOR_ONCE if terms.once else MYSQL_TIMEOUT, *isolation(terms), f"XA START {xid}"],
        [marker, MYSQL_RESTORE, f"XA END {xid}", f"XA PREPARE {xid}"],
        [f"XA END {xid}", f"XA ROLLBACK {xid}", MYSQL_RESTORE],
    )


def last_in_mariadb(statements: Sql) -> list[str]:
    """The session ends afterwards, so it needs no restoring."""
    marker, _, end, prepare = statements.last
    return [compound([marker, end, prepare, MARIADB_ENDS_SILENCE])]


def one_phase_in_mysql(terms: Terms, marker: str) -> list[str]:
    xid = xid_of(terms)
    return [marker, MYSQL_RESTORE, f"XA END {xid}", f"XA COMMIT {xid} ONE PHASE"]


def compound(statements: list[str]) -> str:
    """One round trip in MariaDB, which stops at the first error."""
    return f"BEGIN NOT ATOMIC {'; '.join(statements)}; END"


def isolation(terms: Terms) -> list[str]:
    return [f"SET TRANSACTION ISOLATION LEVEL {terms.isolation}"] if terms.isolation else []
