"""The driver for engines and sessionmakers of SQLAlchemy.

The handle is a subclass of the library's connection or session, and its events show the statements. The classes for
asyncio run the same code, through `run_sync`.
"""

import asyncio
import contextvars
import functools
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from sqlalchemy import Connection, Engine, QueuePool, event, exc
from sqlalchemy.orm import Session, sessionmaker

from .. import background
from ..sql.drivers import KINDS, first_value
from ..sql.events import hold_back
from ..sql.mistakes import CLOSED, COMMITTED, FAILED, SESSION_ROLLED_BACK
from ..sql.scanner import may_write
from ..sql.sessions import SessionMark, mark
from ..steps import Steps, Wait, run
from ..transactions import marks, objects
from ..transactions.context import Runner, check_stray, runner
from .block import BUSY, Block
from .driver import UNKNOWN_LIBRARY, Carrier, Driver, needs_begin

if TYPE_CHECKING:
    from .held import Held

OWN = {"triumvir": True, "no_parameters": True}
INTERRUPTED = "a statement was interrupted, for example by a timeout, and SQLAlchemy then closes its connection"
READING = ("SELECT", "SAVEPOINT", "RELEASE", "ROLLBACK")
ELSEWHERE = (
    "the session has chosen another connection than that of its block, so this write would not be part of the "
    "transaction. Let its `get_bind` return `self.bind`, and give each database its own block"
)

# The participants under which each engine is registered.
names: WeakKeyDictionary[Engine, set[str]] = WeakKeyDictionary()


class LendingMaker(sessionmaker[Session]):
    """Stands for a framework's global session, whose engine is known only while the application runs."""

    def watch(self, participant: str) -> None:
        """Calls `watched_engine` before the global session sends a statement."""
        raise NotImplementedError

    def lending(self, session: Session, note: Callable[[str], None]) -> AbstractContextManager[None]:
        """Makes the session of a block the global one. `note` takes a mistake that fails the transaction."""
        raise NotImplementedError


def register(participant: str, source: Any) -> Any:
    if isinstance(source, LendingMaker):
        source.watch(participant)
        return source
    source = getattr(source, "session_factory", source)
    options = getattr(source, "kw", None)
    if not (hasattr(source, "dialect") and hasattr(source, "dispose")) and (options is None or options.get("binds")):
        raise TypeError(f"{participant}: register an engine, or a sessionmaker that is bound to one engine")
    # A sessionmaker can be configured later, and a test can bind it to a connection.
    if options is None or hasattr(options.get("bind"), "dispose"):
        watched_engine(participant, source)
    return source


def watched_engine(participant: str, source: Any, given: Any = None) -> tuple[Any, Engine]:
    """The engine as the application has it, and the one for threads below that."""
    given = given or (source.kw.get("bind") if hasattr(source, "kw") else source)
    engine = getattr(given, "sync_engine", given)
    if not isinstance(engine, Engine):
        raise TypeError(f"{participant}: the sessionmaker is not bound to an engine. In a test, see `use_transaction`")
    participants: set[str] = set()
    if names.setdefault(engine, participants) is participants:
        event.listen(engine, "before_cursor_execute", functools.partial(before, participants), retval=True)
        event.listen(engine, "after_cursor_execute", after)
        event.listen(engine, "handle_error", failed)
        event.listen(engine, "commit", lambda connection: ending(connection, COMMITTED))
        event.listen(engine, "rollback", lambda connection: ending(connection, SESSION_ROLLED_BACK))
    names[engine].add(participant)
    return given, engine


def driver_of(connection: Any) -> Alchemy | None:
    return connection.driver if isinstance(connection, HeldConnection) else None


def before(participants: set[str], connection: Any, _: Any, text: str, parameters: Any, context: Any, __: bool) -> Any:
    if not (driver := driver_of(connection)):
        check_stray(f"the engine of {', '.join(sorted(participants))}")
    elif not (context and context.execution_options.get("triumvir")):
        text = driver.before_statement(text, parameters)
    return text, parameters


def after(connection: Any, *_: Any) -> None:
    if driver := driver_of(connection):
        driver.after_statement()


def failed(context: Any) -> None:
    if driver := driver_of(context.connection):
        if not isinstance(context.original_exception, Exception):
            driver.watch.note(INTERRUPTED, context.original_exception)
        # An error can also come while the rows are read.
        if driver.sender == runner() or isinstance(context.sqlalchemy_exception, exc.DBAPIError):
            is_own = context.execution_context and context.execution_context.execution_options.get("triumvir")
            if not is_own:
                driver.watch.failed(context.original_exception)
        driver.after_statement()


def ending(connection: Any, mistake: str) -> None:
    """The library is about to end the outermost transaction."""
    if (driver := driver_of(connection)) and not driver.is_ending:
        driver.watch.note(mistake)
        if mistake == COMMITTED:
            driver.watch.refuse(mistake)


