"""The client for programs with threads, and its transactions."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from typing import Any, Concatenate, Never, Protocol, overload

from .base import Client
from .cluster.data import Duration
from .cluster.exchange import Outcome
from .receiving import Once
from .registered.block import Block, refuse_passed
from .steps import run
from .transactions.branches import Branches
from .transactions.context import inside
from .transactions.decorating import Work, check_function, finished
from .transactions.state import NESTED, Isolation
from .transactions.terms import Lock, Terms, named

# That layer imports this module.
lazy from .sagas.plan import Plan
lazy from .sagas.threads import Saga


class Transaction(Branches):
    """One transaction over several databases, brokers and services."""

    def __init__(self, client: Triumvir, of: Branches) -> None:
        super().__init__(of._id, of._first_attempt, of.parts, of.results, of._state)
        self._client = client

    def at(
        self,
        participant: str,
        *connection: Never,
        isolation: Isolation | None = None,
        savepoint: bool = False,
        once: Once | None = None,
        lock: Lock = (),
    ) -> AbstractContextManager[Any]:
        """Works in a database that is registered with the client: `with transaction.at("orders") as orders:`.

        What the block does is committed together with the whole transaction. An error in it rolls back all of that,
        even if it is caught. With `savepoint`, it rolls back only this block. All blocks at one database share a
        connection, and are prepared at the end of the transaction.

        With `once=(consumer, id)`, the whole transaction commits at most once for this message. If one has committed
        already, `AlreadyDone` is raised. Give it to the first block. `lock` has `LOCK TABLE` statements, which run
        before PostgreSQL takes the snapshot.
        """
        refuse_passed(participant, connection)
        terms = Terms(self, participant, isolation, savepoint, once, lock)
        return Block(terms, self._client._hold, is_async=False)._entered()

    def run[**P, R](self, function: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls a function in another thread, so that its nested calls join this transaction."""
        with self._state.watch(NESTED), inside(self):
            return finished(function(*args, **kwargs))

    def on_commit(self, function: Callable[[], object]) -> None:
        check_function(function, is_async=False)
        super().on_commit(function)


class Decorator(Protocol):
    @overload
    def __call__[**P, R](self, work: Callable[Concatenate[Transaction, P], R]) -> Callable[P, R]: ...

    @overload
    def __call__[S, **P, R](
        self, work: Callable[Concatenate[S, Transaction, P], R]
    ) -> Callable[Concatenate[S, P], R]: ...


class Triumvir(Client):
    """A client of a cluster. Threads and forked processes can share it."""

    @overload
    def transaction[**P, R](self, work: Callable[Concatenate[Transaction, P], R]) -> Callable[P, R]: ...

    @overload
    def transaction[S, **P, R](
        self, work: Callable[Concatenate[S, Transaction, P], R]
    ) -> Callable[Concatenate[S, P], R]: ...

    @overload
    def transaction(self, *, databases: Sequence[str]) -> Decorator: ...

    def transaction(self, work: Callable[..., Any] | None = None, *, databases: Sequence[str] = ()) -> Any:
        """Decorates a function or a method whose work is committed everywhere, or nowhere. See `transact`.

        With `databases`, nothing is committed unless the work has a block at each of them.
        """
        if work is None:
            return lambda work: self._decorate(work, named(databases))
        return self._decorate(work, named(databases))

    def _decorate(self, work: Callable[..., Any], databases: set[str]) -> Callable[..., Any]:
        function = Work(work, is_async=False)

        def transacted(*args: Any, **kwargs: Any) -> Any:
            return self.transact(function.bind(args, kwargs, databases), *args, *kwargs.values())

        return function.wraps(transacted)

    def transact[**P, R](self, work: Callable[Concatenate[Transaction, P], R], *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls `work` with a new transaction, and commits what it has done: everywhere, or nowhere.

        If a failure may pass, it calls `work` again. Only one call is committed. Anything else that the work does,
        such as sending an e-mail, belongs after this. Inside another transaction, the work joins that one.
        """
        check_function(work, is_async=False)
        if run(self._outer(can_wait=False)):
            with self.begin() as transaction:
                return finished(work(transaction, *args, **kwargs))
        with closing(self._attempts(work, *args, *kwargs.values())) as attempts:
            while True:
                run(attempts.take_turn())
                try:
                    with self._attempt(attempts.first) as transaction:
                        attempts.begin(transaction)
                        result = finished(work(transaction, *args, **kwargs))
                except Exception as error:
                    run(attempts.wait_after(error))
                else:
                    return result

    @contextmanager
    def begin(self, first_attempt: str | None = None, *, databases: Sequence[str] = ()) -> Iterator[Transaction]:
        """One attempt: a block whose work is committed at its end. After `Conflict`, the caller can try it again."""
        if outer := run(self._outer(can_wait=False)):
            with outer._state.watch(NESTED):
                outer._state.databases.expected |= named(databases)
                yield Transaction(self, outer)
            return
        with self._attempt(first_attempt) as transaction:
            transaction._state.databases.expected |= named(databases)
            yield transaction

    def saga(
        self,
        kind: str,
        within: Duration | None = None,
        *,
        version: int | None = None,
        history: str | None = None,
        at_once: int | None = None,
        per_second: int | None = None,
    ) -> Saga:
        """A kind of sagas. Each is undone unless it has passed its pivot `within` this time after its start.

        New sagas get the steps of the highest `version` that a worker has declared. Each saga that ends starts one of
        the kind `history`. `at_once` and `per_second` limit the attempts of all workers together.
        """

        return Saga(self, Plan(kind, within, version, history, at_once, per_second, is_async=False))

    def join(self, txn: str) -> Transaction:
        """The transaction of another service, so that this one can work `at` its own database.

        The other service passes the id, adds this part with `add("stock", prepared=True)`, and commits.
        """
        return Transaction(self, self._foreign(txn))

    def abort(self, txn: str, participants: Sequence[str] = ()) -> Outcome:
        """Aborts a transaction unless it is committed. Returns `aborted`, `committed` or `expired`.

        The cluster forgets the outcome after an hour. Then the answer is `expired`. An id of the form `DATABASE/KEY`
        is that of a one-phase commit, and is settled in that database.
        """
        return run(self._settle(txn, participants))

    @contextmanager
    def _attempt(self, first_attempt: str | None) -> Iterator[Transaction]:
        transaction = Transaction(self, run(self._new(first_attempt)))
        with self._calling_hooks(transaction), self._committing(transaction):
            yield transaction

    @contextmanager
    def _calling_hooks(self, transaction: Branches) -> Iterator[None]:
        try:
            yield
            run(self._call_hooks(transaction))
        except BaseException:
            run(self._call_left_hooks(transaction))
            raise

    @contextmanager
    def _committing(self, transaction: Branches) -> Iterator[None]:
        try:
            with inside(transaction):
                yield
            run(self._commit(transaction))
        except BaseException as error:
            transaction._state.stop()
            run(self._give_up(transaction, error))
            raise
