"""Starts, rolls back or restarts an XA transaction of MariaDB or MySQL."""

from collections.abc import Callable
from contextlib import suppress

from .. import sql
from ..causes import has_code
from ..steps import Steps, result_of
from .mistakes import FAILED, LATE_ISOLATION

# The errors of XA ROLLBACK that say that nothing is left: the id is unknown, or the server has rolled back itself.
NOTHING_LEFT = (1397, 1402, 1613, 1614)


def start(statements: sql.Sql, ask: Callable[[str], Steps[str | None]], is_one_phase: bool) -> Steps[None]:
    """Sends the first statements. If the branch can commit in one phase, its XA START keeps the prefix for restarts."""
    *settings, plain = statements.first
    for statement in settings:
        yield from ask(statement)
    if is_one_phase:
        try:
            yield from ask(sql.UNLESS_BINARY_LOG + plain)
            statements.first[-1] = sql.UNLESS_BINARY_LOG + plain
            return
        except Exception as error:
            if not has_code(error, sql.HAS_BINARY_LOG):
                raise
    yield from ask(plain)


def isolate(
    statements: sql.Sql, ask: Callable[[str], Steps[str | None]], note: Callable[[str], None], text: str
) -> Steps[None]:
    """Begins the empty branch again, because the server accepts an isolation level only before XA START."""
    (end, rollback, _), start = statements.rollback, statements.first[-statements.beginning :]
    before = yield from ask(sql.MYSQL_ROLLBACKS)
    try:
        yield from ask(end)
        yield from ask(rollback)
        if before is None or before != (yield from ask(sql.MYSQL_ROLLBACKS)):
            # There was work that the package has not seen.
            note(LATE_ISOLATION)
        for statement in text, *start:
            yield from ask(statement)
    except BaseException as error:
        note(FAILED)
        if isinstance(error, Exception):
            # Later statements must not commit by themselves.
            with suppress(Exception):
                for statement in start:
                    yield from ask(statement)
        raise


def roll_back(statements: sql.Sql, execute: Callable[[str], object], has_started: bool) -> Steps[None]:
    end, rollback, restore = statements.rollback
    # Otherwise the id may be in use: a request that was sent twice must not roll back the work of the first one.
    if has_started:
        with suppress(Exception):
            yield from result_of(execute(end))
        try:
            yield from result_of(execute(rollback))
        except Exception as error:
            if not has_code(error, *NOTHING_LEFT):
                raise
    yield from result_of(execute(restore))
