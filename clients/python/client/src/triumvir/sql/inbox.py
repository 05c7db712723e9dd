"""`once`: a block begins with a row for its message in the table `triumvir_received`.

The row commits with the transaction. Until then, its *holder* has a lock on it, and other deliveries wait. So only a
row that is committed means `AlreadyDone`. A holder that stays prepared has probably died, and is aborted. That is
always safe: the cluster aborts nothing that is committed.
"""

import hashlib
import logging
import time
import uuid
from contextlib import suppress
from typing import NoReturn, Protocol

from .. import sql
from ..causes import causes, has_code, mysql_number
from ..cluster.exchange import ABORT_PATIENCE
from ..errors import AlreadyDone, Conflict, Error, NotPrepared
from ..ids import checked_id
from ..receiving import Key
from ..steps import Pause, Steps
from ..transactions.terms import Terms
from . import Sql, standby
from .xa import NOTHING_LEFT

log = logging.getLogger("triumvir")

# For how many seconds a holder may stay prepared. It may be only slow, so each abort makes the next wait for the same
# message longer by a factor. Otherwise slow consumers could abort each other for ever.
GRACE, GRACE_FACTOR = 2.0, 4
PAUSE, PAUSE_MAX = 0.01, 0.25

POSTGRES_TABLE = (
    'CREATE TABLE IF NOT EXISTS triumvir_received (consumer text COLLATE "C", id text COLLATE "C", '
    "at timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (consumer, id))"
)
MYSQL_TABLE = (
    "CREATE TABLE IF NOT EXISTS triumvir_received (consumer varchar(255), id varchar(255), txn char(36) NOT NULL, "
    "at datetime NOT NULL, PRIMARY KEY (consumer, id), INDEX (at)) ENGINE InnoDB CHARSET ascii COLLATE ascii_bin"
)
# A prepared transaction keeps its advisory locks, and has no process.
POSTGRES_HOLDER = """
    SELECT split_part(x.gid, '/', 3) FROM pg_locks l
    JOIN pg_locks own ON own.virtualtransaction = l.virtualtransaction AND own.pid IS NULL
    JOIN pg_prepared_xacts x ON x.transaction = own.transactionid
    WHERE l.locktype = 'advisory' AND l.pid IS NULL AND l.objsubid = 1 AND l.classid = {} AND l.objid = {}
      AND x.database = current_database() AND starts_with(x.gid, 'triumvir/')
"""
# The errors of MariaDB and MySQL.
DUPLICATE, DENIED, NO_TABLE, LOCK_TIMEOUT, DEADLOCK = 1062, 1142, 1146, 1205, 1213

# By message: how often this process has aborted its holder, or was aborted as one.
aborts: dict[Key, int] = {}
ABORTS_MAX = 10_000
# The PostgreSQL participants where the table was seen.
with_table: set[str] = set()


class Branch(standby.Session, Protocol):
    """A branch that has begun, and has no work yet."""

    sql: Sql
    was_idle: bool
    has_started: bool

    @property
    def terms(self) -> Terms: ...

    def has_row(self, statement: str) -> Steps[bool]: ...


def count_abort(key: Key) -> None:
    if len(aborts) >= ABORTS_MAX:
        aborts.clear()
    aborts[key] = aborts.get(key, 0) + 1


def take_message(branch: Branch) -> Steps[None]:
    """Makes the branch the holder of its message, or raises `AlreadyDone`."""
    terms, cluster = branch.terms, branch.terms.state.cluster
    key = terms.once or (terms.inside_once if branch.kind == "postgres" else None)
    if not key:
        return
    inbox = (PostgresInbox if branch.kind == "postgres" else MysqlInbox)(branch, key)
    until, pause = time.monotonic() + cluster.patience, PAUSE
    # By holder: when to abort it.
    due: dict[str, float] = {}
    while not (yield from inbox.take()):
        if time.monotonic() > until:
            raise Conflict(f"{terms.participant}: another transaction still works on the message {key.id}")
        if holder := (yield from inbox.prepared_holder()):
            if holder == terms.txn:
                raise NotPrepared(f"{terms.participant}: this transaction has prepared its work for {key.id} already")
            now = time.monotonic()
            if now >= due.setdefault(holder, now + GRACE * GRACE_FACTOR ** aborts.get(key, 0)):
                # The other databases ask the cluster by themselves. An error says nothing about our own transaction.
                with suppress(Error):
                    if (yield from cluster.abort(holder, [terms.participant], ABORT_PATIENCE)) == "aborted":
                        log.warning("aborted %s, which stayed prepared with the message %s", holder, key.id)
                        count_abort(key)
                    due[holder] = until
        yield Pause(pause)
        pause = min(2 * pause, PAUSE_MAX)


