"""Opens a borrowed connection, and runs a branch on it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, contextmanager
from typing import Any, TypeVar

from ..sql.inbox import take_message
from ..steps import run, run_async
from .branch import Branch, Loan
from .mysql import Mysql
from .postgres import Postgres, Psycopg, Psycopg2

C = TypeVar("C")
Known = Callable[[Any], type[Branch] | None]

# By an attribute and not by class, so that the proxies of pools and tracers are recognised.
DRIVERS: dict[str, type[Branch]] = {"pgconn": Psycopg, "get_transaction_status": Psycopg2, "get_server_info": Mysql}


def known(connection: Any) -> type[Branch] | None:
    return next((driver for sign, driver in DRIVERS.items() if hasattr(connection, sign)), None)


def branch_on(connection: Any, terms: Loan, kind: str, known: Known) -> Branch:
    """The branch at a database of this kind: `postgres` or `mariadb`."""
    found = known(connection) or (Postgres if kind == "postgres" and hasattr(connection, "cursor") else None)
    if not found:
        raise TypeError(f"{terms.participant}: {type(connection).__name__} is no connection of a supported driver")
    return found(connection, terms, kind)


@contextmanager
def entered(terms: Loan, connection: AbstractContextManager[C], known: Known) -> Iterator[C]:
    with connection as opened:
        terms.opened(connection, opened)
        branch = branch_on(opened, terms, run(terms.find_kind()), known)
        with branch.block():
            run(take_message(branch))
            branch.hand_over()
            yield opened


@asynccontextmanager
async def async_entered(terms: Loan, connection: AbstractAsyncContextManager[C], known: Known) -> AsyncIterator[C]:
    async with connection as opened:
        terms.opened(connection, opened)
        branch = branch_on(opened, terms, await run_async(terms.find_kind()), known)
        async with branch.async_block():
            await run_async(take_message(branch))
            branch.hand_over()
            yield opened


@contextmanager
def block(terms: Loan, connection: AbstractContextManager[C], known: Known = known) -> Iterator[C]:
    with terms, entered(terms, connection, known) as opened:
        yield opened


@asynccontextmanager
async def async_block(terms: Loan, connection: AbstractAsyncContextManager[C], known: Known) -> AsyncIterator[C]:
    with terms:
        async with async_entered(terms, connection, known) as opened:
            yield opened
