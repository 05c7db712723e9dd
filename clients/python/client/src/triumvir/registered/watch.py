"""Sees each statement of the application at a registered database, before it is sent.

A transaction inside a block becomes a savepoint. In PostgreSQL, the guard is sent only before the first statement that
takes the snapshot, so that LOCK TABLE can come before that.
"""

import re
from asyncio import CancelledError
from typing import TYPE_CHECKING, Any, NoReturn

from .. import sql
from ..causes import causes, mysql_number, sqlstate
from ..errors import NotPrepared
from ..sql import xa
from ..sql.drivers import is_idle
from ..sql.mistakes import COMMITTED, FAILED, NOT_IN_XA, ROLLED_BACK
from ..sql.scanner import Statement, classify, ends_in_mariadb
from ..steps import Steps
from . import settings
from .savepoints import Point, Savepoints

if TYPE_CHECKING:
    from .held import Held

FORBIDDEN = (
    "this statement would end the transaction. Send only BEGIN, COMMIT, ROLLBACK and savepoints, each as a statement "
    "of its own"
)
OVERLAP = (
    "a rollback to a savepoint would also roll back the work of another thread or task. Let blocks at one database "
    "that use savepoints or inner transactions run one after the other"
)
AUTOCOMMIT = "autocommit was switched on inside the block, so this statement would commit by itself"
ISOLATION = "an inner transaction cannot have its own isolation level: give `isolation` to the first block"
# What a server answers to NOWAIT.
NOT_AVAILABLE = ("55P03", 1205, 3572)
# A serialization failure, and in MariaDB and MySQL a deadlock. A rollback to a savepoint does not cure them.
CONFLICTS = ("40001", 1020, 1213)
CONFLICT = (
    "a conflict with another transaction has failed this one. Let that error pass: the whole work must be retried"
)
WORK = Statement("work")
SESSION_SAVEPOINT = re.compile(r"sa_savepoint_\d+")


