"""The branch at a registered database, from the first block until the end of the transaction."""

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from typing import TYPE_CHECKING, Any

from .. import sql
from ..causes import causes, is_read_only
from ..cluster.exchange import ABORT_PATIENCE
from ..errors import Error, NotPrepared
from ..sql import abandoned, identity, opening, xa
from ..sql.drivers import is_idle, session_of
from ..sql.inbox import take_message
from ..sql.mistakes import ALREADY_OPEN, mistake_behind
from ..steps import SHIELD_SECONDS, Pause, Steps, Together, result_of
from ..transactions.state import State
from ..transactions.terms import Terms
from .driver import Driver
from .waiting import MAY_WAIT, Waiting
from .watch import Watch

if TYPE_CHECKING:
    from .block import Block

POLL = 0.001
PIPELINE = "the connection is in a pipeline, where the answer to a COMMIT would come too late"


class Held:
    restart = "ROLLBACK AND CHAIN"
    """This statement drops all work in PostgreSQL, and leaves a transaction open."""
    has_savepoint = False
    """Whether the guard is a savepoint that has yet to be released. The server then refuses no commit."""

    def __init__(self, terms: Terms, source: Any, connect: Callable[[Held], Steps[Driver]]) -> None:
        self.terms, self.source, self.state, self.connect = terms, source, terms.state, connect
        self.is_async = False
        terms.is_prompt = self.state.commit.may_be_prompt
        if terms.is_prompt:
            # The cluster itself soon aborts what a dead consumer leaves.
            terms.inside_once = None
        self.driver: Driver | None = None
        self.kind: str | None = None
        self.number: int | None = None
        """That of its session in MariaDB or MySQL."""
        self.sql = sql.Sql([], [], [])
        self.watch, self.waiting = Watch(self), Waiting()
        self.blocks: list[Block] = []
        """Those that are open."""
        self.count = self.left = 0
        """How many blocks have entered it, and in a service that has joined, how many have left it."""
        self.mutex = threading.Lock()
        """Whoever has it may use the connection."""
        self.was_idle, self.has_started, self.has_ended = True, False, False
        self.needs_pooler = False
        """Whether a pooler has yet to give it a connection. psycopg begins only with the first statement."""
        self.must_close = False
        """Whether the session must end after the PREPARE."""
        self.is_reset = self.is_spent = False
        """Whether the library's transaction has ended, and whether the connection may not be used again."""
        self.sender: int | None = None
        """The thread that has the mutex for a statement."""
        self.is_abandoned = self.is_forsaken = False
        """Whether the transaction has failed, and whether it has then stopped waiting for the connection."""

    def take_mutex(self, seconds: float = float("inf")) -> Steps[bool]:
        until = time.monotonic() + seconds
        while not self.mutex.acquire(blocking=False):
            if time.monotonic() > until:
                return False
            yield Pause(POLL)
        return True

    def open(self) -> Steps[Driver]:
        """Takes the connection and begins the branch, unless another block has done that."""
        yield from self.take_mutex()
        try:
            self.watch.check()
            if not self.driver:
                try:
                    with self.own_errors():
                        yield from self.start()
                except BaseException as error:
                    self.watch.note(f"the transaction could not begin there: {error!r}", error)
                    raise
            self.watch.check()
            assert self.driver
            return self.driver
        except Exception:
            if self.has_ended:
                # The transaction has not waited for this connection.
                yield from self.let_go()
            raise
        finally:
            self.mutex.release()

    def find_kind(self) -> Steps[str]:
        return (yield from self.state.cluster.check(self.terms.participant)).kind

    def verify(self) -> Steps[bool]:
        """Refuses a connection to another database. Returns whether it has sent a query."""
        return identity.verify(self.terms, self.driver_connection(), self.ask)

    def start(self) -> Steps[None]:
        terms = self.terms
        self.kind = yield from self.find_kind()
        statements = (sql.postgres if self.kind == "postgres" else sql.mysql)(terms)
        self.driver = driver = yield from self.connect(self)
        if self.kind == "postgres":
            self.sql = statements
            with opening.bounded(terms, driver.connection):
                yield from self.begin_in_postgres(driver)
            is_eager = bool(terms.lock or terms.once or terms.inside_once or not driver.shows_statements)
            if first := self.sql.first if is_eager else sql.isolation(terms):
                with self.bounding_first():
                    yield from self.send(first)
            self.watch.is_guarded = self.watch.has_snapshot = is_eager
        else:
            if (yield from self.verify()):
                # The server's `completion_type` could make a plain ROLLBACK begin another transaction.
                yield from self.ask("ROLLBACK AND NO CHAIN")
            self.number = yield from abandoned.admit(terms.participant, driver.connection, self.ask)
            self.sql = statements
            self.must_close = yield from identity.is_mariadb(driver.connection, self.ask)
            yield from xa.start(self.sql, self.ask, bool(self.state.one_phase))
        self.has_started = True
        yield from take_message(self)

    def begin_in_postgres(self, driver: Driver) -> Steps[None]:
        has_pooler, name = self.state.cluster.has_pooler, self.terms.participant
        if is_idle(driver.connection) is False:
            self.watch.refuse(ALREADY_OPEN)
        has_asked = yield from self.verify()
        if name not in has_pooler and (session := session_of(driver.connection)):
            # Behind a pooler, the driver knows another number.
            has_pooler[name], has_asked = (yield from self.ask("SELECT pg_backend_pid()")) != str(session[1]), True
        if has_asked:
            yield from result_of(driver.rollback())
        yield from result_of(driver.begin())
        self.needs_pooler = bool(has_pooler.get(name) and is_idle(driver.connection))

    def bounding_first(self) -> AbstractContextManager[None]:
        """Goes around statements of the package that may be the first to reach a pooler."""
        is_first, self.needs_pooler = self.needs_pooler, False
        return opening.bounded(self.terms, self.driver_connection()) if is_first else nullcontext()

    def ask(self, statement: str) -> Steps[str | None]:
        assert self.driver
        may_wait = self.kind == "mariadb" and MAY_WAIT.search(statement)
        try:
            returned = self.driver.execute(statement)
            found = yield from result_of(self.waiting.shielded(returned) if may_wait else returned)
        except BaseException:
            if may_wait:
                abandoned.add(self.terms.participant, self.number)
            raise
        return None if found is None else found.decode() if isinstance(found, bytes) else str(found)

    def driver_connection(self) -> Any:
        return self.driver and self.driver.connection

    def has_row(self, statement: str) -> Steps[bool]:
        return (yield from self.ask(statement)) is not None

    def send(self, statements: Sequence[str]) -> Steps[None]:
        assert self.driver
        if self.kind != "postgres":
            for statement in statements:
                yield from self.ask(statement)
        elif statements:
            yield from result_of(self.driver.execute_all(statements))

    @contextmanager
    def own_errors(self, *, is_ending: bool = False) -> Iterator[None]:
        """Around the package's own use of the connection."""
        try:
            yield
        except Exception as error:
            self.state.retry.database_errors.append(error)
            self.state.retry.note_error(self.terms.participant, error)
            for mistake in filter(None, (mistake_behind(cause, is_ending=is_ending) for cause in causes(error))):
                raise NotPrepared(f"{self.terms.participant}: {mistake}") from error
            raise

    def prepare(self) -> Steps[None]:
        """It may run in another thread or task. Afterwards, the caller gives the connection back."""
        return self.prepare_by(lambda: self.send(self.last()))

    def prepare_by(self, send: Callable[[], Steps[None]]) -> Steps[None]:
        yield from self.take_mutex()
        is_prepared = False
        try:
            if self.is_abandoned:
                raise NotPrepared(f"{self.terms.participant}: the transaction has failed before its PREPARE")
            self.watch.check_whole()
            yield from self.watch.reach_pooler()
            self.has_ended = True
            self.terms.preparing()
            with self.own_errors(is_ending=True):
                yield from send()
            is_prepared = True
        finally:
            try:
                yield from self.reset(is_prepared=is_prepared)
                if self.is_abandoned:
                    yield from self.give_back()
            finally:
                self.mutex.release()
        if self.is_forsaken and not self.state.is_foreign:
            # The abort has overtaken this PREPARE, or was never sent.
            with suppress(Error):
                yield from self.state.cluster.abort(self.terms.txn, self.state.databases.prepared, ABORT_PATIENCE)

    def last(self) -> list[str]:
        assert self.driver
        if self.kind != "postgres":
            return sql.last_in_mariadb(self.sql) if self.must_close else self.sql.last
        return [*self.closing(), self.sql.last[-1], *["BEGIN"] * (not self.driver.follows_server)]

    def closing(self) -> list[str]:
        """Ends the guard in PostgreSQL. After a stray ROLLBACK, that fails before anything could commit by itself."""
        assert self.driver
        checks = [sql.CHECK_LOCKS] * (self.watch.has_late_lock or not self.driver.shows_statements)
        return [*self.watch.guard(), f"CLOSE {sql.guard_name(self.terms)}", *checks]

    def postgres_commit(self) -> list[str]:
        assert self.driver
        if getattr(getattr(self.driver.connection, "pgconn", None), "pipeline_status", 0):
            self.watch.refuse(PIPELINE)
        return ["COMMIT", *["BEGIN"] * (not self.driver.follows_server)]

    def abandon(self) -> Steps[None]:
        """Rolls back. If a statement of a task that was left behind does not end, it closes the connection."""
        self.has_ended = self.is_abandoned = True
        has_mutex = False
        try:
            has_mutex = yield from self.take_mutex(SHIELD_SECONDS / 2)
        finally:
            self.is_forsaken = not has_mutex
            try:
                if has_mutex:
                    yield from self.let_go()
                # A PREPARE that is still running gives its connection back itself.
                elif self.terms.participant not in self.state.databases.prepared:
                    self.is_spent = True
                    yield from self.give_back()
                else:
                    abandoned.add(self.terms.participant, self.number)
            finally:
                if has_mutex:
                    self.mutex.release()

    def let_go(self) -> Steps[None]:
        try:
            yield from self.reset(is_prepared=False)
        finally:
            yield from self.give_back()

    def let_go_committed(self) -> Steps[None]:
        try:
            yield from self.reset_committed()
        finally:
            yield from self.give_back()

    def reset_committed(self) -> Steps[None]:
        # The libraries for MariaDB and MySQL have no transaction of their own to end.
        self.is_reset = not (getattr(self.driver, "keeps_transaction", True) or self.watch.has_changed_session)
        yield from self.reset(is_prepared=True)

    def reset(self, *, is_prepared: bool) -> Steps[None]:
        """Ends the branch on the connection."""
        if not (driver := self.driver) or self.is_reset:
            return
        # MariaDB lets others commit the branch only after its session has ended. A SET would outlast the branch.
        close = (self.must_close and is_prepared) or self.watch.has_changed_session
        self.is_reset = self.is_spent = True
        if self.waiting.left:
            return
        with suppress(Exception):
            if self.kind == "mariadb" and self.sql.rollback and not is_prepared:
                yield from xa.roll_back(self.sql, self.ask, self.has_started)
            if not (close and is_prepared):
                yield from result_of(driver.rollback())
            self.is_spent = close or (not is_prepared and any(map(is_read_only, [*self.state.retry.database_errors])))

    def give_back(self) -> Steps[None]:
        def release(driver: Driver) -> Steps[None]:
            with suppress(Exception):
                yield from result_of(driver.release(self.is_spent))

        driver, self.driver = self.driver, None
        if driver:
            yield from self.waiting.then(release(driver))


