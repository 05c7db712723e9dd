"""Runs work in savepoints of a transaction that the test rolls back. The test server gets all other parts."""

from __future__ import annotations

import functools
import sys
import time
import uuid
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from typing import Any, cast
from unittest import mock

from ..base import Client
from ..borrowed import blocks
from ..borrowed.branch import Loan
from ..cluster.exchange import Cluster, Outcome
from ..errors import Conflict
from ..registered import sources
from ..registered.bare import Bare, driver_for
from ..registered.driver import Driver
from ..registered.held import POLL, Held
from ..registered.taken import unwatch
from ..sagas import local
from ..sagas.markers import Database
from ..steps import Pause, Steps, result_of, running_loop
from ..transactions.branches import Branches
from ..transactions.terms import Terms
from .held import KeptHeld
from .kept import KeptWork, Waiting
from .local import KeptDatabase


def in_test_case() -> dict[str, str]:
    """The participants that are in a TestCase of Django in this thread, by alias."""
    if "triumvir.django" not in sys.modules:
        return {}
    from ..django import testcase

    return testcase.databases()


class Outer(KeptWork):
    """Each replacement gets the usual function first, and calls that for the other databases."""

    def __init__(self) -> None:
        super().__init__()
        self.connections: dict[str, Any] = {}
        self._users: list[Held] = []

    def install(self, patches: ExitStack) -> None:
        def replace(owner: object, name: str, method: Callable[..., Any]) -> None:
            usual = getattr(owner, name)
            patches.enter_context(mock.patch.object(owner, name, lambda *given: method(usual, *given)))

        replace(Client, "_hold", self._hold)
        replace(local, "Database", self._database)
        replace(blocks, "entered", functools.partial(self._borrow, self._branch))
        replace(blocks, "async_entered", functools.partial(self._borrow, self._async_branch))
        replace(Cluster, "commit", self._commit)
        replace(Cluster, "abort", self._abort)

    def settle(self) -> Steps[None]:
        """A worker ends its savepoints only after the server's answer. The test may use the connections next."""
        while any(one.state.phase != "open" and one.state.step.millis for one in [*self._users]):
            yield Pause(POLL)

    def occupy(self, held: Held) -> Steps[Callable[[], None]]:
        """Savepoints cannot overlap, so transactions run one at a time. Returns a function that lets the next begin."""
        while time.monotonic() < held.state.retry.until or not self._users:
            with self._lock:
                if all(one.terms.txn == held.terms.txn or one.state.runner == held.state.runner for one in self._users):
                    self._users.append(held)
                    return functools.partial(self._users.remove, held)
            yield Pause(POLL)
        raise Conflict(f"{held.terms.participant}: another transaction still uses the connections of the test")

    def _hold(self, usual: Callable[..., Held], client: Client, terms: Terms) -> Held:
        def keep(held: KeptHeld) -> None:
            self._keep(Waiting(terms, held.end, running_loop() if held.is_async else None))

        if terms.participant not in self.connections:
            return usual(client, terms)
        return Nested(self, terms, client._source(terms.participant), self._take_message, keep)

    def _database(self, usual: Callable[..., Database], name: str, source: Any, *fields: Any) -> Database:
        database = KeptDatabase(self._markers, self._reach_prepare, name, source, *fields)
        if name in self.connections:
            database.branch = functools.partial(Nested, self)
        elif not (isinstance(source, str) and source in in_test_case()):
            return usual(name, source, *fields)
        return database

    def _borrow(
        self, kept: Callable[..., Any], usual: Callable[..., Any], loan: Loan, given: Any, known: blocks.Known
    ) -> Any:
        if loan.participant not in (in_test_case().values() if loan.is_managed else self.connections):
            return usual(loan, given, known)
        if not loan.is_managed and getattr(given, "bind", None) is not self.connections[loan.participant]:
            raise TypeError(f"{loan.participant}: register the database, or pass a session on the test's connection")
        return kept(loan, given, known)

    def _commit(self, usual: Callable[..., Steps[None]], cluster: Cluster, work: Branches, *more: Any) -> Steps[None]:
        parts = {name: part for name, part in work.parts.items() if "prepared" not in part or not self._covers(name)}
        try:
            yield from usual(cluster, Branches(work.id, work.first_attempt, parts, work.results, work._state), *more)
        except Exception:
            yield from self._roll_back_kept(work.id)
            raise
        yield from self._commit_kept(work)

    def _abort(
        self, usual: Callable[..., Steps[Outcome]], cluster: Cluster, txn: str, names: Sequence[str], *more: Any
    ) -> Steps[Outcome]:
        yield from self._roll_back_kept(txn)
        return (yield from usual(cluster, txn, [name for name in names if not self._covers(name)], *more))

    def _covers(self, participant: str) -> bool:
        return participant in self.connections or participant in in_test_case().values()


class Nested(KeptHeld):
    """A branch that is a savepoint on the test's connection."""

    def __init__(self, outer: Outer, *fields: Any) -> None:
        super().__init__(*fields)
        self._outer, self._savepoint = outer, f"SAVEPOINT triumvir_{uuid.uuid4().hex}"
        self.connect, self.restart = lambda _: self._connect(), f"ROLLBACK TO {self._savepoint}"

    def _connect(self) -> Steps[Driver]:
        name = self.terms.participant
        connection = self._outer.connections[name]
        driver: Any
        if sources.is_alchemy(self.source) != sources.is_alchemy(connection):
            raise TypeError(f"{name}: give `use_transaction` a connection of the library that is registered")
        if sources.is_alchemy(connection):
            from ..registered.alchemy import Alchemy

            (driver := Alchemy(name, self.source, connection.engine)).serve(self)
            pooled = getattr(connection, "sync_connection", connection).connection
            yield driver.call(lambda: driver.connect(Unending(pooled)))
            # In MariaDB, a savepoint would replace that of the test's session with the same name.
            driver.own._Connection__savepoint_seq = time.monotonic_ns()
        else:
            unwatch(connection)
            driver = (driver_for(connection) or Bare)(connection, lambda: None)
        usual, leave = driver.release, (yield from self._outer.occupy(self))

        def release(close: bool) -> Steps[None]:
            try:
                yield from result_of(usual(False))
            finally:
                leave()

        driver.begin, driver.release = lambda: driver.execute(self._savepoint), release
        driver.commit = lambda: driver.execute(f"RELEASE {self._savepoint}")
        driver.rollback = lambda: driver.execute(self.restart)
        return cast(Driver, driver)


class Unending:
    """Stands for a connection from a pool of SQLAlchemy, and ignores what would end its transaction."""

    def __init__(self, pooled: Any) -> None:
        self._pooled = pooled

    def __getattr__(self, name: str) -> Any:
        is_end = name in ("commit", "rollback", "close", "_close_special")
        return (lambda **_: None) if is_end else getattr(self._pooled, name)
