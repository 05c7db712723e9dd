"""What can be registered as a database, and how a connection is taken from it."""

import asyncio
import functools
import inspect
import random
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, cast

from ..errors import Conflict
from ..sql import opening
from ..steps import Pause, Steps, result_of
from ..transactions.context import check_stray
from .bare import Bare, driver_for
from .driver import Driver
from .taken import unwatch, watched

if TYPE_CHECKING:
    from .held import Held


# For how many seconds a transaction that has a connection waits for another. Two may wait for each other's.
POOL_TIMEOUT = 2.0
# The same, if it is retried, and the other one's name sorts earlier.
BRIEF_TIMEOUT = 0.1
# The methods of a pool that take a connection: for their caller, and for a statement.
LENDING = ("connection", "getconn", "acquire")
TAKING = (*LENDING, "execute", "fetch", "copy_")


def guarded[T](pool: T) -> T:
    """Wraps a pool, or a function that connects, so that it refuses to be used inside a transaction.

    Register the result with the client, and use it in all other code. A query past `transaction.at` is then an error,
    and does not commit by itself. An engine of SQLAlchemy needs no wrapper.
    """
    return pool if is_alchemy(pool) else cast(T, Guarded(pool))


class Guarded:
    def __init__(self, pool: Any) -> None:
        self.__wrapped__ = pool

    def __getattr__(self, name: str) -> Any:
        value = getattr(self.__wrapped__, name)
        if not (name.startswith(TAKING) and callable(value)):
            return value
        return functools.partial(lend if name.startswith(LENDING) else checked, value)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return lend(self.__wrapped__, *args, **kwargs)

    def __enter__(self) -> Guarded:
        self.__wrapped__.__enter__()
        return self

    def __exit__(self, *error: object) -> Any:
        return self.__wrapped__.__exit__(*error)

    async def __aenter__(self) -> Guarded:
        await self.__wrapped__.__aenter__()
        return self

    async def __aexit__(self, *error: object) -> Any:
        return await self.__wrapped__.__aexit__(*error)

    def __await__(self) -> Any:
        yield from self.__wrapped__.__await__()
        return self


def checked[T](method: Callable[..., T], /, *args: Any, **kwargs: Any) -> T:
    check_stray("a guarded pool")
    return method(*args, **kwargs)


def lend(method: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    return watched(checked(method, *args, **kwargs))


def is_alchemy(source: Any) -> bool:
    return any(base.__module__.startswith("sqlalchemy.") for base in type(source).__mro__)


def is_pool(source: Any) -> bool:
    return hasattr(source, "getconn") or hasattr(source, "acquire")


def register(participant: str, source: Any) -> Any:
    source = source.__wrapped__ if isinstance(source, Guarded) else source
    if is_alchemy(source):
        from . import alchemy

        return alchemy.register(participant, source)
    if not (is_pool(source) or callable(source)):
        raise TypeError(
            f"{participant}: register a pool, an engine, a sessionmaker or a function that connects, not a "
            f"{type(source).__name__}"
        )
    return source


def connect(held: Held) -> Steps[Driver]:
    name, reserve = held.terms.participant, held.state.databases.reserve
    reserve.wanted[name] = held.source
    if reserve.has_run_dry:
        yield from fill_reserve(held)
    driver = reserve.spare.pop(name, None) or (yield from wait_for(held, name, held.source))
    unwatch(getattr(driver, "connection", None))
    if is_alchemy(held.source):
        cast(Any, driver).serve(held)
    kind = getattr(driver, "kind", None)
    if held.kind and kind not in (None, held.kind):
        yield from result_of(driver.release(False))
        raise TypeError(f"{name} is of the kind {held.kind}, but the connection is for {kind}")
    return driver


def fill_reserve(held: Held) -> Steps[None]:
    state, reserve = held.state, held.state.databases.reserve
    while not reserve.mutex.acquire(blocking=False):
        yield Pause(0.001)
    try:
        for name in sorted(reserve.missing):
            reserve.spare[name] = yield from wait_for(held, name, reserve.missing[name])
    finally:
        reserve.missing = {}
        reserve.mutex.release()
        if state.phase != "open":
            # The transaction has not waited for this task.
            yield from reserve.give_back()


def wait_for(held: Held, name: str, source: Any) -> Steps[Driver]:
    state, taken = held.state, held.state.connected()
    is_brief = state.retry.is_possible and not state.databases.reserve.missing and any(other > name for other in taken)
    timeout = POOL_TIMEOUT * random.uniform(0.5, 1) if taken else max(state.cluster.patience, POOL_TIMEOUT)
    try:
        if is_alchemy(source):
            from . import alchemy

            may_have_pooler = state.cluster.has_pooler.get(name, held.kind == "postgres" and not state.step.millis)
            may_hang = not held.terms.is_in_test and (taken or may_have_pooler)
            may_hang = may_hang and not alchemy.is_ready(name, source, may_have_pooler)
            bound = (opening.FURTHER_TIMEOUT if taken else opening.timeout(held.terms)) if may_hang else None
            return (yield from alchemy.connect(name, source, BRIEF_TIMEOUT if is_brief else bound))
        return (yield from take(name, source, BRIEF_TIMEOUT if is_brief else timeout, is_async=held.is_async))
    except Exception as error:
        if not is_exhausted(error):
            raise
        state.databases.reserve.has_run_dry = state.retry.lacks_connection = True
        state.retry.waited_at = name
        raise Conflict(f"{name}: the pool has no free connection") from error


def is_exhausted(error: Exception) -> bool:
    library, kind = type(error).__module__.partition(".")[0], type(error).__name__
    if library == "psycopg2":
        return kind == "PoolError" and "exhausted" in str(error)
    of_pools = [("psycopg_pool", "PoolTimeout"), ("psycopg_pool", "TooManyRequests"), ("sqlalchemy", "TimeoutError")]
    return (library, kind) in of_pools or isinstance(error, asyncio.TimeoutError)


def take(name: str, source: Any, timeout: float, *, is_async: bool) -> Steps[Driver]:
    give_back: Callable[[], Any]
    if hasattr(source, "getconn"):
        # The pools of psycopg2 never wait.
        found = yield source.getconn(timeout=timeout) if hasattr(source, "connection") else source.getconn()
        give_back = functools.partial(source.putconn, found)
    elif hasattr(source, "acquire"):
        found = yield source.acquire(timeout=timeout)
        give_back = functools.partial(source.release, found)
    else:
        found, give_back = yield from call(source, is_async=is_async)
    if isinstance(found, Driver):
        return found
    if hasattr(type(found), "ensure_closed"):
        yield give_back()
        raise TypeError(
            f"{name}: asyncmy and aiomysql work only below SQLAlchemy: register an engine or a sessionmaker"
        )
    kind: type[Bare] | None = driver_for(found)
    if not kind:
        yield give_back()
        raise TypeError(f"{name}: {type(found).__name__} is no connection of a supported driver")
    return kind(found, give_back)


def call(function: Callable[[], Any], *, is_async: bool) -> Steps[tuple[Any, Callable[[], Any]]]:
    """A function returns a connection, which is closed in the end, or a context manager that lends one."""
    made = function()
    if inspect.iscoroutine(made):
        made = yield made
    is_connection = isinstance(made, Driver) or driver_for(made)
    if not is_connection and hasattr(made, "__aenter__") and (is_async or not hasattr(made, "__enter__")):
        return (yield made.__aenter__()), lambda: made.__aexit__(None, None, None)
    if not is_connection and hasattr(made, "__enter__"):
        return made.__enter__(), lambda: made.__exit__(None, None, None)
    return made, getattr(made, "close", lambda: None)
