"""The drivers that only `transaction.at(name, connection)` needs. Registered databases supersede that form."""

from __future__ import annotations

from typing import Any

from ..borrowed import blocks
from ..borrowed.branch import Branch
from .asyncpg import Asyncpg


def known(connection: Any) -> type[Branch] | None:
    if hasattr(connection, "ensure_closed"):
        raise TypeError("asyncmy and aiomysql work only below SQLAlchemy: pass an AsyncSession or an AsyncConnection")
    if hasattr(connection, "flush") or hasattr(connection, "exec_driver_sql"):
        from .alchemy import Alchemy

        return Alchemy
    return Asyncpg if hasattr(connection, "is_in_transaction") else blocks.known(connection)