@dataclass
class Level:
    """The transactions of the library in one block."""

    own: Any = None
    """The savepoint that a session's `commit` and `rollback` end."""
    begun: list[Any] = field(default_factory=list)
    """The savepoints from `begin()`."""
    has_written: bool = False
    mark: SessionMark | None = None
    lent: ExitStack = field(default_factory=ExitStack)
    """Ends the time in which the session is a framework's global one."""

    def begin(self, session: HeldSession) -> None:
        self.own, self.has_written = session.begin_nested(), False
        self.own.triumvir_mark, self.mark = None, SessionMark(session, session.driver.held.terms)

    def commit(self) -> None:
        self.own.commit()

    def rollback(self) -> None:
        # The library would end the application's open savepoints without an event.
        while (inner := self.own.session.get_nested_transaction()) and getattr(inner, "triumvir_mark", None):
            inner.rollback()
        self.own.rollback()
        if self.mark:
            self.mark.roll_back()


class HeldConnection(Connection):
    """`begin()` makes a savepoint, and `commit()` and `rollback()` end that."""

    driver: Alchemy

    def begin(self) -> Any:
        return self.driver.note_begun(self.begin_nested()) if self.in_transaction() else super().begin()

    def commit(self) -> None:
        (self.driver.innermost() or self.driver.watch.refuse(COMMITTED)).commit()

    def rollback(self) -> None:
        if begun := self.driver.innermost():
            begun.rollback()
        else:
            self.driver.watch.note(SESSION_ROLLED_BACK)

    def close(self) -> None:
        self.driver.watch.note(CLOSED)


class HeldSession(Session):
    """To each block, it looks like a session of its own in the mode `create_savepoint`."""

    driver: Alchemy

    def begin(self, nested: bool = False) -> Any:
        savepoint = super().begin(nested=True)
        return savepoint if nested else self.driver.note_begun(savepoint)

    def commit(self) -> None:
        self._finish("commit")
        if self.expire_on_commit:
            self.expire_all()

    def rollback(self) -> None:
        self._finish("rollback")

    def close(self) -> None:
        """It would silently roll back what the block has done since its last commit."""
        levels = self.driver.levels
        if levels and (levels[-1].has_written or self.new or self.dirty or self.deleted):
            self.driver.watch.refuse(CLOSED)

    def _finish(self, how: str) -> None:
        driver = self.driver
        driver.watch.check_open()
        if begun := driver.innermost():
            getattr(begun, how)()
        elif driver.levels:
            level = driver.levels[-1]
            driver.watch.is_committing = how == "commit"
            try:
                getattr(level, how)()
            finally:
                driver.watch.is_committing = False
            level.begin(self)
        elif how == "commit":
            self.flush()
        else:
            driver.watch.note(SESSION_ROLLED_BACK)


@functools.cache
def held_session(usual: type[Session]) -> type[HeldSession]:
    """Keeps the methods and the events of the application's class."""
    made: type[HeldSession] = type(usual.__name__, (usual, HeldSession) if usual is not Session else (HeldSession,), {})
    event.listen(made, "after_flush", lambda session, _: objects.note_flush(session, session.driver.held.terms.fate))
    event.listen(made, "before_attach", refuse_stale)
    event.listen(made, "after_begin", watch_other)
    return made


@event.listens_for(Session, "after_begin")
def hold_events(session: Session, _: object, connection: Connection) -> None:
    """For the session of a block, and for one that the application has bound to the connection of a block."""
    if driver := driver_of(connection):
        hold_back(session, driver.held.state, driver.call)


@event.listens_for(Session, "after_transaction_create")
def mark_transaction(session: Session, transaction: Any) -> None:
    if driver := driver_of(getattr(session, "bind", None)):
        mark(transaction, driver.held.terms)
        if not transaction.parent and session is not driver.session:
            transaction.triumvir_mark = SessionMark(session, driver.held.terms)


@event.listens_for(Session, "after_begin")
def mark_statement(session: Session, transaction: Any, connection: Connection) -> None:
    """A savepoint that a session makes for its own `commit` and `rollback` must take nothing back."""
    if (driver := driver_of(connection)) and connection.in_nested_transaction():
        points, own = driver.watch.savepoints.open, getattr(transaction, "triumvir_mark", None)
        if points and transaction.nested and session is driver.session:
            points[-1].mark = None
        elif points and not transaction.nested and "savepoint" in session.join_transaction_mode:
            points[-1].mark = own or SessionMark(session, driver.held.terms)