class Watch:
    def __init__(self, held: Held) -> None:
        self.held, self.state = held, held.state
        self.savepoints = Savepoints(held.terms)
        self.mistake: tuple[str, BaseException | None] | None = None
        """Why the branch cannot succeed any more."""
        self.failure: BaseException | None = None
        """The error of a statement, until a rollback to a savepoint."""
        self.is_guarded = self.has_snapshot = self.has_early_lock = self.has_late_lock = False
        self.has_changed_session = False
        self.is_unused = True
        """Whether the application has sent nothing but savepoints."""
        self.is_committing = False
        """Whether the next releases of savepoints stand for a session's commit."""
        self._before_guard: list[Point] = []
        self._running = WORK
        self._undone: BaseException | None = None

    def note(self, mistake: str, error: BaseException | None = None) -> None:
        self.mistake = self.mistake or (mistake, error)
        self.state.doom(f"{self.held.terms.participant}: {mistake}", error)

    def refuse(self, mistake: str) -> NoReturn:
        self.note(mistake)
        raise NotPrepared(f"{self.held.terms.participant}: {mistake}")

    def check(self) -> None:
        """Raises `NotPrepared` unless the branch can go on."""
        self.check_open()
        self.check_whole()

    def check_open(self) -> None:
        self.state.check_open()
        if self.held.has_ended:
            raise NotPrepared(f"{self.held.terms.participant}: the work of this transaction has ended there")

    def check_whole(self) -> None:
        if self.mistake or self.failure:
            why, error = self.mistake or (FAILED, self.failure)
            raise NotPrepared(f"{self.held.terms.participant}: {why}") from error

    def before(self, text: str, block: object, values: Any = None) -> Steps[str]:
        """Returns what to send in place of `text`. The caller has the mutex."""
        instead = yield from self.follow(text, block, values)
        yield from self.reach_pooler()
        return instead

    def reach_pooler(self) -> Steps[None]:
        """Only a statement of the package can wait with a bound. Usually the guard has done that."""
        if self.held.needs_pooler:
            yield from self.own(self.idle())

    def follow(self, text: str, block: object, values: Any) -> Steps[str]:
        statement = self._running = classify(text, self.held.kind == "mariadb")
        kind, point, self._undone = statement.kind, self.savepoints.begun_in(block), None
        self.check_open()
        if kind == "rollback to":
            self.roll_back(self.savepoints.named(statement.name))
            return text
        if kind == "rollback" and point:
            yield from self.end(point, keep=False)
            return self.idle()
        if kind == "rollback":
            # No error yet: the application may be about to raise its own.
            self.note(ROLLED_BACK)
            # In a new transaction, a statement that the package does not see cannot commit by itself.
            return self.held.restart if self.held.kind == "postgres" else self.idle()
        if kind == "forbidden" or (kind == "commit" and not point):
            self.refuse(FORBIDDEN if kind == "forbidden" else COMMITTED)
        self.check_whole()
        if kind == "begin":
            yield from self.check_isolation(statement.name)
            return f"SAVEPOINT {self.savepoints.add(begun_in=block).name}"
        if kind == "commit" and point:
            yield from self.restore_settings(point)
            return self.release(point) or self.idle()
        if self.held.has_savepoint and ends_in_mariadb(text):
            self.refuse(NOT_IN_XA)
        if kind == "savepoint":
            self.savepoints.add(statement.name)
        elif kind == "release":
            if point := self.savepoints.named(statement.name):
                yield from self.restore_settings(point)
                self.savepoints.drop_after(point)
                self.savepoints.remove(point)
        elif statement.isolates and not values and self.can_isolate():
            return (yield from self.isolate(text, statement))
        else:
            yield from self.before_work(statement)
            if statement.may_set_locally and self.savepoints.open and self.held.kind == "postgres":
                yield from self.note_settings(settings.changed(text, values))
        return text

    def can_isolate(self) -> bool:
        """Whether the package must help. A session of SQLAlchemy sends its savepoint before the first statement."""
        held, points = self.held, self.savepoints.open
        is_plain = all(one.transaction_in is None and SESSION_SAVEPOINT.fullmatch(one.name) for one in points)
        if held.kind == "postgres":
            return self.is_unused and is_plain and bool(points) and not self.has_snapshot
        return self.is_unused and is_plain and bool(held.sql.rollback) and not held.terms.once

    def isolate(self, text: str, statement: Statement) -> Steps[str]:
        """Sends the statement before the savepoints, and in MariaDB and MySQL before XA START."""
        names = [point.name for point in self.savepoints.open]
        if self.held.kind == "postgres":
            yield from self.own(f"RELEASE SAVEPOINT {names[0]}")
            yield from self.before_work(statement)
            yield from self.own(text)
        else:
            yield from self.before_work(statement)
            yield from xa.isolate(self.held.sql, self.own, self.note, text)
        for name in names:
            yield from self.own(f"SAVEPOINT {name}")
        self.check_whole()
        return self.idle()

    def note_settings(self, names: list[str]) -> Steps[None]:
        for name in names:
            points = [one for one in self.savepoints.open if name not in one.former and one.covers_caller()]
            if not points:
                continue
            # SHOW takes no snapshot, but fails for a custom setting that was never set.
            if "." in name or self.has_snapshot:
                yield from self.before_work(WORK)
                value = yield from self.own(f"SELECT current_setting('{name}', true)")
            else:
                value = yield from self.own(f'SHOW "{name}"')
            for point in points if value is not None or "." in name else ():
                point.former[name] = value

    def restore_settings(self, point: Point) -> Steps[None]:
        """In reverse order, because a role may lack the right to change what was set before it."""
        if point.former and point.is_open and (self.is_committing or self.savepoints.is_transaction(point)):
            yield from self.before_work(WORK)
            yield from self.own(*(settings.restoring(*one) for one in reversed(point.former.items())))

    def before_work(self, statement: Statement) -> Steps[None]:
        held, self.is_unused = self.held, False
        self.savepoints.note_statement()
        self.has_changed_session |= statement.changes_session
        held.terms.has_written |= statement.changes_rows
        held.terms.has_set |= statement.changes_session or statement.may_set_locally
        if held.kind != "postgres":
            return
        self.check_in_transaction()
        if self.has_snapshot:
            self.has_late_lock |= statement.has_lock
        elif statement.has_lock and not self.has_early_lock:
            self.has_early_lock = True
            if (yield from self.own("SHOW lock_timeout")) == "0":
                yield from self.own(sql.POSTGRES_TIMEOUT_FOR_LOCK)
        if statement.kind == "work" and statement.has_lock and not self.has_snapshot:
            # The guard follows before the next statement.
            self.has_snapshot = True
        elif (statement.kind == "work" or self.has_snapshot) and (guard := self.guard()):
            yield from self.own(*guard)

    def before_unseen(self) -> Steps[None]:
        """The text is not known, so it may be a COMMIT or a LOCK TABLE."""
        self.check_whole()
        self.has_late_lock = True
        yield from self.before_work(WORK)

    def check_in_transaction(self) -> None:
        """psycopg begins only with the first statement. Until then, the application could switch on autocommit."""
        connection = self.held.driver and self.held.driver.connection
        if self.held.kind == "postgres" and is_idle(connection):
            if self.is_guarded:
                self.refuse(ROLLED_BACK)
            if getattr(connection, "autocommit", False) is True:
                self.refuse(AUTOCOMMIT)

    def guard(self) -> list[str]:
        """The statements that are still needed for it."""
        if self.is_guarded:
            return []
        locks = [sql.NOTE_LOCKS] * (self.has_early_lock and not self.has_snapshot)
        self.is_guarded = self.has_snapshot = True
        self._before_guard = list(self.savepoints.open)
        return [*locks, sql.guard(self.held.terms), sql.timeouts(self.held.terms)]

    def touch(self) -> None:
        """Before work that the library sends later, such as COPY."""
        self.check()
        self.check_in_transaction()
        self.savepoints.note_statement()
        self.has_snapshot, self.is_unused = True, False

    def failed(self, error: BaseException) -> None:
        """A statement has failed. If that is a rollback to a savepoint, the error before it stays."""
        self.failure = self.failure or self._undone or error
        self.held.terms.has_written = False
        self.state.retry.database_errors.append(error)
        self.state.retry.note_error(self.held.terms.participant, error)
        codes = [code for cause in causes(error) for code in (sqlstate(cause), mysql_number(cause))]
        if any(code in CONFLICTS for code in codes):
            self.state.retry.conflict = error
            self.note(CONFLICT, error)
        if self._running.has_nowait and any(code in NOT_AVAILABLE for code in codes):
            self.state.retry.refused_locks.append(error)

    def own(self, *statements: str) -> Steps[str | None]:
        try:
            with self.held.bounding_first():
                if len(statements) == 1:
                    return (yield from self.held.ask(statements[0]))
                yield from self.held.send(statements)
        except BaseException as error:
            self.failed(error)
            raise
        return None

    def idle(self) -> str:
        """A statement that does nothing, and takes no snapshot."""
        return {"postgres": "SHOW transaction_isolation", "mariadb": "DO 0"}.get(self.held.kind or "", "SELECT 1")

    def check_isolation(self, level: str | None) -> Steps[None]:
        if level and self.held.kind == "postgres" and level != (yield from self.own("SHOW transaction_isolation")):
            self.refuse(ISOLATION)

    def begin(self, isolation: str | None, block: object) -> Steps[Point]:
        """Begins an inner transaction in a block, or without one a plain savepoint."""
        self.check()
        self._undone = None
        yield from self.check_isolation(isolation)
        point = self.savepoints.add()
        point.transaction_in = block
        try:
            yield from self.own(f"SAVEPOINT {point.name}")
        except CancelledError:
            # Nothing is to be undone, and a savepoint that stays in the server does no harm.
            self.savepoints.remove(point)
            self.failure = None
            raise
        return point

    def end(self, point: Point, *, keep: bool) -> Steps[None]:
        """Ends an inner transaction."""
        self.check_open()
        if not keep:
            if not point.is_open:
                self.refuse(OVERLAP)
            self.roll_back(point)
            yield from self.own(f"ROLLBACK TO SAVEPOINT {point.name}")
        self._undone = None
        if keep:
            yield from self.restore_settings(point)
        if statement := self.release(point):
            yield from self.own(statement)

    def release(self, point: Point) -> str | None:
        """The savepoint stays in the server if another task has a later one, which would be dropped with it."""
        if not point.is_open:
            return None
        later = self.savepoints.open[self.savepoints.open.index(point) + 1 :]
        self.savepoints.remove(point)
        return None if later else f"RELEASE SAVEPOINT {point.name}"

    def roll_back(self, point: Point | None) -> None:
        self._undone, self.failure = self.failure, None
        if not point:
            return
        self.savepoints.drop_after(point)
        point.former.clear()
        if point.mark:
            point.mark.roll_back()
        if point.is_shared or not point.covers_caller():
            self.note(OVERLAP, self._undone)
        if point in self._before_guard:
            self.is_guarded = False
