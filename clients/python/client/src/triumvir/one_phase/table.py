"""The table `triumvir_commit` of one database. It says how a commit has ended whose answer was lost."""

import functools
import json
import logging
import math
import pkgutil
import random
import time
from collections.abc import Callable
from typing import Any

from .. import sql
from ..causes import code_of, has_code
from ..cluster.data import Document
from ..cluster.exchange import PAUSE, PAUSE_MAX, Cluster, Outcome
from ..errors import Unknown
from ..ids import millis_of, new_id, new_key, now_millis
from ..registered.driver import Driver
from ..registered.held import Held
from ..registered.local import LocalHeld
from ..registered.markers import NO_TABLE, NOT_NULL, Errand, Table, filled
from ..sql.identity import DENIED
from ..steps import Pause, Steps
from ..transactions.attempts import may_pass
from ..transactions.state import State

log = logging.getLogger("triumvir")

# After so many seconds, a database that lacks the table is tried again, and its warning is logged again.
LACKING_SECONDS = 60.0
# After so many markers, a batch of expired rows is deleted.
SWEEP_EVERY = 256
KEPT_MILLIS = 90 * 60_000


class Missing(Exception):
    """The database has no such table."""


@functools.cache
def statements() -> Document:
    """By the kind of the database. The cluster may be down, so they come with the package."""
    found: Document = json.loads(pkgutil.get_data(__name__, "one-phase.json") or b"")
    return found


class CommitTable(Table):
    """Threads share it without a lock, because a lost note costs at most another check or sweep."""

    subject = "this transaction"
    _has_met_binary_log = False

    def __init__(self, name: str, source: Any, connect: Callable[[Held], Steps[Driver]], is_async: bool) -> None:
        super().__init__(name, source, connect, is_async)
        self.sql = statements()
        self._usable: str | None = None
        self._refusal = ""
        self._check_at = self._warn_at = -math.inf
        self._markers = SWEEP_EVERY

    def missing(self, failure: Exception | None) -> Exception:
        return failure or Missing("the table is not in the search path")

    def set_up(self, state: State) -> Steps[str | None]:
        """Comes before each branch. Returns the table's full name, or `None` if the database lacks it."""
        new_state = functools.partial(beside, state, self.name)
        if time.monotonic() >= self._check_at:
            yield from self._check(errand_for(new_key(), new_state))
        if (table := self._usable) and self._markers >= SWEEP_EVERY:
            self._markers = 0
            try:
                yield from self._delete_expired(table, errand_for(new_key(), new_state))
            except Exception as error:
                log.warning("%s: the expired rows of triumvir_commit could not be deleted: %s", self.name, error)
        return table

    def warn(self) -> None:
        """A transaction goes through the cluster only because the database lacks the table."""
        if time.monotonic() >= self._warn_at:
            self._warn_at = time.monotonic() + LACKING_SECONDS
            log.warning(
                "%s: transactions go through the cluster, because the table triumvir_commit cannot be used: %s. "
                "Create it, and grant SELECT, INSERT and DELETE on it: %s",
                *(self.name, self._refusal, "; ".join(self.sql[self.kind]["create"])),
            )

    def warn_of_binary_log(self) -> None:
        if not self._has_met_binary_log:
            self._has_met_binary_log = True
            log.warning("%s: transactions go through the cluster, because this MariaDB has a binary log", self.name)

    def marker(self, table: str, key: str) -> str:
        """The statement that inserts it."""
        self._markers += 1
        return filled(self.sql[self.kind]["insert"], table, {**values_for(key), "refused": 0})

    def may_insert(self, table: str) -> str:
        """The query that returns a row if a transaction in PostgreSQL can insert its marker."""
        return filled(self.sql["postgres"]["may_insert"], table, {"name": table.encode().hex()})

    def has_rolled_back(self, error: Exception) -> bool:
        """Whether this answer to the marker or to the COMMIT proves that nothing is committed."""
        if has_code(error, *NO_TABLE, *NOT_NULL, *DENIED):
            # The table, the rights or the clocks may have changed since the check.
            self._check_at = -math.inf
        code, entries = str(code_of(error)), self.sql[self.kind]["rolled_back"]
        return code.startswith(tuple(entries)) if self.kind == "postgres" else code in entries

    def settle(self, key: str, cluster: Cluster, patience: float) -> Steps[Outcome]:
        """Aborts the transaction with this key unless it is committed. Returns which of the two it is."""
        errand = errand_for(key, lambda: State(cluster))
        until, pause = time.monotonic() + patience, PAUSE
        while True:
            try:
                return (yield from self._try_to_settle(errand))
            except Exception as error:
                if time.monotonic() > until:
                    why = f"{self.name} could not tell the outcome in time: {error}"
                    raise Unknown(why, id=f"{self.name}/{key}") from error
            yield Pause(pause * random.uniform(0.5, 1))
            pause = min(2 * pause, PAUSE_MAX)

    def _check(self, errand: Errand) -> Steps[None]:
        def try_out(held: LocalHeld) -> Steps[None]:
            yield from held.take()
            write = [self.statement("insert", table, errand, refused=1), *self._confirmation(table, errand)]
            if self.kind == "postgres":
                yield from held.send([sql.timeouts(held.terms), *write])
            else:
                yield from held.send(["START TRANSACTION", *write, "ROLLBACK AND NO CHAIN"])

        self.table = None
        try:
            table = yield from self._find_or_create(errand)
            yield from self._alone(errand, try_out)
        except Exception as error:
            is_refusal = code_of(error) and not may_pass(error, errand.new_state())
            if not (self.kind and (is_refusal or isinstance(error, Missing))):
                raise
            self._refusal = str(error).partition("\n")[0]
            if has_code(error, *NOT_NULL):
                self._refusal = "the clocks of this machine and of the database differ by more than an hour"
            self._usable, self._check_at = None, time.monotonic() + LACKING_SECONDS
        else:
            self._usable, self._check_at = table, math.inf

    def _try_to_settle(self, errand: Errand) -> Steps[Outcome]:
        # A new table would call every transaction aborted.
        if not (table := (yield from self._find(errand))):
            raise Missing("the table triumvir_commit is missing")

        def insert_tombstone(held: LocalHeld) -> Steps[None]:
            yield from held.take()
            # It waits while the session with the marker is open.
            insert = self.statement("insert", table, errand, refused=1)
            if self.kind == "postgres":
                yield from self._commit_cleanly(held, [sql.timeouts(held.terms), insert])
            else:
                yield from self._commit_cleanly(held, [sql.MYSQL_TIMEOUT, insert, sql.MYSQL_RESTORE])

        try:
            yield from self._alone(errand, insert_tombstone)
        except Exception as error:
            if found := (yield from self._read_alone(table, errand)):
                return "aborted" if found == "aborted" else "committed"
            if has_code(error, *NOT_NULL):
                return "expired"
            raise
        return "aborted"


def values_for(key: str) -> dict[str, object]:
    return {"id": key, "at_millis": millis_of(key), "before_millis": now_millis() - KEPT_MILLIS}


def errand_for(key: str, new_state: Callable[[], State]) -> Errand:
    return Errand(new_id(millis_of(key)), new_state, values_for(key))


def beside(state: State, name: str) -> State:
    """It waits for a connection as the transaction itself would, which may hold those of other databases."""
    own = State(state.cluster)
    own.retry, own.databases.reserve = state.retry, state.databases.reserve
    own.databases.held = {other: held for other, held in [*state.databases.held.items()] if other != name}
    return own
