"""The client for programs with threads, and its transactions."""

from __future__ import annotations

import functools
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import TYPE_CHECKING, Any, TypeVar, overload

from . import drivers
from .base import Client
from .connections import Connections
from .decorating import Work, check_function, finished
from .drivers.inbox import claim
from .exchange import IsConnected, Outcome, Pause, Request
from .receiving import Once
from .sagas.data import Duration
from .steps import Steps, run
from .transaction import Branches, Isolation, Visit, inside

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec

    from .sagas.threads import Saga

    P = ParamSpec("P")

C = TypeVar("C")
R = TypeVar("R")
S = TypeVar("S")


class Transaction(Branches):
    """One transaction over several databases, brokers and services."""

    def __init__(self, client: Triumvir, of: Branches) -> None:
        super().__init__(of.id, of.first_attempt, of.parts, of.results, of._state)
        self._client = client

    def at(
        self,
        participant: str,
        connection: AbstractContextManager[C],
        *,
        isolation: Isolation | None = None,
        savepoint: bool = False,
        once: Once | None = None,
    ) -> AbstractContextManager[C]:
        """Works in a database. Write `with transaction.at("orders", X) as c:` in place of `with X as c:`.

        X is a connection of psycopg, psycopg2, PyMySQL or mysqlclient, or a connection or a session of SQLAlchemy.
        What the block does is committed together with the whole transaction. An error in it rolls back all of that,
        even if it is caught. With `savepoint`, it rolls back only this block.

        With `once=(consumer, id)`, the whole transaction commits at most once for this message. If one has committed
        already, `AlreadyDone` is raised. Give it to the first block.
        """
        return self._client._visit(Visit(self, participant, isolation, savepoint, once), connection)

    def on_commit(self, function: Callable[[], object]) -> None:
        check_function(function, is_async=False)
        super().on_commit(function)


class Triumvir(Client):
    """A client of a cluster. Threads and forked processes can share it."""

    @functools.cached_property
    def _connections(self) -> Connections:
        return Connections(self._credentials)

    @overload
    def transaction(self, work: Callable[Concatenate[Transaction, P], R]) -> Callable[P, R]: ...

    @overload
    def transaction(self, work: Callable[Concatenate[S, Transaction, P], R]) -> Callable[Concatenate[S, P], R]: ...

    def transaction(self, work: Callable[..., Any]) -> Callable[..., Any]:
        """Decorates a function or a method whose work is committed everywhere, or nowhere. See `transact`."""
        function = Work(work, is_async=False)
        return function.wraps(lambda *args, **kwargs: self.transact(function.bind(args, kwargs)))

    def transact(self, work: Callable[Concatenate[Transaction, P], R], *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls `work` with a new transaction, and commits what it has done: everywhere, or nowhere.

        If a failure may pass, it calls `work` again. Only one call is committed. Anything else that the work does,
        such as sending an e-mail, belongs after this. Inside another transaction, the work joins that one.
        """
        check_function(work, is_async=False)
        if self._run(self._outer(can_wait=False)):
            with self.begin() as transaction:
                return finished(work(transaction, *args, **kwargs))
        attempts = self._attempts()
        while True:
            try:
                with self._attempt(attempts.first) as transaction:
                    attempts.begin(transaction)
                    result = finished(work(transaction, *args, **kwargs))
            except Exception as error:
                self._run(attempts.wait_after(error))
            else:
                run(self._call_hooks(transaction))
                return result

    @contextmanager
    def begin(self, first_attempt: str | None = None) -> Iterator[Transaction]:
        """One attempt: a block whose work is committed at its end. After `Conflict`, the caller can try it again."""
        if outer := self._run(self._outer(can_wait=False)):
            with outer._state.watch("a nested transaction"):
                yield Transaction(self, outer)
            return
        with self._attempt(first_attempt) as transaction:
            yield transaction
        run(self._call_hooks(transaction))

    def saga(self, kind: str, within: Duration | None = None) -> Saga:
        """A kind of sagas. Each is undone unless it has passed its pivot `within` this time after its start."""
        from .sagas.threads import Saga

        return Saga(self, kind, within)

    def join(self, txn: str) -> Transaction:
        """The transaction of another service, so that this one can work `at` its own database.

        The other service passes the id, adds this part with `add("stock", prepared=True)`, and commits.
        """
        return Transaction(self, self._foreign(txn))

    def abort(self, txn: str, participants: Sequence[str] = ()) -> Outcome:
        """Aborts a transaction unless it is committed. Returns `aborted`, `committed` or `expired`.

        The cluster forgets the outcome after an hour. Then the answer is `expired`.
        """
        return self._run(self._cluster.abort(txn, participants, self._cluster.patience))

    def close(self) -> None:
        """Closes the connections. The next call opens new ones."""
        self._connections.close()

    @contextmanager
    def _attempt(self, first_attempt: str | None) -> Iterator[Transaction]:
        transaction = Transaction(self, self._run(self._new(first_attempt)))
        with self._committing(transaction):
            yield transaction

    @contextmanager
    def _committing(self, transaction: Branches) -> Iterator[None]:
        try:
            with inside(transaction):
                yield
            self._run(self._commit(transaction))
        except BaseException as error:
            transaction._state.stop()
            self._run(self._give_up(transaction, error))
            raise

    @contextmanager
    def _visit(self, visit: Visit, connection: AbstractContextManager[C]) -> Iterator[C]:
        with visit, self._branch(visit, connection) as opened:
            yield opened

    @contextmanager
    def _branch(self, visit: Visit, connection: AbstractContextManager[C]) -> Iterator[C]:
        with connection as opened:
            visit.opened(connection, opened)
            branch = drivers.branch(opened, visit, self._run(self._cluster.check(visit.participant)))
            with branch.block():
                if visit.once or visit.inside_once:
                    self._run(claim(branch, self._cluster))
                yield opened

    def _run(self, steps: Steps[R]) -> R:
        return run(steps, self._do)

    def _do(self, step: Any) -> Any:
        if isinstance(step, Request):
            return self._connections.send(step)
        if isinstance(step, IsConnected):
            return self._connections.is_connected(step.replica)
        if isinstance(step, Pause):
            return time.sleep(step.seconds)
        return step
