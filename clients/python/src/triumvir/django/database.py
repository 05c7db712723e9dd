"""One database in the outermost block."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from django.db.transaction import TransactionManagementError

from ..drivers.branch import CLOSED
from ..drivers.snapshot import Snapshot, hidden
from ..steps import run
from ..visit import Visit
from . import hooks
from .engines import present, redirect

NESTED = (
    "this block is inside a block of Django's own `atomic`, so it cannot be prepared: use it as the outermost one. For "
    'ATOMIC_REQUESTS, add "triumvir.django.AtomicRequestsMiddleware" to MIDDLEWARE, or decorate views with '
    "`non_atomic_requests`"
)


@contextmanager
def visiting(connection: Any, atomic: Any, visit: Visit, client: Any) -> Iterator[None]:
    """The branch. The errors of its own statements get Django's classes, as those of a commit do."""
    visit.is_managed = visit.is_closed_after = True
    block = client._visit(visit, opened(connection, atomic, visit))
    with connection.wrap_database_errors:
        block.__enter__()
    try:
        with ExitStack() as changes:
            redirect(changes, connection, close=functools.partial(close, present(connection, "close"), visit))
            if visit.branch and visit.branch.snapshot:
                changes.enter_context(connection.execute_wrapper(functools.partial(shown, visit.branch.snapshot)))
            yield
    except BaseException as error:
        block.__exit__(type(error), error, error.__traceback__)
        raise
    with connection.wrap_database_errors:
        block.__exit__(None, None, None)


@contextmanager
def opened(connection: Any, atomic: Any, visit: Visit) -> Iterator[Any]:
    """The driver's connection in a block of Django's `atomic`, which ends before the decision."""
    is_nested = connection.in_atomic_block
    if is_nested and not visit.is_fake:
        raise RuntimeError(NESTED)
    if not is_nested and not connection.get_autocommit():
        raise TransactionManagementError("triumvir.django.atomic needs autocommit, which is off for this connection")
    with atomic:
        yield connection.connection
        if not is_nested:
            visit.transaction._state.hooks.insert(0, hooks.take(connection))
        if getattr(connection, "mysql_is_mariadb", False) and not visit.is_fake:
            # MariaDB lets others commit the branch only after its session has ended.
            connection.close()


def shown(snapshot: Snapshot, execute: Callable[..., Any], sql: Any, params: Any, many: bool, context: Any) -> Any:
    """Unlike the driver's hook, this also sees a cursor that is older than the block, or has a name."""
    if not snapshot.is_unused:
        return execute(sql, params, many, context)
    if lock := snapshot.needs_restart(sql, many or params, context["cursor"].cursor):
        with context["connection"].wrap_database_errors:
            run(snapshot.restart(lock))
    with hidden():
        result = execute(sql, params, many, context)
    snapshot.mark()
    return result


def close(usual: Any, visit: Visit) -> None:
    """The connection may go back to a pool."""
    if visit.branch and not visit.is_fake:
        visit.branch.note(CLOSED)
        run(visit.branch.abandon())
    usual()