class Inbox:
    """The row of one message in the database of one branch."""

    def __init__(self, branch: Branch, key: Key) -> None:
        self.branch, self.key, self.participant = branch, key, branch.terms.participant
        self.row = f"triumvir_received WHERE consumer = '{key.consumer}' AND id = '{key.id}'"

    def take(self) -> Steps[bool]:
        """Tries to become the holder, without a long wait."""
        raise NotImplementedError

    def prepared_holder(self) -> Steps[str | None]:
        """The id of the holder's transaction, if it is prepared."""
        raise NotImplementedError

    def write(self) -> Steps[None]:
        """Rolls back the branch, and commits a write that belongs to no consumer. It needs no right to DELETE."""
        raise NotImplementedError

    def already_done(self) -> Steps[NoReturn]:
        """The row can be visible before the standby server has it."""
        has_standby = yield from self.branch.has_row(standby.EXISTS[self.branch.kind or ""])
        if has_standby and not (yield from standby.Standby().confirm(self.branch, self.write())):
            raise Conflict(f"{self.participant}: the standby server may lack the row of the message {self.key.id}")
        raise AlreadyDone(*self.key)

    def no_table(self, why: str, statement: str) -> NotPrepared:
        return NotPrepared(
            f"{self.participant}: the table for `once` is missing, and {why}. Create it, and grant SELECT and INSERT "
            f"on it: {statement}"
        )


class PostgresInbox(Inbox):
    """The holder also has an advisory lock: a statement can try that without an error, and `pg_locks` shows it.

    A block inside the one with `once` is prepared before that one. So it takes such a lock, too, but writes no row.
    """

    def __init__(self, branch: Branch, key: Key) -> None:
        super().__init__(branch, key)
        self.lock = lock_number(self.participant, *key)

    def take(self) -> Steps[bool]:
        branch, key = self.branch, self.key
        if_locked = f"WHERE pg_try_advisory_xact_lock({self.lock})"
        if not branch.terms.once:
            return (yield from branch.has_row(f"SELECT 1 {if_locked}"))
        if self.participant not in with_table:
            if (yield from branch.has_row("SELECT 1 WHERE to_regclass('triumvir_received') IS NULL")):
                yield from self.create()
            with_table.add(self.participant)
        try:
            is_taken = yield from branch.has_row(
                f"INSERT INTO triumvir_received (consumer, id) SELECT '{key.consumer}', '{key.id}' {if_locked} "
                "ON CONFLICT (consumer, id) DO NOTHING RETURNING 1"
            )
        except Exception as error:
            if not has_code(error, "42P01"):
                raise
            with_table.discard(self.participant)
            raise Conflict(f"{self.participant}: the table triumvir_received is gone") from error
        if not is_taken and (yield from branch.has_row(f"SELECT 1 FROM {self.row}")):
            yield from self.already_done()
        return is_taken

    def write(self) -> Steps[None]:
        # The commit also waits after a write that was rolled back.
        insert = f"INSERT INTO triumvir_received (consumer, id) VALUES ('', '{uuid.uuid4()}')"
        write = ("SAVEPOINT triumvir", insert, "ROLLBACK TO SAVEPOINT triumvir")
        for statement in ("ROLLBACK AND CHAIN", f"SELECT {standby.WAITS}", *write, "COMMIT AND CHAIN"):
            yield from self.branch.ask(statement)

    def prepared_holder(self) -> Steps[str | None]:
        return self.branch.ask(POSTGRES_HOLDER.format(*divmod(self.lock, 2**32)))

    def create(self) -> Steps[None]:
        """Commits the table, and begins again. In a prepared transaction, it would block all other consumers."""
        branch = self.branch
        if not branch.was_idle:
            raise self.no_table("the connection came with an open transaction", POSTGRES_TABLE)
        # IF NOT EXISTS alone fails if two do it at once.
        alone = f"SELECT pg_advisory_xact_lock({lock_number('triumvir_received')})"
        try:
            for statement in (alone, POSTGRES_TABLE, branch.sql.last[0], "COMMIT AND CHAIN", *branch.sql.first):
                yield from branch.ask(statement)
        except Exception as error:
            if not has_code(error, "42501"):
                raise
            raise self.no_table("this user may not create it", POSTGRES_TABLE) from error


