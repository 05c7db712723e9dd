"""The interface between the package and a library."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from ..steps import result_of

if TYPE_CHECKING:
    from .block import Block

UNKNOWN_LIBRARY = "the package does not know the library of this connection"


class Driver:
    """One connection of a library, for one transaction. Register a function that returns a new one.

    For `AsyncTriumvir`, each method may be an `async def`.
    """

    connection: Any = None
    """The connection of psycopg, asyncpg or the like below the library, if it is known. That saves some queries."""
    shows_statements = False
    """Whether the handle sends each statement through `Block.execute`."""
    is_concurrent = True
    """Whether blocks in several threads or tasks may use it at the same time. If not, they take turns."""
    follows_server = False
    """Whether the library notices that PREPARE has ended its transaction. If not, it gets an empty one to end."""

    def begin(self) -> Any:
        """Opens the library's own transaction. In MariaDB and MySQL, the package sends XA START instead."""
        raise NotImplementedError

    def execute(self, statement: str) -> Any:
        """Runs a statement of the package, which has no parameters. Returns its first value, or `None`."""
        raise NotImplementedError

    def execute_all(self, statements: Sequence[str]) -> Any:
        """Runs several statements for PostgreSQL. A driver may send them in one round trip."""
        for statement in statements:
            yield from result_of(self.execute(statement))

    def handle(self, block: Block) -> Any:
        """Returns what `at` hands out."""
        raise NotImplementedError

    def flush(self) -> Any:
        """Writes what the library has kept in memory."""

    def savepoint(self) -> Any:
        """Returns a savepoint of the library, with `commit` and `rollback`. With `None`, the package makes one."""

    def leave(self, is_failed: bool) -> Any:
        """A block ends."""
        return None if is_failed else self.flush()

    def rollback(self) -> Any:
        """Ends the library's own transaction, if one is open. Prepared work is no longer part of it."""
        raise NotImplementedError

    def commit(self) -> Any:
        """Commits the library's own transaction. Only the fake calls it."""
        raise NotImplementedError

    def release(self, close: bool) -> Any:
        """Gives the connection back. With `close`, its session must end, and no pool may keep it."""
        raise NotImplementedError


class Carrier(Driver):
    """A driver of the package, which knows enough about its library to carry votes."""

    def obstacle(self) -> str:
        """Why this connection cannot carry a vote. That is empty if it can."""
        raise NotImplementedError


def needs_begin(connection: Any) -> bool:
    """Whether a connection of PEP 249 would commit each statement, or in SQLite each savepoint."""
    if hasattr(connection, "get_autocommit"):
        return bool(connection.get_autocommit())
    return getattr(connection, "autocommit", False) is True or getattr(connection, "in_transaction", True) is False
