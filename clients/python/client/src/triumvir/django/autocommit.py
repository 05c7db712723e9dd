"""Stops a saga's step before Django commits a write by itself, which each retry would repeat."""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any

from django.conf import settings
from django.db import connections

from ..errors import NotPrepared
from ..registered.independent import has_left
from ..sql.scanner import must_write
from ..transactions.context import around
from ..transactions.state import State
from .engines import is_ours, wrapping
from .mixin import inherited
from .settings import participants

# All writes of the ORM begin like this.
WRITE = re.compile(r"\s*(insert|update|delete|replace|merge|truncate)\b", re.IGNORECASE)
NOT_INDEPENDENT = (
    "work in `independent()` cannot commit by itself, because Django has one connection for this alias, and the block "
    "around it uses that. Move the work after that block, or give it an alias of its own that does not participate"
)


def writes(connection: Any, sql: object) -> bool:
    """Whether the text shows that the statement writes. That of a function's or a procedure's call cannot."""
    return isinstance(sql, str) and bool(WRITE.match(sql) or must_write(sql, connection.vendor == "mysql"))


@contextmanager
def watching_participants(wrapper: Callable[..., Any]) -> Iterator[None]:
    """Puts `wrapper` around the statements at the databases that participate.

    With our engines, it follows the context into other threads, such as those of `sync_to_async`.
    """
    aliases = [alias for alias in participants() if alias in connections] if settings.configured else []
    with ExitStack() as stack:
        stack.callback(inherited.set, inherited.get())
        inherited.set(dict.fromkeys(aliases, wrapper))
        for alias in aliases:
            if not is_ours(connections[alias]):
                stack.enter_context(wrapping(connections[alias], wrapper))
        yield


def refusing_autocommit(step: State) -> AbstractContextManager[None]:
    return watching_participants(functools.partial(checked, step))


def checked(step: State, execute: Callable[..., Any], sql: object, *args: Any) -> Any:
    connection = args[-1]["connection"]
    if is_inside(step) and writes(connection, sql):
        commits_at_once = connection.get_autocommit() and not connection.in_atomic_block
        if commits_at_once or not step.is_open_at(participants()[connection.alias]):
            why = (
                f"Django would commit this write at {connection.alias} outside the step, and again in each retry: put "
                "`triumvir.django.atomic` below the step's decorator. For work that is separate, use `independent()`"
            )
            step.doom(why)
            raise NotPrepared(why)
    return execute(sql, *args)


def check_not_independent(state: State, connection: Any, sql: object) -> None:
    """For a statement on a connection that this transaction has."""
    if has_left(state) and writes(connection, sql):
        raise NotPrepared(f"{connection.alias}: {NOT_INDEPENDENT}")


def is_inside(step: State) -> bool:
    """Not in a block of `independent`."""
    return any(entry.transaction._state is step for entry in around())
