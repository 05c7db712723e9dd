"""What all drivers have in common: the course of a block, and the names of the application's mistakes."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import ExitStack, asynccontextmanager, closing, contextmanager, suppress
from typing import TYPE_CHECKING, Any, NoReturn

from ..attempts import causes, is_lost_connection, is_read_only, mysql_number, sqlstate
from ..errors import NotPrepared
from ..steps import Steps, clean_up, run, run_async
from ..visit import Visit
from . import abandoned, identity, sql
from .sql import GUARD_TEXT, LATE_LOCK_TEXT, Sql

if TYPE_CHECKING:
    from .snapshot import Snapshot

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
SHARED = "another block uses the same connection. Give each thread, task and database its own"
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
UNGUARDED = "the package cannot guard the methods of a {}. Register the database, and pass no connection to `at`"

# The errors of MariaDB and MySQL that show these mistakes.
MYSQL_MISTAKES = {1399: NOT_IN_XA, 1400: ALREADY_OPEN, 1568: LATE_ISOLATION}
# Those of PostgreSQL when the guard is closed: it does not exist, or the transaction has failed.
POSTGRES_MISTAKES = {"34000": ROLLED_BACK, "25P02": FAILED}

# The connections that are in a block now, by their `id`.
owners: dict[int, Branch] = {}


class Branch:
    """The work of one block on one connection. A driver implements the methods that raise `NotImplementedError`."""

    def __init__(self, connection: Any, visit: Visit, kind: str | None) -> None:
        self.connection, self.visit, self.kind = connection, visit, kind
        self.mistake: str | None = None
        self.is_open = False
        """Whether the connection has something to roll back."""
        self.is_ending = self.is_prepared = False
        self.sql = Sql([], [], [])
        self.was_idle = False
        """Whether the connection came without a transaction, in PostgreSQL."""
        self.has_started = False
        """Whether the first statements have succeeded, so that the id in XA START is ours."""
        self.changes = ExitStack()
        """Undoes what was changed in the driver's objects."""
        self.snapshot: Snapshot | None = None
        self.number: int | None = None
        """That of its session in MariaDB or MySQL."""
        visit.branch = self

    def begin(self) -> Steps[None]:
        raise NotImplementedError

    def ask(self, statement: str) -> Steps[str | None]:
        """Runs a statement of the package in the block. Returns its first value, if it has a row."""
        with closing(self.connection.cursor()) as cursor:
            yield cursor.execute(statement)
            return first_value(cursor.fetchone() if cursor.description else None)

    def driver_connection(self) -> Any:
        return self.connection

    def has_row(self, statement: str) -> Steps[bool]:
        return (yield from self.ask(statement)) is not None

    def identify(self) -> Steps[None]:
        """Refuses a connection that leads to another database. The branch has begun, but has no work yet."""
        yield from identity.verify_in_branch(self, self.connection, self.ask)
        if self.kind == "mariadb":
            self.number = yield from abandoned.admit(self.visit.participant, self.connection, self.ask)

    def hand_over(self) -> None:
        """The next statements are the application's."""
        if self.snapshot:
            self.snapshot.hand_over()

    def before_statement(self) -> None:
        """Refuses a statement of the application that could commit by itself."""

    def flush(self) -> Steps[None]:
        yield from ()

    def prepare(self) -> Steps[None]:
        """Sends the last statements. With the fake, they leave the transaction open."""
        raise NotImplementedError

    def roll_back(self) -> Steps[None]:
        raise NotImplementedError

    def commit(self) -> Steps[None]:
        """Only the fake commits."""
        yield self.connection.commit()

    def discard(self) -> Steps[None]:
        """Closes a connection that cannot be restored. The server then rolls back."""
        # The `close` of a proxy from SQLAlchemy's pool would only give the connection back.
        yield getattr(self.connection, "invalidate", self.connection.close)()

    def leave_server(self) -> Steps[None]:
        """After the rollback, ends a session that may be with a former primary. Any pool would keep it."""
        yield from ()

    @contextmanager
    def block(self) -> Iterator[None]:
        try:
            run(self.begin())
            run(self.identify())
            yield
            run(self._end())
        except BaseException as error:
            run(self._fail(error))
            raise

    @asynccontextmanager
    async def async_block(self) -> AsyncIterator[None]:
        try:
            await run_async(self.begin())
            await run_async(self.identify())
            yield
            await run_async(self._end())
        except BaseException as error:
            await clean_up(run_async(self._fail(error)), error)
            raise

    def abandon(self) -> Steps[None]:
        """Rolls back, and never touches the connection again."""
        was_open, self.is_open = self.is_open, False
        self.changes.close()
        if not was_open or self.visit.is_adopted or (self.visit.is_fake and self.visit.is_managed):
            return
        try:
            yield from self.roll_back()
        except BaseException as error:
            with suppress(Exception):
                yield from self.discard()
            if not isinstance(error, Exception):
                raise

    def check_constraints(self) -> Steps[None]:
        """Does now what PostgreSQL would do in the PREPARE."""
        self.is_ending = True
        yield from self.ask("SET CONSTRAINTS ALL IMMEDIATE")

    def promise(self) -> None:
        """The commit request follows the PREPARE at once."""
        self.visit.is_prompt = True
        self.sql = (sql.postgres if self.kind == "postgres" else sql.mysql)(self.visit)

    def _end(self) -> Steps[None]:
        if not self.is_prepared:
            yield from self.end_work()
        self.visit.prepared()

    def end_work(self) -> Steps[None]:
        self.check()
        yield from self.flush()
        self.check()
        self.is_ending = True
        if self.snapshot:
            yield from self.snapshot.check()
        self.visit.preparing()
        yield from self.prepare()
        self.is_open, self.is_prepared = self.visit.is_fake, True
        self.changes.close()

    def own_isolation(self) -> object:
        """The level that the application has chosen in its driver, if any."""
        return level_of(self.connection)

    def _fail(self, error: BaseException) -> Steps[None]:
        """Rolls back. Raises `NotPrepared` if `error` is the server's word for a mistake of the application."""
        is_unanswered = not isinstance(error, Exception) or any(map(is_lost_connection, causes(error)))
        if is_unanswered and (self.is_ending or self.visit.once):
            abandoned.add(self.visit.participant, self.number)
        was_open = self.is_open
        if is_read_only(error) and not (self.visit.is_fake or self.visit.is_managed):
            self.visit.refusal = error
        yield from self.abandon()
        if isinstance(error, Exception) and not isinstance(error, NotPrepared):
            for cause in causes(error):
                if mistake := (yield from self.explain(cause)):
                    self.visit.refusal = None
                    self.failed_by(mistake)
                    raise NotPrepared(f"{' or '.join(self.visit.all_open())}: {mistake}") from error
        if was_open and self.visit.refusal:
            with suppress(Exception):
                yield from self.leave_server()

    def explain(self, error: BaseException) -> Steps[str | None]:
        yield from ()
        return mistake_behind(error, is_ending=self.is_ending)

    def failed_by(self, mistake: str) -> None:
        """The block fails because of this mistake."""

    def note(self, mistake: str) -> None:
        """From now on, the block cannot succeed."""
        self.mistake = self.mistake or mistake

    def check(self) -> None:
        if self.mistake:
            self.refuse(self.mistake)

    def refuse(self, mistake: str) -> NoReturn:
        self.note(mistake)
        self.failed_by(mistake)
        raise NotPrepared(f"{self.visit.participant}: {self.mistake}")

    def expect(self, kind: str) -> None:
        """Refuses a driver for another server than the participant has."""
        if self.kind not in (None, kind):
            raise TypeError(f"{self.visit.participant} is of the kind {self.kind}, but the connection is for {kind}")

    def own(self, connection: object) -> Callable[[], None]:
        """Refuses a connection that is in another block. Returns a function that ends the ownership early."""
        key = id(connection)
        if owners.setdefault(key, self) is not self:
            self.refuse(SHARED)

        def release() -> None:
            if owners.get(key) is self:
                del owners[key]

        self.changes.callback(release)
        return release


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


def level_of(connection: Any) -> object:
    level = getattr(connection, "isolation_level", None)
    return getattr(level, "name", level)


def first_value(row: Any) -> str | None:
    if row is None:
        return None
    value = next(iter(row.values() if isinstance(row, Mapping) else row))
    return None if value is None else value.decode() if isinstance(value, bytes) else str(value)


def override(changes: ExitStack, target: Any, **methods: Callable[..., Any]) -> None:
    """Replaces methods of one object until `changes` is closed."""
    if not isinstance(own := getattr(target, "__dict__", None), dict):
        raise TypeError(UNGUARDED.format(type(target).__name__))
    before = {name: own[name] for name in methods if name in own}

    def undo() -> None:
        for name in methods:
            own.pop(name, None)
        own.update(before)

    changes.callback(undo)
    own.update(methods)
