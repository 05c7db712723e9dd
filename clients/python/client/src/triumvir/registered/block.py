"""One block `with transaction.at(name)` at a registered database."""

import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from types import TracebackType
from typing import Any

from ..causes import causes, has_any
from ..errors import NotPrepared
from ..sql.mistakes import mistake_behind
from ..steps import Pause, Steps, clean_up, result_of, run, run_async
from ..transactions.context import inside
from ..transactions.terms import Terms
from .driver import Driver
from .held import POLL, Held, abandon_all, prepare_all
from .savepoints import Point, Span

LATE = "its block has ended, so this connection may not be used any more. Open another block"
UNFINISHED = "the block has ended between a BEGIN and its COMMIT"
BUSY = (
    "another thread or task has a block there, and this library's connection cannot serve two. Let their blocks run "
    "one after the other"
)
# For how long a block waits for the connection, if it may be what the other one waits for.
BUSY_TIMEOUT = 5.0

_leaving = threading.Lock()


def refuse_passed(participant: str, connection: tuple[object, ...]) -> None:
    if connection:
        raise TypeError(
            f"`at` takes no connection: give the client `databases={{{participant!r}: …}}`, and use what the block "
            "hands out"
        )


class Block:
    """A block at a registered database, as a `Driver` sees it."""

    def __init__(self, terms: Terms, hold: Callable[[Terms], Held], *, is_async: bool) -> None:
        self._terms, self._state, self._is_async = terms, terms.state, is_async
        try:
            self._held = self._branch(hold)
        except BaseException as error:
            terms.end(error, is_whole=False)
            raise
        self._watch = self._held.watch
        self._span: Span | None = None
        self._driver: Driver | None = None
        self._savepoint: Any = None
        self._has_handle = self._has_left = self._is_last = False

    def execute(self, text: str, send: Callable[[str], Any]) -> Any:
        """Checks a statement of the application, and returns `send(text)`. With asyncio, await it.

        For BEGIN, COMMIT and ROLLBACK, `send` gets another text.
        """
        return self._run(self._execute(text, send))

    def savepoint(self) -> Any:
        """An inner transaction, for `with` or `async with`."""
        return Savepoint(self)

    def _run(self, steps: Steps[Any]) -> Any:
        return (run_async if self._is_async else run)(steps)

    def _execute(self, text: str, send: Callable[[str], Any], values: Any = None) -> Steps[Any]:
        def steps() -> Steps[Any]:
            instead = yield from self._watch.before(text, self, values)
            try:
                return (yield send(instead))
            except BaseException as error:
                self._watch.failed(error)
                raise

        return self._exclusively(steps())

    def _exclusively(self, steps: Steps[Any]) -> Steps[Any]:
        yield from self._held.take_mutex()
        self._held.sender = threading.get_ident()
        try:
            self._check()
            return (yield from steps)
        finally:
            self._held.sender = None
            self._held.mutex.release()

    def _between_statements(self, call: Callable[[], Any]) -> Any:
        """For what uses the connection without a statement. The values of this thread's own statement may call it."""
        if self._held.sender == threading.get_ident():
            return call()
        run(self._held.take_mutex())
        try:
            return call()
        finally:
            self._held.mutex.release()

    def _check(self) -> None:
        self._watch.check_open()
        if self not in self._held.blocks:
            self._watch.refuse(LATE)

    def _branch(self, hold: Callable[[Terms], Held]) -> Held:
        terms, name = self._terms, self._terms.participant
        new = hold(terms)
        new.is_async = self._is_async
        held = self._state.databases.held.setdefault(name, new)
        if held is not new:
            if type(new.source) is not type(held.source):
                raise ValueError(f"{name}: two clients in one transaction have registered it with different libraries")
            if terms.isolation not in (None, held.terms.isolation):
                raise ValueError(f"{name}: only the first block at a database can choose the isolation level")
            if terms.once:
                raise ValueError(f"{name}: only the first block at a database can have `once`")
        held.count += 1
        return held

    @contextmanager
    def _entered(self) -> Iterator[Any]:
        with self._watched():
            try:
                yield run(self._enter())
                run(self._leave())
            except BaseException as error:
                run(self._fail(error))
                raise

    @asynccontextmanager
    async def _async_entered(self) -> AsyncIterator[Any]:
        with self._watched():
            try:
                yield await run_async(self._enter())
                await run_async(self._leave())
            except BaseException as error:
                if isinstance(error, Exception):
                    await run_async(self._fail(error))
                elif self._state.is_foreign:
                    # Otherwise the end of the transaction rolls back.
                    await clean_up(run_async(self._fail(error)), error)
                raise

    @contextmanager
    def _watched(self) -> Iterator[None]:
        failure = None
        try:
            with inside(self._terms.transaction):
                yield
        except BaseException as error:
            failure = error
            raise
        finally:
            self._close()
            self._terms.end(failure, is_whole=failure is None)

    def _close(self) -> None:
        if self._span and self._span.is_open:
            self._span.is_open = False
            self._held.blocks.remove(self)

    def _enter(self) -> Steps[Any]:
        held, terms = self._held, self._terms
        self._driver = driver = yield from held.open()
        yield from self._wait_for_others(driver)
        try:
            if terms.savepoint:
                self._savepoint = yield from result_of(driver.savepoint())
                if self._savepoint is None:
                    savepoint = Savepoint(self, is_transaction=False)
                    yield savepoint.start()
                    self._savepoint = savepoint
            for statement in terms.lock if terms is not held.terms else ():
                yield from self._exclusively(self._lock(statement))
            handle = yield from result_of(driver.handle(self))
        except BaseException as error:
            self._watch.note(f"a block could not begin: {error!r}", error)
            raise
        self._has_handle = True
        return handle

    def _lock(self, statement: str) -> Steps[None]:
        yield from self._watch.own((yield from self._watch.before(statement, self)))

    def _wait_for_others(self, driver: Driver) -> Steps[None]:
        held, began = self._held, time.monotonic()
        while True:
            yield from held.take_mutex()
            try:
                if driver.is_concurrent or all(block._covers_caller() for block in held.blocks):
                    self._watch.check()
                    self._span = Span()
                    held.blocks.append(self)
                    return
            finally:
                held.mutex.release()
            others = [
                block for other in [*self._state.databases.held.values()] if other is not held for block in other.blocks
            ]
            timeout = BUSY_TIMEOUT if any(block._covers_caller() for block in others) else self._state.cluster.patience
            if time.monotonic() > began + timeout:
                self._watch.refuse(BUSY)
            yield Pause(POLL)

    def _covers_caller(self) -> bool:
        return self._span is not None and self._span.covers_caller()

    def _leave(self) -> Steps[None]:
        assert self._driver
        watch = self._watch
        watch.check()
        if any(point.begun_in is self for point in watch.savepoints.open):
            watch.refuse(UNFINISHED)
        yield from result_of(self._driver.leave(False))
        self._has_handle = False
        if savepoint := self._savepoint:
            yield from result_of(savepoint.commit())
            self._savepoint = None
        watch.check()
        if self._is_last_of_service():
            self._close()
            if failure := self._state.failure:
                raise NotPrepared(f"the transaction must not commit: {failure[0]}") from failure[1]
            yield from prepare_all(self._state)

    def _fail(self, error: BaseException) -> Steps[None]:
        """Rolls back what this block can. Raises `NotPrepared` if the error only follows from an earlier one."""
        state, watch = self._state, self._watch
        first = watch.failure
        self._terms.check_additions(error)
        try:
            if self._driver and not self._held.has_ended:
                yield from self._roll_back(self._driver, error)
        finally:
            if self._is_last_of_service():
                yield from abandon_all(state)
                for name in state.databases.held.keys() - self._terms.transaction.parts.keys():
                    state.databases.held.pop(name).terms.fate.is_rolled_back = True
        chain = list(causes(error))
        if (
            isinstance(error, Exception)
            and not isinstance(error, NotPrepared)
            and has_any(chain, state.retry.database_errors)
        ):
            for mistake in filter(None, (mistake_behind(cause, is_ending=False) for cause in chain)):
                watch.note(mistake, error)
                raise NotPrepared(f"{self._terms.participant}: {mistake}") from error
            if first and not has_any(chain, [first]):
                raise NotPrepared(f"{self._terms.participant}: {first!r} was followed by {error!r}") from first

    def _roll_back(self, driver: Driver, error: BaseException) -> Steps[None]:
        try:
            if self._has_handle:
                yield from result_of(driver.leave(True))
            if self._savepoint and isinstance(error, Exception):
                yield from result_of(self._savepoint.rollback())
        except BaseException as failure:
            self._watch.note("a block has failed, and could not be rolled back", error)
            if not isinstance(failure, Exception):
                raise

    def _is_last_of_service(self) -> bool:
        """A service that has joined has no other end at which it could prepare its work."""
        if self._state.is_foreign and not self._has_left:
            with _leaving:
                self._has_left, self._held.left = True, self._held.left + 1
                self._is_last = all(held.left == held.count for held in [*self._state.databases.held.values()])
        return self._is_last


