"""The warnings of PostgreSQL. Only a warning shows that a COMMIT has stopped waiting for the standby server."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

# The class of SQLSTATE.
WARNING = "01"


def are_shown(connection: Any) -> bool:
    with collected(connection) as warnings:
        return warnings is not None


@contextmanager
def collected(connection: Any) -> Iterator[list[object] | None]:
    """Yields the list that gets the warnings of this block, or `None` if the driver does not show them."""
    warnings: list[object] = []

    def listen(*arguments: Any) -> None:
        if (code := arguments[-1].sqlstate or "").startswith(WARNING):
            warnings.append(code)

    with ExitStack() as stack:
        if hasattr(connection, "add_notice_handler"):
            connection.add_notice_handler(listen)
            stack.callback(connection.remove_notice_handler, listen)
        elif hasattr(connection, "add_log_listener"):
            connection.add_log_listener(listen)
            stack.callback(remove_log_listener, connection, listen)
        elif hasattr(connection, "get_transaction_status"):
            # Past the proxy of a pool or a tracer.
            with connection.cursor() as cursor:
                own = cursor.connection
            stack.callback(setattr, own, "notices", own.notices)
            own.notices = Notices(warnings)
        else:
            yield None
            return
        yield warnings


def remove_log_listener(connection: Any, listener: object) -> None:
    # The proxy of asyncpg's pool refuses this once its connection is lost.
    with suppress(Exception):
        connection.remove_log_listener(listener)


class Notices(list[str]):
    """psycopg2 shows only translated text, so each notice counts. SQLAlchemy may empty the list itself."""

    def __init__(self, copies: list[object]) -> None:
        self._copies = copies

    def append(self, notice: str) -> None:
        super().append(notice)
        self._copies.append(notice)
