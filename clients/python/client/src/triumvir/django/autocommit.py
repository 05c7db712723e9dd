"""Notices a write that Django commits by itself in a saga's step, and so again in each retry."""

import logging
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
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

log = logging.getLogger("triumvir")

# It says why a write on this connection of Django is not part of the step, if it is not.
type Fault = Callable[[Any], str | None]
# The steps that have had their warning.
warned: set[str] = set()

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
def watching_participants(step: State, name: str, is_async: bool, fault: Fault) -> Iterator[None]:
    """Watches the statements of the step `name` at the databases that participate.

    With our engines, it follows the context into other threads, such as those of `sync_to_async`.
    """
    aliases = [alias for alias in participants() if alias in connections] if settings.configured else []
    own = [] if is_async else [connections[alias] for alias in aliases]

    def checked(execute: Callable[..., Any], sql: object, *more: Any) -> Any:
        connection = more[-1]["connection"]
        if is_inside(step) and writes(connection, sql) and (why := fault(connection)):
            if connection in own and WRITE.match(str(sql)):
                step.doom(why)
                raise NotPrepared(why)
            # These other writes are correct if they are idempotent.
            if name not in warned:
                warned.add(name)
                log.warning("%s: %s", name, why)
        return execute(sql, *more)

    with ExitStack() as stack:
        stack.callback(inherited.set, inherited.get())
        inherited.set(dict.fromkeys(aliases, checked))
        for connection in own:
            if not is_ours(connection):
                stack.enter_context(wrapping(connection, checked))
        yield


def outside_step(step: State, connection: Any) -> str | None:
    """The `Fault` of a step that is a transaction."""
    commits_at_once = connection.get_autocommit() and not connection.in_atomic_block
    if not commits_at_once and step.is_open_at(participants()[connection.alias]):
        return None
    return (
        f"Django would commit this write at {connection.alias} outside the step, and again in each retry: put "
        "`triumvir.django.atomic` below the step's decorator. For work that is separate, use `independent()`"
    )


def check_not_independent(state: State, connection: Any, sql: object) -> None:
    """For a statement on a connection that this transaction has."""
    if has_left(state) and writes(connection, sql):
        raise NotPrepared(f"{connection.alias}: {NOT_INDEPENDENT}")


def is_inside(step: State) -> bool:
    """Not in a block of `independent`."""
    return any(entry.transaction._state is step for entry in around())
