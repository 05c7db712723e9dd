"""Tells whether a connection of either psycopg has sent any statement, on any cursor.

The server cannot tell: it lists neither savepoints nor custom settings. But libpq keeps its last error message until
the next statement. So the package leaves one there, with a call that fails without a word to the server.
"""

from contextlib import suppress
from typing import Any

NO_ALGORITHM = "triumvir-mark"


def mark(driver: Any) -> None:
    # In a pipeline, only the first statement would remove it.
    if is_in_pipeline(driver):
        return
    with suppress(Exception):
        if hasattr(driver, "pgconn"):
            driver.pgconn.encrypt_password(b"", b"", NO_ALGORITHM.encode())
        elif hasattr(driver, "get_transaction_status"):
            from psycopg2.extensions import encrypt_password  # type: ignore[import-untyped]

            # The function refuses the proxy of a pool or a tracer.
            with driver.cursor() as cursor:
                encrypt_password("", "", cursor.connection, NO_ALGORITHM)


def has_lost_mark(driver: Any, *, may_have_failed: bool) -> bool:
    """The error of a statement that the package has seen also counts as a mark. Other drivers never have one."""
    if hasattr(driver, "pgconn"):
        message = driver.pgconn.error_message.decode(errors="replace")
    else:
        message = getattr(getattr(driver, "info", None), "error_message", None) or ""
    return not (message and (may_have_failed or NO_ALGORITHM in message))


def is_in_pipeline(driver: Any) -> bool:
    return bool(getattr(getattr(driver, "pgconn", None), "pipeline_status", False))
