"""Runs work in savepoints of a transaction that the test rolls back. The test server gets all other parts."""

import functools
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any, cast
from unittest import mock

from ..base import Client
from ..borrowed import blocks
from ..borrowed.branch import Loan
from ..cluster.exchange import Cluster, Outcome
from ..errors import Conflict, NotPrepared
from ..registered import sources
from ..registered.bare import Bare, driver_for
from ..registered.driver import Driver
from ..registered.held import POLL, Held
from ..registered.taken import unwatch
from ..sagas import local
from ..sagas.aio import AsyncSaga
from ..sagas.base import BaseHandle
from ..sagas.markers import Database, Marker
from ..sagas.threads import Saga
from ..sql.drivers import is_idle
from ..steps import Pause, Steps, result_of, running_loop
from ..transactions.branches import Branches
from ..transactions.terms import Terms
from .gate import Gate, in_test_case
from .held import KeptHeld
from .isolation import SkippingHandle, SkippingWatch, skipping_level
from .kept import KeptWork, Waiting
from .local import KeptDatabase

if TYPE_CHECKING:
    from .sessions import Sessions


class Outer(KeptWork):
    """Each replacement gets the usual function first, and calls that for the other databases."""

    def __init__(self) -> None:
        super().__init__()
        self.connections: dict[str, Any] = {}
        self.gate = Gate()
        self._sessions: dict[str, Sessions] = {}
        self._was_open: dict[str, bool] = {}
        self._users: list[Terms] = []
        self._markers: dict[str, Marker] = {}

    def install(self, patches: ExitStack) -> None:
        def replace(owner: object, name: str, method: Callable[..., Any]) -> None:
            usual = getattr(owner, name)
            patches.enter_context(mock.patch.object(owner, name, lambda *given: method(usual, *given)))

        self._changes = patches.enter_context(ExitStack())
        replace(Client, "_may_skip_cluster", self._may_skip_cluster)
        replace(Client, "_hold", self._hold)
        replace(local, "perform", self._perform_locally)
        replace(local, "allow_runs", self._allow_runs)
        replace(blocks, "block", self._block)
        replace(Cluster, "commit", self._commit)
        replace(Cluster, "abort", self._abort)
        replace(Cluster, "send", self.gate.send)
        replace(Saga, "_perform", self.gate.perform)
        replace(AsyncSaga, "_perform", self.gate.perform_async)
        replace(BaseHandle, "_wait", self.gate.open_during)
        replace(BaseHandle, "_describe", self.gate.describe)

    def use(self, participant: str, connection: Any) -> None:
        self.gate.is_needed = True
        if sources.is_alchemy(connection):
            from .sessions import Sessions

            self._sessions[participant] = Sessions(connection, self._changes)
        self.connections[participant], self._was_open[participant] = connection, is_open(connection)

    def occupy(self, terms: Terms) -> Steps[Steps[None]]:
        """Savepoints cannot overlap, so transactions run one at a time. Returns the steps that let the next begin."""
        sessions = self._sessions.get(name := terms.participant)
        if self._was_open[name] and not is_open(self.connections[name]):
            raise NotPrepared(f"{name}: the transaction that the test has given to `use_transaction` has ended")

        def leave(readers: list[str]) -> Steps[None]:
            try:
                yield sessions and sessions.renew(readers)
            finally:
                with self._lock:
                    self._users.remove(terms)

        while time.monotonic() < terms.state.retry.until or not self._users:
            with self._lock:
                if all(one.txn == terms.txn or one.state.runner == terms.state.runner for one in self._users):
                    self._users.append(terms)
                    return leave(sessions.readers() if sessions else [])
            yield Pause(POLL)
        raise Conflict(f"{name}: another transaction still uses the connections of the test")

    def _may_skip_cluster(self, usual: Callable[..., bool], client: Client) -> bool:
        return usual(client) and not (self.connections or in_test_case())

    def _hold(self, usual: Callable[..., Held], client: Client, terms: Terms) -> Held:
        name = terms.participant
        return self._nested(terms, client._source(name)) if name in self.connections else usual(client, terms)

    def _nested(self, terms: Terms, source: Any) -> Held:
        def keep(held: KeptHeld) -> None:
            self._keep(Waiting(terms, held.end, running_loop() if held.is_async else None))

        return Nested(self, terms, source, self._take_message, keep)

    def _allow_runs(self, usual: Callable[..., bool], *given: Any) -> bool:
        return usual(*given) and not self.gate.is_needed

    def _perform_locally(self, usual: Callable[..., Steps[None]], real: Database, *more: Any) -> Steps[None]:
        """It decides for each attempt, because the worker may be older than the test's transaction."""
        kept = KeptDatabase(self._markers, real.name, real.source, real.connect, real.requests, real.is_async)
        if real.name in self.connections:
            kept.branch = functools.partial(Nested, self)
        elif any(one.alias == real.source for one in in_test_case().values()):
            kept.branch = InTransaction
        else:
            return usual(real, *more)
        return usual(kept, *more)

    @contextmanager
    def _block(self, usual: Callable[..., Any], loan: Loan, given: Any) -> Iterator[Any]:
        if connection := in_test_case().get(loan.participant):
            from ..django.engines import wrapping

            with wrapping(connection, skipping_level), loan, self._branch(loan, given) as opened:
                yield opened
        else:
            with usual(loan, given) as opened:
                yield opened

    def _commit(self, usual: Callable[..., Steps[None]], cluster: Cluster, work: Branches, *more: Any) -> Steps[None]:
        parts = {name: part for name, part in work.parts.items() if "prepared" not in part or not self._covers(name)}
        try:
            yield from usual(cluster, Branches(work._id, work._first_attempt, parts, work.results, work._state), *more)
        except Exception:
            yield from self._roll_back_kept(work._id)
            raise
        yield from self._commit_kept(work)

    def _abort(
        self, usual: Callable[..., Steps[Outcome]], cluster: Cluster, txn: str, names: Sequence[str], *more: Any
    ) -> Steps[Outcome]:
        yield from self._roll_back_kept(txn)
        return (yield from usual(cluster, txn, [name for name in names if not self._covers(name)], *more))

    def _covers(self, participant: str) -> bool:
        return participant in self.connections or participant in in_test_case()


def is_open(connection: Any) -> bool:
    """Whether it is known to have a transaction."""
    return bool(connection.in_transaction()) if sources.is_alchemy(connection) else is_idle(connection) is False


class InTransaction(KeptHeld):
    def __init__(self, *fields: Any) -> None:
        super().__init__(*fields)
        self.watch = SkippingWatch(self)


class Nested(InTransaction):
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
            driver.handle = functools.partial(SkippingHandle, connection)
        usual, leave = driver.release, (yield from self._outer.occupy(self.terms))

        def release(close: bool) -> Steps[None]:
            try:
                yield from result_of(usual(False))
            finally:
                yield from leave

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
