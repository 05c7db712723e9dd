"""Opens a connection of Django, and runs a branch on it."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any

from ..sql.inbox import take_message
from ..steps import run
from .branch import Branch, Loan
from .mysql import Mysql
from .postgres import Postgres, Psycopg, Psycopg2

# By an attribute and not by class, so that the proxies of pools and tracers are recognised.
DRIVERS: dict[str, type[Branch]] = {"pgconn": Psycopg, "get_transaction_status": Psycopg2, "get_server_info": Mysql}


def known(connection: Any) -> type[Branch] | None:
    return next((driver for sign, driver in DRIVERS.items() if hasattr(connection, sign)), None)


def branch_on(connection: Any, terms: Loan, kind: str) -> Branch:
    """The branch at a database of this kind: `postgres` or `mariadb`."""
    found = known(connection) or (Postgres if kind == "postgres" and hasattr(connection, "cursor") else None)
    if not found:
        raise TypeError(f"{terms.participant}: {type(connection).__name__} is no connection of a supported driver")
    return found(connection, terms, kind)


@contextmanager
def entered[C](terms: Loan, connection: AbstractContextManager[C]) -> Iterator[C]:
    with connection as opened:
        branch = branch_on(opened, terms, run(terms.find_kind()))
        with branch.block():
            run(take_message(branch))
            branch.hand_over()
            yield opened


@contextmanager
def block[C](terms: Loan, connection: AbstractContextManager[C]) -> Iterator[C]:
    with terms, entered(terms, connection) as opened:
        yield opened
