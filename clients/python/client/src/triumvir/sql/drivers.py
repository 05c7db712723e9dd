"""Reads the state of a connection of any supported driver, without a statement."""

from collections.abc import Mapping
from typing import Any

KINDS = {"postgresql": "postgres", "mysql": "mariadb", "mariadb": "mariadb"}
# libpq's status of a session without a transaction.
IDLE = 0
# libpq's status of a transaction after an error.
IN_ERROR = 3


def is_idle(driver: Any) -> bool | None:
    """Whether the server has said that the session has no transaction. `None` if the driver does not tell."""
    if hasattr(driver, "is_in_transaction"):
        return not driver.is_in_transaction()
    status = getattr(getattr(driver, "pgconn", None) or getattr(driver, "info", None), "transaction_status", None)
    return None if status is None else bool(status == IDLE)


def has_failed(driver: Any) -> bool:
    """Whether a connection of either psycopg accepts nothing but a rollback."""
    return getattr(getattr(driver, "info", None), "transaction_status", None) == IN_ERROR


def first_value(row: Any) -> str | None:
    if row is None:
        return None
    value = next(iter(row.values() if isinstance(row, Mapping) else row))
    return None if value is None else value.decode() if isinstance(value, bytes) else str(value)


def session_of(connection: Any) -> tuple[int, int] | None:
    """What tells a physical connection from all others, also behind the proxy of a pool."""
    if hasattr(connection, "pgconn"):
        return id(connection.pgconn), connection.pgconn.backend_pid
    if hasattr(connection, "get_server_pid"):
        return id(connection.get_settings()), connection.get_server_pid()
    method = getattr(connection, "get_backend_pid", None) or getattr(connection, "thread_id", None)
    return (id(getattr(method, "__self__", connection)), method()) if method else None
