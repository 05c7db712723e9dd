"""The client for programs with asyncio, and its transactions."""

import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, closing
from typing import Any, Concatenate, Never, Protocol, overload

from .base import Client
from .cluster.data import Duration
from .cluster.exchange import Outcome
from .receiving import Once
from .registered.block import Block, refuse_passed
from .steps import clean_up, run_async
from .transactions.branches import Branches
from .transactions.context import inside
from .transactions.decorating import Work, check_function, finished
from .transactions.state import NESTED, Isolation
from .transactions.terms import Lock, Terms, named
lazy from .sagas.aio import AsyncSaga

# That layer imports this module.
lazy from .sagas.plan import Plan


class AsyncTransaction(Branches):
    """One transaction over several databases, brokers and services."""

    def __init__(self, client: AsyncTriumvir, of: Branches) -> None:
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
    ) -> AbstractAsyncContextManager[Any]:
        """Works in a database: `async with transaction.at("orders") as orders:`. See `Transaction.at`."""
        refuse_passed(participant, connection)
        terms = Terms(self, participant, isolation, savepoint, once, lock)
        return Block(terms, self._client._hold, is_async=True)._async_entered()

    async def run[**P, R](self, function: Callable[P, Awaitable[R]], *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls a function in another task, so that its nested calls join this transaction."""
        with self._state.watch(NESTED), inside(self):
            return await function(*args, **kwargs)


class Decorator(Protocol):
    @overload
    def __call__[**P, R](
        self, work: Callable[Concatenate[AsyncTransaction, P], Awaitable[R]]
    ) -> Callable[P, Coroutine[Any, Any, R]]: ...

    @overload
    def __call__[S, **P, R](
        self, work: Callable[Concatenate[S, AsyncTransaction, P], Awaitable[R]]
    ) -> Callable[Concatenate[S, P], Coroutine[Any, Any, R]]: ...


class AsyncTriumvir(Client):
    """A client of a cluster. All tasks and event loops can share it. Its methods are those of `Triumvir`."""

    _is_async = True

    @overload
    def transaction[**P, R](
        self, work: Callable[Concatenate[AsyncTransaction, P], Awaitable[R]]
    ) -> Callable[P, Coroutine[Any, Any, R]]: ...

    @overload
    def transaction[S, **P, R](
        self, work: Callable[Concatenate[S, AsyncTransaction, P], Awaitable[R]]
    ) -> Callable[Concatenate[S, P], Coroutine[Any, Any, R]]: ...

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
        function = Work(work, is_async=True)

        async def transacted(*args: Any, **kwargs: Any) -> Any:
            return await self.transact(function.bind(args, kwargs, databases), *args, *kwargs.values())

        return function.wraps(transacted)

    async def transact[**P, R](
        self, work: Callable[Concatenate[AsyncTransaction, P], Awaitable[R]], *args: P.args, **kwargs: P.kwargs
    ) -> R:
        """Calls `work` with a new transaction, and commits what it has done: everywhere, or nowhere.

        If a failure may pass, it calls `work` again. Only one call is committed. Anything else that the work does,
        such as sending an e-mail, belongs after this. Inside another transaction, the work joins that one.
        """
        check_function(work, is_async=True)
        if await run_async(self._outer(can_wait=True)):
            async with self.begin() as transaction:
                return await awaited(work(transaction, *args, **kwargs))
        with closing(self._attempts(work, *args, *kwargs.values())) as attempts:
            while True:
                await run_async(attempts.take_turn())
                try:
                    async with self._attempt(attempts.first) as transaction:
                        attempts.begin(transaction)
                        result = await awaited(work(transaction, *args, **kwargs))
                except Exception as error:
                    await run_async(attempts.wait_after(error))
                else:
                    return result

    @asynccontextmanager
    async def begin(
        self, first_attempt: str | None = None, *, databases: Sequence[str] = ()
    ) -> AsyncIterator[AsyncTransaction]:
        """One attempt: a block whose work is committed at its end. After `Conflict`, the caller can try it again."""
        if outer := await run_async(self._outer(can_wait=True)):
            with outer._state.watch(NESTED):
                outer._state.databases.expected |= named(databases)
                yield AsyncTransaction(self, outer)
            return
        async with self._attempt(first_attempt) as transaction:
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
    ) -> AsyncSaga:
        """A kind of sagas. Each is undone unless it has passed its pivot `within` this time after its start.

        New sagas get the steps of the highest `version` that a worker has declared. Each saga that ends starts one of
        the kind `history`. `at_once` and `per_second` limit the attempts of all workers together.
        """

        return AsyncSaga(self, Plan(kind, within, version, history, at_once, per_second, is_async=True))

    def join(self, txn: str) -> AsyncTransaction:
        """The transaction of another service, so that this one can work `at` its own database.

        The other service passes the id, adds this part with `add("stock", prepared=True)`, and commits.
        """
        return AsyncTransaction(self, self._foreign(txn))

    async def abort(self, txn: str, participants: Sequence[str] = ()) -> Outcome:
        """Aborts a transaction unless it is committed. Returns `aborted`, `committed` or `expired`.

        The cluster forgets the outcome after an hour. Then the answer is `expired`. An id of the form `DATABASE/KEY`
        is that of a one-phase commit, and is settled in that database.
        """
        return await run_async(self._settle(txn, participants))

    @asynccontextmanager
    async def _attempt(self, first_attempt: str | None) -> AsyncIterator[AsyncTransaction]:
        transaction = AsyncTransaction(self, await run_async(self._new(first_attempt)))
        async with self._calling_hooks(transaction), self._committing(transaction):
            yield transaction

    @asynccontextmanager
    async def _calling_hooks(self, transaction: Branches) -> AsyncIterator[None]:
        try:
            yield
            await run_async(self._call_hooks(transaction))
        except BaseException as error:
            if transaction._state.due_hooks() and not isinstance(error, GeneratorExit):
                await clean_up(run_async(self._call_left_hooks(transaction)), error, self._cluster.patience)
            raise

    @asynccontextmanager
    async def _committing(self, transaction: Branches) -> AsyncIterator[None]:
        try:
            with inside(transaction):
                yield
            await run_async(self._commit(transaction))
        except BaseException as error:
            transaction._state.stop()
            await clean_up(run_async(self._give_up(transaction, error)), error)
            raise


async def awaited[R](result: Awaitable[R]) -> R:
    if not inspect.isawaitable(result):
        finished(result)
        raise TypeError("this function is no `async def`: use Triumvir, not AsyncTriumvir")
    value = await result
    if inspect.iscoroutine(value):
        value.close()
        raise TypeError("the function returns a coroutine, which would run after the transaction: await it")
    return value
