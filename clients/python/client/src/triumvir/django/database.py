"""One database in the outermost block."""

import functools
import warnings
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

from django.db import Error
from django.db.transaction import TransactionManagementError

from ..borrowed import blocks, mysql
from ..borrowed.branch import Loan
from ..borrowed.snapshot import Snapshot, hidden
from ..errors import Conflict
from ..sql import xa
from ..sql.mistakes import CLOSED
from ..sql.opening import bounded
from ..sql.scanner import classify
from ..steps import run
from . import demoted, hooks
from .engines import end_session, enter, keep_session, present, redirect
from .spans import until_decision
from .testcase import in_own_block

NESTED = (
    "this block is inside a block of Django's own `atomic`, and cannot join that, because {}. Use it as the outermost "
    "one. Django opens such a block itself in `delete()`, `get_or_create()`, `update_or_create()` and the admin, so if "
    "this is a signal handler or a `save()`, put Triumvir's `atomic` around that call. For ATOMIC_REQUESTS, add "
    '"triumvir.django.AtomicRequestsMiddleware" to MIDDLEWARE, or decorate views with `non_atomic_requests`'
)
NOT_COVERED = "the transaction around it has begun without this database"


@contextmanager
def borrowing(connection: Any, opening: Any, terms: Loan, wrap: Callable[..., Any]) -> Iterator[None]:
    """The branch. The errors of its own statements get Django's classes, as those of a commit do."""
    block = blocks.block(terms, opening)
    with connection.wrap_database_errors, ExitStack() as changes:
        for name in ("init_connection_state", "is_usable") if connection.vendor == "postgresql" else ():
            redirect(
                changes, connection, **{name: functools.partial(in_time, present(connection, name), connection, terms)}
            )
        block.__enter__()
    try:
        with ExitStack() as changes:
            redirect(changes, connection, close=functools.partial(close, present(connection, "close"), terms))
            assert terms.branch
            keep_session(changes, connection, terms.branch.refuse)
            if terms.branch.snapshot:
                changes.enter_context(wrap(connection, functools.partial(shown, terms.branch.snapshot)))
            elif isinstance(terms.branch, mysql.Mysql) and not terms.once:
                changes.enter_context(wrap(connection, isolating(terms.branch)))
            yield
    except BaseException as error:
        block.__exit__(type(error), error, error.__traceback__)
        raise
    with connection.wrap_database_errors:
        block.__exit__(None, None, None)


@contextmanager
def opened(connection: Any, atomic: Any, terms: Loan, refusal: str | None) -> Iterator[Any]:
    """The driver's connection in a block of Django's `atomic`. For other libraries, it ends after the decision."""
    is_nested = connection.in_atomic_block
    why = f"{connection.alias}: {NESTED.format(refusal or NOT_COVERED)}"
    if is_nested and not terms.is_in_test:
        raise RuntimeError(why)
    if refusal and in_own_block(connection):
        # No error: the test itself may have opened that block.
        warnings.warn(f"outside a test, this fails: {why}", RuntimeWarning, stacklevel=1)
    if not is_nested and not connection.get_autocommit():
        raise TransactionManagementError("triumvir.django.atomic needs autocommit, which is off for this connection")
    with ExitStack() as stack:
        if not terms.is_in_test:
            stack.callback(demoted.leave, connection)
            stack.push(lambda _, error, __: demoted.note(connection, error))
            stack.enter_context(until_decision(connection, terms.state))
        changes = stack.enter_context(ExitStack())
        enter(stack, connection, atomic)
        stack.callback(lambda: forgive_loss(changes, connection) if terms.is_one_phase else None)
        yield connection.connection
        if not is_nested:
            terms.transaction._state.after.hooks.insert(0, hooks.take(connection))
        if getattr(connection, "mysql_is_mariadb", False) and not (terms.is_in_test or terms.is_one_phase):
            # A connection that is closed inside the block would look like a rollback.
            redirect(changes, connection, commit=lambda: end_session(connection), set_autocommit=lambda _: None)


def forgive_loss(changes: ExitStack, connection: Any) -> None:
    """After a one-phase commit, the end of Django's block must not hide the outcome if the connection is gone."""

    def forgiving(method: Callable[..., object], *args: object) -> None:
        try:
            if connection.connection is not None:
                method(*args)
        except Error:
            with suppress(Exception):
                end_session(connection) if connection.vendor == "mysql" else connection.close()

    methods = {name: present(connection, name) for name in ("commit", "rollback", "set_autocommit")}
    redirect(changes, connection, **{name: functools.partial(forgiving, one) for name, one in methods.items()})


def in_time(method: Callable[[], Any], connection: Any, terms: Loan) -> Any:
    """Django's own first statements also wait for a pooler: those that set the time zone, and its health check."""
    try:
        with bounded(terms, connection.connection):
            return method()
    except Conflict:
        connection.close()
        raise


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


def isolating(branch: mysql.Mysql) -> Callable[..., Any]:
    """Lets the first statement in MariaDB or MySQL set the isolation level."""
    is_unused = True

    def wrapper(execute: Callable[..., Any], sql: Any, params: Any, many: bool, context: Any) -> Any:
        nonlocal is_unused
        is_first, is_unused = is_unused, False
        if is_first and isinstance(sql, str) and not params and classify(sql, True).isolates:
            with context["connection"].wrap_database_errors:
                run(xa.isolate(branch.sql, branch.ask, branch.note, sql))
            branch.check()
            sql = "DO 0"
        return execute(sql, params, many, context)

    return wrapper


def close(usual: Any, terms: Loan) -> None:
    """The connection may go back to a pool."""
    if terms.branch and not terms.is_in_test:
        terms.branch.note(CLOSED)
        run(terms.branch.abandon())
    usual()