def flush_all(state: State) -> Steps[None]:
    """An object may have been changed after its block."""
    for held in list(state.databases.held.values()):
        if held.driver:
            yield from result_of(held.driver.flush())


def prepare_all(state: State) -> Steps[None]:
    yield from state.databases.reserve.give_back()
    branches = [
        held for held in state.databases.held.values() if held.terms.participant not in held.terms.transaction.parts
    ]
    for held in branches:
        held.watch.check_whole()
    if len(branches) > 1 and not branches[0].terms.is_in_test:
        yield Together([held.prepare() for held in branches])
    else:
        for held in branches:
            yield from held.prepare()
    for held in branches:
        # Here, because what has lent the connection may be bound to this thread or task.
        if not held.terms.is_in_test:
            yield from held.give_back()
        held.terms.transaction.parts[held.terms.participant] = held.terms.part(held.kind)


def abandon_all(state: State) -> Steps[None]:
    branches = list(state.databases.held.values())
    # From now on, each refuses statements. An interruption must not leave the others with their connections.
    interruption = None
    for held in branches:
        held.has_ended = held.is_abandoned = True
    for steps in (*(held.abandon() for held in branches), state.databases.reserve.give_back()):
        try:
            yield from steps
        except BaseException as error:
            interruption = interruption or error
    if interruption:
        raise interruption
