"""Stops a saga's step before Django commits a write by itself, which each retry would repeat."""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from django.conf import settings
from django.db import connections

from ..errors import NotPrepared
from ..registered.independent import has_left
from ..transactions.context import around
from ..transactions.state import State
from .engines import wrappers
from .settings import participants

# All writes of the ORM. Raw SQL can hide one, for example in a function.
WRITE = re.compile(r"\s*(insert|update|delete|replace|merge|truncate)\b", re.IGNORECASE)
NOT_INDEPENDENT = (
    "work in `independent()` cannot commit by itself, because Django has one connection for this alias, and the block "
    "around it uses that. Move the work after that block, or give it an alias of its own that does not participate"
)


@contextmanager
def refusing_autocommit(step: State) -> Iterator[None]:
    """Watches this thread's connections to the databases that take part."""
    with ExitStack() as stack:
        for alias, participant in participants().items() if settings.configured else ():
            if alias in connections:
                watching, wrapper = wrappers(connections[alias]), functools.partial(checked, step, participant)
                watching.insert(0, wrapper)
                stack.callback(watching.remove, wrapper)
        yield


def checked(step: State, participant: str, execute: Callable[..., Any], sql: object, *args: Any) -> Any:
    if isinstance(sql, str) and WRITE.match(sql) and is_inside(step):
        connection = args[-1]["connection"]
        commits_at_once = connection.get_autocommit() and not connection.in_atomic_block
        if commits_at_once or not step.is_open_at(participant):
            why = (
                f"Django would commit this write at {connection.alias} outside the step, and again in each retry: put "
                "`triumvir.django.atomic` below the step's decorator. For work that is separate, use `independent()`"
            )
            step.doom(why)
            raise NotPrepared(why)
    return execute(sql, *args)


def check_not_independent(state: State, alias: str, sql: object) -> None:
    """For a statement on a connection that this transaction has."""
    if has_left(state) and isinstance(sql, str) and WRITE.match(sql):
        raise NotPrepared(f"{alias}: {NOT_INDEPENDENT}")


def is_inside(step: State) -> bool:
    """Not in a block of `independent`."""
    return any(entry.transaction._state is step for entry in around())
