"""The branch at a registered database, from the first block until the end of the transaction."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any

from ..attempts import causes, mysql_number
from ..drivers import identity, sql
from ..drivers.branch import ALREADY_OPEN, mistake_behind
from ..drivers.inbox import claim
from ..drivers.mysql import NOTHING_LEFT
from ..drivers.postgres import is_idle
from ..errors import NotPrepared
from ..steps import SHIELD_SECONDS, Pause, Steps, Together, result_of
from ..transaction import State
from ..visit import Terms
from .driver import Driver
from .watch import Watch

if TYPE_CHECKING:
    from .block import Block

POLL = 0.001


class Held:
    def __init__(self, visit: Terms, source: Any, connect: Callable[[Held], Steps[Driver]]) -> None:
        self.visit, self.source, self.state, self.connect = visit, source, visit.state, connect
        self.is_async = False
        visit.is_prompt = self.state.may_be_prompt
        if visit.is_prompt:
            # The cluster itself soon aborts what a dead consumer leaves.
            visit.inside_once = None
        self.driver: Driver | None = None
        self.kind: str | None = None
        self.sql = sql.Sql([], [], [])
        self.watch = Watch(self)
        self.blocks: list[Block] = []
        """Those that are open."""
        self.count = self.left = 0
        """How many blocks have entered it, and in a service that has joined, how many have left it."""
        self.turn = threading.Lock()
        """Whoever has it may use the connection."""
        self.was_idle, self.has_started, self.has_ended = True, False, False
        self.must_close = False

    def take_turn(self, seconds: float = float("inf")) -> Steps[bool]:
        until = time.monotonic() + seconds
        while not self.turn.acquire(blocking=False):
            if time.monotonic() > until:
                return False
            yield Pause(POLL)
        return True

    def open(self) -> Steps[Driver]:
        """Takes the connection and begins the branch, unless another block has done that."""
        yield from self.take_turn()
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
                yield from self.let_go(is_prepared=False)
            raise
        finally:
            self.turn.release()

    def start(self) -> Steps[None]:
        visit, cluster = self.visit, self.state.cluster
        self.kind = (yield from cluster.check(visit.participant)).kind
        statements = (sql.postgres if self.kind == "postgres" else sql.mysql)(visit)
        self.driver = driver = yield from self.connect(self)
        if self.kind == "postgres" and is_idle(driver.connection) is False:
            self.watch.refuse(ALREADY_OPEN)
        if (yield from identity.verify(visit, driver.connection, self.ask)):
            yield from result_of(driver.rollback())
        self.sql = statements
        if self.kind == "postgres":
            yield from result_of(driver.begin())
            is_eager = bool(visit.lock or visit.once or visit.inside_once or not driver.shows_statements)
            yield from self.send(self.sql.first if is_eager else sql.isolation(visit))
            self.watch.is_guarded = self.watch.has_snapshot = is_eager
        else:
            self.must_close = yield from identity.is_mariadb(driver.connection, self.ask)
            yield from self.send(self.sql.first)
        self.has_started = True
        yield from claim(self, cluster)

    def ask(self, statement: str) -> Steps[str | None]:
        assert self.driver
        found = yield from result_of(self.driver.execute(statement))
        return None if found is None else found.decode() if isinstance(found, bytes) else str(found)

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
            self.state.database_errors.append(error)
            for mistake in filter(None, (mistake_behind(cause, is_ending=is_ending) for cause in causes(error))):
                raise NotPrepared(f"{self.visit.participant}: {mistake}") from error
            raise

    def prepare(self) -> Steps[None]:
        yield from self.take_turn()
        is_prepared = False
        try:
            self.watch.check_whole()
            self.has_ended = True
            self.visit.preparing()
            with self.own_errors(is_ending=True):
                yield from self.send(self.last())
            is_prepared = True
        finally:
            try:
                yield from self.let_go(is_prepared=is_prepared)
            finally:
                self.turn.release()

    def last(self) -> list[str]:
        assert self.driver
        if self.kind != "postgres":
            return self.sql.last
        may_be_late = self.watch.has_late_lock or not self.driver.shows_statements
        last = [one for one in self.sql.last if may_be_late or one != sql.CHECK_LOCKS]
        return [*self.watch.guard(), *last, *["BEGIN"] * (not self.driver.follows_server)]

    def abandon(self) -> Steps[None]:
        """Rolls back. If a statement of a task that was left behind does not end, it closes the connection."""
        self.has_ended = True
        has_turn = False
        try:
            has_turn = yield from self.take_turn(SHIELD_SECONDS / 2)
        finally:
            try:
                yield from self.let_go(is_prepared=False, is_busy=not has_turn)
            finally:
                if has_turn:
                    self.turn.release()

    def let_go(self, *, is_prepared: bool, is_busy: bool = False) -> Steps[None]:
        """Ends the branch on the connection, and gives that back."""
        if not (driver := self.driver) or (is_busy and self.visit.participant in self.state.prepared):
            return
        # MariaDB lets others commit the branch only after its session has ended. A SET would outlast the branch.
        close = is_busy or (self.must_close and is_prepared) or self.watch.has_changed_session
        try:
            if self.kind == "mariadb" and not (is_prepared or is_busy):
                yield from self.roll_back_xa()
            if not (is_busy or (close and is_prepared)):
                yield from result_of(driver.rollback())
        except BaseException as error:
            close = True
            if not isinstance(error, Exception):
                raise
        finally:
            self.driver = None
            with suppress(Exception):
                yield from result_of(driver.release(close))

    def roll_back_xa(self) -> Steps[None]:
        if not self.sql.rollback:
            return
        end, rollback, restore = self.sql.rollback
        # Otherwise the id may be in use: a request that was sent twice must not roll back the work of the first one.
        if self.has_started:
            with suppress(Exception):
                yield from self.ask(end)
            try:
                yield from self.ask(rollback)
            except Exception as error:
                if not any(mysql_number(cause) in NOTHING_LEFT for cause in causes(error)):
                    raise
        yield from self.ask(restore)


def flush_all(state: State) -> Steps[None]:
    """An object may have been changed after its block."""
    for held in list(state.held.values()):
        if held.driver:
            yield from result_of(held.driver.flush())


def prepare_all(state: State) -> Steps[None]:
    branches = [held for held in state.held.values() if held.visit.participant not in held.visit.transaction.parts]
    for held in branches:
        held.watch.check_whole()
    if len(branches) > 1 and not branches[0].visit.is_fake:
        yield Together([held.prepare() for held in branches])
    else:
        for held in branches:
            yield from held.prepare()
    for held in branches:
        held.visit.transaction.parts[held.visit.participant] = held.visit.part(held.kind)


def abandon_all(state: State) -> Steps[None]:
    branches = list(state.held.values())
    # From now on, each refuses statements. An interruption must not leave the others with their connections.
    interruption = None
    for held in branches:
        held.has_ended = True
    for held in branches:
        try:
            yield from held.abandon()
        except BaseException as error:
            interruption = interruption or error
    if interruption:
        raise interruption
