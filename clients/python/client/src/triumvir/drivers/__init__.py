"""Runs the branch of a transaction on the application's own connection, with each driver."""

from __future__ import annotations

from typing import Any

from ..visit import Visit
from .branch import Branch
from .mysql import Mysql
from .postgres import Asyncpg, Postgres, Psycopg, Psycopg2

# By an attribute and not by class, so that the proxies of pools and tracers are recognised.
DRIVERS: dict[str, type[Branch]] = {
    "pgconn": Psycopg,
    "get_transaction_status": Psycopg2,
    "is_in_transaction": Asyncpg,
    "get_server_info": Mysql,
}


def branch(connection: Any, visit: Visit, kind: str) -> Branch:
    """The branch at a database of this kind: `postgres` or `mariadb`."""
    found = known(connection) or (Postgres if kind == "postgres" and hasattr(connection, "cursor") else None)
    if not found:
        raise TypeError(f"{visit.participant}: {type(connection).__name__} is no connection of a supported driver")
    return found(connection, visit, kind)


def known(connection: Any) -> type[Branch] | None:
    if hasattr(connection, "ensure_closed"):
        raise TypeError("asyncmy and aiomysql work only below SQLAlchemy: pass an AsyncSession or an AsyncConnection")
    if hasattr(connection, "flush") or hasattr(connection, "exec_driver_sql"):
        from .alchemy import Alchemy

        return Alchemy
    return next((driver for sign, driver in DRIVERS.items() if hasattr(connection, sign)), None)
