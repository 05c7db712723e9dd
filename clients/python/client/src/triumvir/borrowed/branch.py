"""The course of a block, which is the same for all drivers."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from types import TracebackType
from typing import TYPE_CHECKING, Any, NoReturn

from .. import sql
from ..causes import causes, is_lost_connection
from ..errors import NotPrepared
from ..sql import Sql, abandoned
from ..sql.drivers import first_value
from ..sql.identity import Ask, is_mariadb, verify
from ..sql.mistakes import mistake_behind
from ..steps import Steps, run
from ..transactions.context import inside
from ..transactions.terms import Terms

if TYPE_CHECKING:
    from .snapshot import Snapshot

SHARED = "another block uses the same connection. Give each thread, task and database its own"


# The connections that are in a block now, by their `id`.
owners: dict[int, Branch] = {}


class Branch:
    """The work of one block on one connection. A driver implements the methods that raise `NotImplementedError`."""

    def __init__(self, connection: Any, terms: Loan, kind: str | None) -> None:
        self.connection, self.terms, self.kind = connection, terms, kind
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
        terms.branch = self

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
        if not self.terms.known_kind:
            yield from verify_in_branch(self, self.connection, self.ask)
        if self.kind == "mariadb":
            self.number = yield from abandoned.admit(self.terms.participant, self.connection, self.ask)

    def hand_over(self) -> None:
        """The next statements are the application's."""
        if self.snapshot:
            self.snapshot.hand_over()

    def before_statement(self) -> None:
        """Refuses a statement of the application that could commit by itself."""

    def prepare(self) -> Steps[None]:
        """Sends the last statements. In a test, they leave the transaction open."""
        raise NotImplementedError

    def roll_back(self) -> Steps[None]:
        raise NotImplementedError

    def discard(self) -> Steps[None]:
        """Closes a connection that cannot be restored. The server then rolls back."""
        yield self.connection.close()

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

    def abandon(self) -> Steps[None]:
        """Rolls back, and never touches the connection again."""
        was_open, self.is_open = self.is_open, False
        self.changes.close()
        if not was_open or self.terms.is_adopted or self.terms.is_in_test:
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
        self.terms.is_prompt = True
        self.sql = (sql.postgres if self.kind == "postgres" else sql.mysql)(self.terms)

    def _end(self) -> Steps[None]:
        if self.terms.is_one_phase:
            return
        if not self.is_prepared:
            yield from self.end_work()
        self.terms.prepared()

    def check_work(self) -> Steps[None]:
        self.check()
        self.is_ending = True
        if self.snapshot:
            yield from self.snapshot.check()

    def end_work(self) -> Steps[None]:
        yield from self.check_work()
        self.terms.state.check_open()
        self.terms.preparing()
        yield from self.prepare()
        self.is_open, self.is_prepared = self.terms.is_in_test, True
        self.changes.close()

    def own_isolation(self) -> object:
        """The level that the application has chosen in its driver, if any."""
        level = getattr(self.connection, "isolation_level", None)
        return getattr(level, "name", level)

    def _fail(self, error: BaseException) -> Steps[None]:
        """Rolls back. Raises `NotPrepared` if `error` is the server's word for a mistake of the application."""
        is_unanswered = not isinstance(error, Exception) or any(map(is_lost_connection, causes(error)))
        if is_unanswered and (self.is_ending or self.terms.once):
            abandoned.add(self.terms.participant, self.number)
        yield from self.abandon()
        if isinstance(error, Exception) and not isinstance(error, NotPrepared):
            for cause in causes(error):
                if mistake := (yield from self.explain(cause)):
                    self.failed_by(mistake)
                    raise NotPrepared(f"{' or '.join(self.terms.all_open())}: {mistake}") from error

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
        raise NotPrepared(f"{self.terms.participant}: {self.mistake}")

    def expect(self, kind: str) -> None:
        """Refuses a driver for another server than the participant has."""
        if self.kind not in (None, kind):
            raise TypeError(f"{self.terms.participant} is of the kind {self.kind}, but the connection is for {kind}")

    def own(self) -> None:
        """Refuses a connection that is in another block."""
        if owners.setdefault(key := id(self.connection), self) is not self:
            self.refuse(SHARED)
        self.changes.callback(owners.pop, key)


def override(changes: ExitStack, target: Any, **methods: Callable[..., Any]) -> None:
    """Replaces methods of one object until `changes` is closed."""
    own = vars(target)
    before = {name: own[name] for name in methods if name in own}

    def undo() -> None:
        for name in methods:
            own.pop(name, None)
        own.update(before)

    changes.callback(undo)
    own.update(methods)


class Loan(Terms):
    """One block on a connection of Django. The transaction cannot commit unless it ends prepared."""

    is_adopted = False
    """Whether Django's block has begun earlier and may go on, so that only it may roll back."""
    known_kind: str | None = None
    """That of the database, if the branch begins without the cluster. Its identity is then checked later."""
    is_one_phase = False
    """Whether a one-phase commit ends the branch before the block ends."""
    branch: Branch | None = None

    def check_place(self) -> None:
        self.transaction._check_new(self.participant)
        self.state.databases.borrowed.add(self.participant)

    def find_kind(self) -> Steps[str]:
        if self.known_kind:
            return self.known_kind
        database = yield from self.state.cluster.check(self.participant)
        yield from self.state.check_clock()
        return database.kind

    def all_open(self) -> list[str]:
        """The participants whose blocks have not ended. An error that leaves this block can come from any of them."""
        return sorted(name for name in {*self.state.databases.borrowed} if self.state.is_open_at(name))

    def prepared(self) -> None:
        self.state.check_open()
        self.transaction.parts[self.participant] = self.part(self.branch.kind if self.branch else None)

    def __enter__(self) -> None:
        self._context = ExitStack()
        if self.state.is_foreign:
            # A service that has joined has no other block in which nested calls could find the transaction.
            self._context.enter_context(inside(self.transaction))

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._context.close()
        is_whole = error is None and (self.is_one_phase or self.participant in self.transaction.parts)
        self.fate.is_rolled_back |= not is_whole
        if error and not self.branch:
            # It comes from the attempt to get the connection.
            self.state.retry.database_errors.append(error)
        self.end(error, is_whole=is_whole)


def verify_in_branch(branch: Branch, connection: Any, ask: Ask) -> Steps[None]:
    """For a connection on which the branch has begun."""
    if branch.terms.is_in_test:
        return
    has_asked = yield from verify(branch.terms, connection, ask)
    if has_asked and branch.kind != "postgres" and not (yield from is_mariadb(connection, ask)):
        # In MySQL, the query has taken the snapshot.
        for statement in (*branch.sql.rollback[:2], *branch.sql.first[1:]):
            yield from ask(statement)
