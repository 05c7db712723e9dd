"""The mistakes that an application can make in a block, and the errors with which a server shows them."""

from ..causes import mysql_number, sqlstate
from . import GUARD_TEXT, LATE_LOCK_TEXT

COMMITTED = f"{GUARD_TEXT}. Remove the commit from this block: the transaction commits at its end, in all databases"
ROLLED_BACK = (
    "the transaction was ended inside the block, by a rollback or a refused commit. To go on after an error, "
    "use a savepoint"
)
CLOSED = "the connection was closed inside the block"
FAILED = "a statement in this block has failed, and the program went on. To go on after an error, use a savepoint"
DEADLOCK = (
    "the server has rolled back after a deadlock, and the program went on. Let that error pass: then it is retried"
)
NOT_IN_XA = "COMMIT, ROLLBACK, BEGIN or a change of the schema inside a distributed transaction. Remove it"
ALREADY_OPEN = "the connection has an open transaction already. Commit it or roll it back before this block"
LATE_LOCK = (
    "LOCK TABLE came after the transaction's snapshot, so at this isolation level the block may have read old data. "
    "Give the statement to the option `lock` of the first block at this database"
)
LATE_ISOLATION = (
    "the isolation level cannot be changed any more, because the transaction has begun. Give it to the option "
    "`isolation` of the first block at this database, whose connection must have no open transaction"
)
# The errors of MariaDB and MySQL that show these mistakes.
MYSQL_MISTAKES = {1399: NOT_IN_XA, 1400: ALREADY_OPEN, 1568: LATE_ISOLATION}
# Those of PostgreSQL when the guard is closed: it does not exist, or the transaction has failed.
POSTGRES_MISTAKES = {"34000": ROLLED_BACK, "25P02": FAILED}
SESSION_ROLLED_BACK = (
    "the transaction was ended inside the block, by a rollback, a close or a flush that failed. To go on after an "
    "error, use a savepoint: `begin_nested()`"
)


def mistake_behind(error: BaseException, *, is_ending: bool) -> str | None:
    """The mistake of the application for which this is the server's word."""
    state = sqlstate(error)
    if state == "22P02":
        return COMMITTED if GUARD_TEXT in str(error) else LATE_LOCK if LATE_LOCK_TEXT in str(error) else None
    if state == "25001" and "ISOLATION LEVEL" in str(error):
        return LATE_ISOLATION
    if is_ending and state in POSTGRES_MISTAKES:
        return POSTGRES_MISTAKES[state]
    number = mysql_number(error)
    return DEADLOCK if number == 1399 and "ROLLBACK ONLY" in str(error) else MYSQL_MISTAKES.get(number or 0)