def lock_number(*names: str) -> int:
    return int.from_bytes(hashlib.sha256(" ".join(names).encode()).digest()[:8], "big") >> 1


class MysqlInbox(Inbox):
    """The row names its holder, and a dirty read shows it. The branch has no work yet, so it can begin again."""

    def take(self) -> Steps[bool]:
        key = self.key
        values = f"'{key.consumer}', '{key.id}', '{self.branch.terms.txn}', utc_timestamp()"
        insert = f"INSERT INTO triumvir_received (consumer, id, txn, at) VALUES ({values})"
        failure = yield from self.attempt(insert, DUPLICATE, NO_TABLE, LOCK_TIMEOUT, DEADLOCK)
        if failure == DUPLICATE:
            yield from self.already_done()
        if failure == NO_TABLE:
            yield from self.end()
            if (yield from self.attempt(MYSQL_TABLE, DENIED)):
                raise self.no_table("this user may not create it", MYSQL_TABLE)
            yield from self.start()
            return (yield from self.take())
        if not failure:
            yield from self.branch.ask(sql.MYSQL_TIMEOUT_AFTER_ONCE)
        return not failure

    def write(self) -> Steps[None]:
        # The job that deletes old rows takes this one at its next run.
        values = f"'', '{uuid.uuid4()}', '{self.branch.terms.txn}', '2000-01-01'"
        insert = f"INSERT INTO triumvir_received (consumer, id, txn, at) VALUES ({values})"
        yield from self.end()
        try:
            for statement in ("START TRANSACTION", insert, "COMMIT AND NO CHAIN"):
                yield from self.branch.ask(statement)
        except Exception:
            with suppress(Exception):
                yield from self.branch.ask("ROLLBACK AND NO CHAIN")
            raise

    def prepared_holder(self) -> Steps[str | None]:
        yield from self.end()
        yield from self.start("SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED", self.branch.sql.first[-1])
        if holder := (yield from self.branch.ask(f"SELECT txn FROM {self.row}")):
            marker = f"triumvir_branch WHERE participant = '{self.participant}' AND txn = '{checked_id(holder)}'"
            try:
                # It is inserted just before XA PREPARE.
                holder = yield from self.branch.ask(f"SELECT txn FROM {marker}")
            except Exception as error:
                if self.branch.terms.state.one_phase and has_code(error, NO_TABLE):
                    # A database that has only had one-phase commits may lack that table.
                    holder = None
                # Without the right to read it, every holder counts as prepared.
                elif not has_code(error, DENIED):
                    raise
        yield from self.end()
        yield from self.start()
        return holder

    def end(self) -> Steps[None]:
        end, rollback, _ = self.branch.sql.rollback
        # It fails after a deadlock.
        with suppress(Exception):
            yield from self.branch.ask(end)
        yield from self.attempt(rollback, *NOTHING_LEFT)
        self.branch.has_started = False

    def start(self, *statements: str) -> Steps[None]:
        # The session still has the timeout that the first one sets.
        for statement in statements or self.branch.sql.first[1:]:
            yield from self.branch.ask(statement)
        self.branch.has_started = True

    def attempt(self, statement: str, *expected: int) -> Steps[int | None]:
        """Returns the number of an expected error."""
        try:
            yield from self.branch.ask(statement)
        except Exception as error:
            for number in map(mysql_number, causes(error)):
                if number in expected:
                    return number
            raise
        return None