class Savepoint:
    """An inner transaction, with the members of those of psycopg and asyncpg."""

    def __init__(
        self, block: Block, isolation: str | None = None, force_rollback: bool = False, *, is_transaction: bool = True
    ) -> None:
        self._transaction_in = block if is_transaction else None
        self._block, self._watch, self.force_rollback = block, block._watch, force_rollback
        self._isolation = isolation and isolation.replace("_", " ")
        self._point: Point | None = None

    def start(self) -> Any:
        return self._block._run(self._start())

    def commit(self) -> Any:
        return self._block._run(self._end(keep=True))

    def rollback(self) -> Any:
        return self._block._run(self._end(keep=False))

    def __enter__(self) -> Savepoint:
        run(self._start())
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        return run(self._exit(error))

    async def __aenter__(self) -> Savepoint:
        await run_async(self._start())
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        return await run_async(self._exit(error))

    def _start(self) -> Steps[None]:
        self._point = yield from self._block._exclusively(self._watch.begin(self._isolation, self._transaction_in))

    def _end(self, *, keep: bool) -> Steps[None]:
        if not self._point:
            raise NotPrepared("this inner transaction is not open")
        if keep:
            self._watch.check()
        point, self._point = self._point, None
        try:
            yield from self._block._exclusively(self._watch.end(point, keep=keep))
        except BaseException as error:
            how = "could not be ended" if isinstance(error, Exception) else "was interrupted while it ended"
            self._watch.note(f"an inner transaction {how}", self._watch.failure or error)
            raise

    def _exit(self, error: BaseException | None) -> Steps[bool]:
        if error is None and not self.force_rollback:
            try:
                yield from self._end(keep=True)
            except NotPrepared as refusal:
                yield from self._exit(refusal)
                raise
            return False
        # The application's error says more.
        with suppress(Exception):
            yield from self._end(keep=False)
        # psycopg's way to ask for a rollback.
        return type(error).__name__ == "Rollback" and getattr(error, "transaction", 0) in (None, self)
