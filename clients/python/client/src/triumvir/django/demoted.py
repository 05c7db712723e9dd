"""Django would keep a connection to a read-only former primary, because that passes its health check."""

from contextlib import suppress
from typing import Any
from weakref import WeakKeyDictionary

from ..causes import is_read_only

# For a connection of Django, that of its driver on which a write was refused.
refused: WeakKeyDictionary[Any, Any] = WeakKeyDictionary()


def note(connection: Any, error: BaseException | None) -> None:
    if is_read_only(error):
        refused[connection] = connection.connection


def leave(connection: Any) -> None:
    """Closes such a connection, once its outermost block has ended."""
    if not connection.in_atomic_block and (driver := refused.pop(connection, None)) and driver is connection.connection:
        # Django's own `close` alone would give the session back to a pool.
        for one in (driver, connection):
            with suppress(Exception):
                one.close()