def watch_other(session: HeldSession, transaction: Any, connection: Connection) -> None:
    """A session with its own `get_bind` may read elsewhere, for example from a standby server."""
    is_mysql = KINDS.get(connection.dialect.name) == "mariadb"

    def check(_: object, __: object, text: str, *___: object) -> None:
        if session.get_transaction() is transaction and may_write(text, is_mysql):
            session.driver.watch.refuse(ELSEWHERE)

    if not (transaction.parent or driver_of(connection)):
        event.listen(connection, "before_cursor_execute", check)


def refuse_stale(session: HeldSession, instance: Any) -> None:
    if objects.is_stale(instance):
        session.driver.watch.refuse(objects.STALE)


def connect(participant: str, source: Any, timeout: float | None) -> Steps[Driver]:
    """Without `timeout`, that of the pool applies."""
    driver = Alchemy(participant, source)
    pool: Any = driver.engine.pool
    if timeout and driver.bridge:
        yield asyncio.wait_for(driver.call(driver.connect), timeout)
    # A listener of the application may depend on the thread.
    elif timeout and not pool.dispatch.checkout and isinstance(pool, QueuePool):
        driver.connect((yield from checked_out(driver.engine, timeout)))
    else:
        yield driver.call(driver.connect)
    return driver


def is_ready(participant: str, source: Any, may_have_pooler: bool) -> bool:
    """Whether the pool has a connection that needs no wait. If another thread is faster, the pool's timeout applies."""
    pool: Any = watched_engine(participant, source)[1].pool
    try:
        if not may_have_pooler:
            return bool(pool.checkedin())
        # A pooler would hold back the ping, and the statements that set up a new connection.
        idle = [] if pool._pre_ping or pool._recycle >= 0 else [*pool._pool.queue]
        return bool(idle) and not any(one._is_hard_or_soft_invalidated() for one in idle)
    except AttributeError:
        return False


def checked_out(engine: Engine, timeout: float) -> Steps[Any]:
    """The pool takes no timeout for one call, so another thread waits."""
    taking = background.submit(functools.partial(contextvars.copy_context().run, engine.raw_connection))
    try:
        yield Wait([taking], timeout)
        if not taking.done():
            raise exc.TimeoutError(f"no connection after {timeout} seconds")
    except BaseException:
        taking.add_done_callback(lambda _: None if taking.exception() else taking.result().close())
        raise
    if isinstance(taking.exception(), exc.TimeoutError):
        # The pool has a shorter timeout.
        taking.result()
    # The second try raises the error in the library's classes.
    return None if taking.exception() else taking.result()


class Alchemy(Carrier):
    shows_statements = True
    is_concurrent = False

    def __init__(self, participant: str, source: Any, engine: Any = None) -> None:
        """A test gives the `engine`, because it may have bound the sessionmaker to its connection."""
        self.source = source
        self.given, self.engine = watched_engine(participant, source, engine)
        self.kind = KINDS.get(self.engine.dialect.name, self.engine.dialect.name)
        self.follows_server = self.engine.dialect.driver == "psycopg"
        self.bridge: Any = None
        if self.given is not self.engine:
            from sqlalchemy.ext.asyncio import AsyncSession

            self.bridge = AsyncSession()
        self.session: HeldSession | None = None
        self.handed: Any = None
        self.levels: list[Level] = []
        self.sender: Runner | None = None
        """Whose statement is running."""
        self.is_in_event = self.is_ending = self.has_begun = False

    def call(self, function: Callable[[], Any]) -> Any:
        return self.bridge.run_sync(lambda _: function()) if self.bridge and not self.is_in_event else function()

    def serve(self, held: Held) -> None:
        self.held, self.watch = held, held.watch

    def connect(self, pooled: Any = None) -> None:
        self.own = HeldConnection(self.engine, pooled)
        self.own.driver, self.connection = self, self.own.connection.driver_connection

    def begin(self) -> Any:
        def begin() -> None:
            self.has_begun = needs_begin(self.own.connection.dbapi_connection)
            self.follows_server &= not self.has_begun
            if self.has_begun:
                self.send("BEGIN")
            else:
                self.own.begin()

        return self.call(begin)

    def send(self, statement: str) -> str | None:
        result = self.own.exec_driver_sql(statement, execution_options=OWN)
        return first_value(result.first() if result.returns_rows else None)

    def execute(self, statement: str) -> Any:
        return self.call(lambda: self.send(statement))

    def execute_all(self, statements: Sequence[str]) -> Any:
        # Prepared statements hold one command each.
        if self.engine.dialect.driver.startswith("psycopg") and getattr(self.connection, "prepare_threshold", 1) != 0:
            statements = ["; ".join(statements)]
        return super().execute_all(statements)

    def obstacle(self) -> str:
        is_known = self.engine.dialect.driver in ("pymysql", "mysqldb", "aiomysql", "asyncmy")
        return "" if is_known else UNKNOWN_LIBRARY

    def before_statement(self, text: str, values: Any) -> str:
        held = self.held
        # This caller still has the mutex if a listener of the application has stopped its last statement.
        if self.sender != runner() and not held.mutex.acquire(blocking=False):
            self.watch.check_open()
            self.watch.refuse(BUSY)
        self.sender, self.is_in_event = None, True
        try:
            text = run(self.watch.before(text, held.blocks[-1] if held.blocks else self, values))
        except BaseException:
            held.mutex.release()
            raise
        finally:
            self.is_in_event = False
        self.sender = runner()
        if self.levels and not text.lstrip().upper().startswith(READING):
            self.levels[-1].has_written = True
            for one in marks.of_sessions(held.state):
                if one.participant == held.terms.participant and not one.has_changes:
                    one.has_changes = may_write(text, self.kind == "mariadb")
        return text

    def after_statement(self) -> None:
        if self.sender == runner():
            self.sender = None
            self.held.mutex.release()

    def handle(self, block: Block) -> Any:
        def enter() -> Any:
            self.hand_out()
            level = Level()
            if self.session:
                level.begin(self.session)
                if isinstance(self.source, LendingMaker):
                    level.lent.enter_context(self.source.lending(self.session, self.watch.note))
            self.levels.append(level)
            return self.handed

        return self.call(enter)

    def hand_out(self) -> None:
        if self.handed is not None:
            return
        self.handed = self.own
        if self.bridge:
            from sqlalchemy.ext.asyncio import AsyncConnection

            self.handed = AsyncConnection(self.given, self.own)
        if hasattr(self.source, "kw"):
            kind = self.source.class_
            options = {**self.source.kw, "bind": self.handed, "join_transaction_mode": "rollback_only"}
            if options.get("twophase"):
                raise TypeError("leave out `twophase=True`: such a session commits each database by itself")
            if self.bridge:
                usual = options.get("sync_session_class") or kind.sync_session_class
                self.handed = kind(**{**options, "sync_session_class": held_session(getattr(usual, "class_", usual))})
            else:
                self.handed = held_session(kind)(**options)
            self.session = session = getattr(self.handed, "sync_session", self.handed)
            session.driver = self

    def note_begun(self, savepoint: Any) -> Any:
        if self.levels:
            self.levels[-1].begun.append(savepoint)
            if self.session:
                # It would send SAVEPOINT only with the first statement.
                self.session.connection({"bind": self.own})
            self.watch.savepoints.open[-1].transaction_in = self.levels[-1]
        return savepoint

    def innermost(self) -> Any:
        """The savepoint from the last `begin()` in this block that has not ended."""
        begun = self.levels[-1].begun if self.levels else []
        current = (self.session or self.own).get_nested_transaction()
        for savepoint in reversed(begun):
            if savepoint.is_active or savepoint is current:
                return savepoint
        return None

    def savepoint(self) -> Any:
        def begin() -> Savepoint:
            self.hand_out()
            return Savepoint(self, (self.session or self.own).begin_nested())

        return self.call(begin)

    def flush(self) -> Any:
        session = self.session
        return self.call(session.flush) if session and (session.new or session.dirty or session.deleted) else None

    def leave(self, is_failed: bool) -> Any:
        def leave() -> None:
            level, how = self.levels[-1], "rollback" if is_failed else "commit"
            try:
                while not self.session and (begun := self.innermost()):
                    getattr(begun, how)()
                if self.session:
                    if not (is_failed or level.own.is_active):
                        self.watch.refuse(FAILED)
                    getattr(level.own, how)()
            except BaseException:
                if is_failed:
                    self.levels.pop()
                raise
            finally:
                level.lent.close()
            self.levels.pop()
            if self.levels:
                self.levels[-1].has_written = True

        return self.call(leave)

    def rollback(self) -> Any:
        return self.call(lambda: self.end("ROLLBACK", Connection.rollback))

    def commit(self) -> Any:
        return self.call(lambda: self.end("COMMIT", Connection.commit))

    def end(self, statement: str, method: Callable[[Connection], None]) -> None:
        self.is_ending = True
        try:
            if self.has_begun:
                self.send(statement)
            method(self.own)
        finally:
            self.is_ending = False

    def release(self, close: bool) -> Any:
        def release() -> None:
            self.is_ending = True
            for level in reversed(self.levels):
                level.lent.close()
            try:
                if close:
                    self.own.invalidate()
            finally:
                Connection.close(self.own)
                if self.session:
                    Session.close(self.session)

        return self.call(release)


@dataclass
class Savepoint:
    driver: Alchemy
    savepoint: Any

    def commit(self) -> Any:
        return self.driver.call(self.savepoint.commit)

    def rollback(self) -> Any:
        return self.driver.call(self.savepoint.rollback)
