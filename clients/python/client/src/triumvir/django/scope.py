"""Makes the databases of the outermost block behave like one: savepoints, `set_rollback` and `on_commit` cover all."""

import functools
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import Any

from django.db import DEFAULT_DB_ALIAS, connections
from django.db.transaction import atomic as django_atomic

from ..borrowed.branch import Branch, Loan
from ..client import Transaction
from ..errors import NotPrepared
from ..receiving import Once
from ..sql.drivers import has_failed
from ..sql.mistakes import CLOSED, FAILED
from ..sql.scanner import classify
from ..steps import Steps, Together, run
from ..transactions.state import NESTED
from ..transactions.terms import Lock
from . import demoted, hooks, one_phase
from .autocommit import NOT_INDEPENDENT, WRITE, check_not_independent
from .commits import table_of
from .database import NOT_COVERED, borrowing, opened
from .engines import present, redirect, require, usual
from .settings import participant
from .spans import Span

log = logging.getLogger("triumvir")

SECOND = (
    "another block, thread or alias already has its part of this transaction: do all its work in one outermost block, "
    "with one alias. For work that is separate, such as that of a thread with a copied context, use `independent()`"
)


class RolledBack(BaseException):
    """Aborts the transaction of a block that Django would roll back without an error."""


@dataclass
class Savepoint:
    """What belongs to a savepoint of one database."""

    others: list[tuple[Any, str]]
    """Each other connection, with its savepoint."""
    parts: dict[str, dict[str, Any]]
    hooks: int
    starts: int
    signals: int
    is_ours: bool = False
    spans: list[Span] = field(default_factory=list)

    def begin_spans(self) -> None:
        """Gives one to each other connection that has none."""
        self.spans += [Span(other) for other, _ in self.others[len(self.spans) :]]

    def end_spans(self, *, keep: bool) -> None:
        while self.spans:
            self.spans.pop().end(keep=keep)


class Scope:
    may_skip_cluster = True

    def __init__(
        self, transaction: Transaction, isolation: str | None, durable: bool, from_testcase: bool, outer: Scope | None
    ) -> None:
        self.transaction, self.isolation = transaction, isolation
        self.outer = outer
        """The block of which this one is independent."""
        self.refusal: str | None = NOT_COVERED
        """Why a database must not be in a block of Django's own. In a TestCase, there may be no reason."""
        self._branches: list[tuple[Any, Branch]] = []
        # Inside another transaction, the block ends before the choice of a one-phase commit could be made.
        self.may_skip_cluster &= bool(transaction._state.one_phase) and NESTED not in transaction._state.running
        self._candidates: dict[str, one_phase.Alias] = {}
        self._durable, self._from_testcase = durable, from_testcase
        self._stack = ExitStack()
        self._connections: list[Any] = []
        self._savepoints: dict[tuple[str, str], Savepoint] = {}
        # The server drops later savepoints with an earlier one. The application may still name them.
        self._dropped: set[tuple[str, str]] = set()
        self._rolled_back: set[tuple[str, str]] = set()
        # The aliases for which the application has called `set_rollback(True)`.
        self._asked: set[str] = set()
        # The last error of a statement, and whether the application knows that the block will be rolled back.
        self._failure: Exception | None = None
        self._is_told = False
        # Django keeps the error of a `save()` also after a rollback has dealt with it.
        self._old_errors: list[Exception | None] = []

    @contextmanager
    def outermost(
        self, aliases: list[str], once: Once | None, lock: Mapping[str, Lock], is_prompt: bool
    ) -> Iterator[None]:
        with self._stack:
            self.transaction._state.commit.savepoints.append(self._savepoints)
            self._stack.callback(self._savepoints.clear)
            if once is None:
                self.enlist(aliases, lock)
            else:
                # The last to begin is prepared first. Then the next delivery finds whatever a crash leaves.
                self.enlist((alias for alias in aliases if alias != aliases[0]), lock)
                self.enlist(aliases[:1], lock, once)
            self.refusal = NOT_COVERED
            if not self._connections:
                raise ValueError("no database participates: see DATABASES and TRIUMVIR in the settings")
            if connections[DEFAULT_DB_ALIAS] not in self._connections:
                self._stand_in(require(connections[DEFAULT_DB_ALIAS]), self._connections[0])
            yield
            if broken := [connection.alias for connection in self._connections if connection.needs_rollback]:
                if failure := self._unnoticed():
                    raise NotPrepared(f"{broken[0]}: {FAILED}") from failure
                closed = [connection.alias for connection in self._connections if connection.closed_in_transaction]
                if closed and not (self._is_told or self._asked):
                    raise NotPrepared(f"{closed[0]}: {CLOSED}")
                if not self._asked:
                    log.warning("%s is rolled back after an error at %s", self.transaction._id, broken[0])
                raise RolledBack
            self._prepare(is_prompt)

    def _prepare(self, is_prompt: bool) -> None:
        """Prepares all databases in parallel. Otherwise, each would be prepared when its own block ends."""
        state = self.transaction._state
        for connection, branch in self._branches:
            if has_failed(connection.connection):
                branch.refuse(FAILED)
        if self._candidates and one_phase.commit(self.transaction, [*self._candidates.values()]):
            return
        # Inside another transaction, the rest of that may take long. So may the start of a saga, or a signal.
        is_prompt &= state.commit.may_be_prompt and NESTED not in state.running
        is_prompt &= not (state.commit.starts or state.commit.signals)
        if state.failure or (state.once and not is_prompt):
            return
        for connection, branch in self._branches if is_prompt else ():
            branch.check()
            if branch.kind == "postgres":
                # Django defers foreign keys. In the PREPARE, their checks could take too long.
                with connection.wrap_database_errors:
                    run(branch.check_constraints())
            branch.promise()
        Together([prepared(*one) for one in self._branches], is_patient=True).block()

    @contextmanager
    def nested(self, savepoint: bool, durable: bool, from_testcase: bool) -> Iterator[None]:
        first = self._connections[0]
        with block(first, savepoint, durable, from_testcase):
            if point := self._savepoints.get((first.alias, first.savepoint_ids[-1])):
                point.is_ours = True
            yield

    def has(self, connection: Any) -> bool:
        """Whether this block, or one around it, works on the connection."""
        return connection in self._connections or bool(self.outer and self.outer.has(connection))

    def enlist(self, aliases: Iterable[str], lock: Mapping[str, Lock], once: Once | None = None) -> None:
        for connection in (require(connections[alias]) for alias in aliases):
            if connection in self._connections:
                continue
            if self.has(connection):
                raise NotPrepared(f"{connection.alias}: {NOT_INDEPENDENT}")
            name, locks = participant(connection.alias), lock.get(connection.alias, ())
            if name in self.transaction._state.databases.borrowed:
                with self.transaction._state.watch(f"the block at {name}"):
                    raise ValueError(f"{name}: {SECOND}")
            table = table_of(self.transaction._client, name, connection.alias) if self.may_skip_cluster else None
            with connection.wrap_database_errors:
                table_name = run(table.set_up(self.transaction._state)) if table else None
            terms = Loan(self.transaction, name, self.isolation, savepoint=False, once=once, lock=locks)
            terms.known_kind = table.kind if table else None
            opening = self._opened(connection, terms)
            # The functions for `on_commit` belong to a block that is open already, such as that of a TestCase.
            on_commit = functools.partial(self._on_commit, connection, not connection.in_atomic_block)
            self._stack.enter_context(borrowing(connection, opening, terms, self._wrapping))
            self._stack.enter_context(self._wrapping(connection, self._execute))
            if terms.branch and not terms.is_in_test:
                self._branches.append((connection, terms.branch))
                if table:
                    self._candidates[connection.alias] = one_phase.Alias(connection, terms.branch, table, table_name)
            self._stack.callback(self._end_spans)
            for point in self._savepoints.values():
                point.others.append(savepoint_of(connection))
                point.begin_spans()
            self._connections.append(connection)
            self._old_errors.append(connection.rollback_exc)
            methods = (self.savepoint, self.savepoint_commit, self.savepoint_rollback, self.set_rollback)
            bound = {method.__name__: functools.partial(method, connection) for method in methods}
            bound["validate_no_broken_transaction"] = functools.partial(self._validate, connection)
            redirect(self._stack, connection, get_rollback=self.get_rollback, on_commit=on_commit, **bound)

    def _end_spans(self) -> None:
        """The work of savepoints that nobody has released has the fate of the whole block."""
        for point in reversed(self._savepoints.values()):
            point.end_spans(keep=True)

    def _opened(self, connection: Any, terms: Loan) -> AbstractContextManager[Any]:
        return opened(connection, block(connection, True, self._durable, self._from_testcase), terms, self.refusal)

    def _wrapping(self, connection: Any, wrapper: Callable[..., Any]) -> Any:
        return connection.execute_wrapper(wrapper)

    def savepoint(self, connection: Any) -> Any:
        sid = usual(connection, "savepoint")()
        others = [savepoint_of(one) for one in self._connections if one is not connection and not one.needs_rollback]
        state = self.transaction._state
        self._savepoints[connection.alias, sid] = point = Savepoint(
            others,
            {**self.transaction.parts},
            len(state.after.hooks),
            len(state.commit.starts),
            len(state.commit.signals),
        )
        point.begin_spans()
        return sid

    def savepoint_commit(self, connection: Any, sid: str) -> None:
        if (connection.alias, sid) in self._dropped:
            return
        point = self._savepoints.get((connection.alias, sid))
        if point and any(other.needs_rollback and self._covers(point, other) for other, _ in point.others):
            failure = self._unnoticed()
            self.savepoint_rollback(connection, sid)
            if failure and not point.is_ours:
                # With Django alone, this block would have succeeded.
                raise NotPrepared(FAILED) from failure
        for other, own in point.others if point else ():
            if not other.needs_rollback and has_failed(other.connection):
                # It raises the server's error, while all savepoints can still be rolled back.
                usual(other, "savepoint_commit")(own)
        usual(connection, "savepoint_commit")(sid)
        if point:
            self._forget_after(connection, sid)
            self._savepoints.pop((connection.alias, sid)).end_spans(keep=True)
            for other, own in point.others:
                if not other.needs_rollback:
                    usual(other, "savepoint_commit")(own)

    def savepoint_rollback(self, connection: Any, sid: str) -> None:
        if (connection.alias, sid) in self._dropped:
            if (connection.alias, sid) not in self._rolled_back:
                self.transaction._state.doom(f"a savepoint at {connection.alias} was rolled back after its release")
            return
        usual(connection, "savepoint_rollback")(sid)
        self._asked.discard(connection.alias)
        point = self._savepoints.get((connection.alias, sid))
        if not point:
            return
        self._rolled_back.update(self._forget_after(connection, sid))
        point.end_spans(keep=False)
        point.begin_spans()
        for other, own in point.others:
            if other.closed_in_transaction or not self._covers(point, other):
                continue
            usual(other, "set_rollback")(False)
            try:
                usual(other, "savepoint_rollback")(own)
            except BaseException:
                usual(other, "set_rollback")(True)
                raise
            self._asked.discard(other.alias)
        if not any(one.needs_rollback for one in self._connections):
            self._failure, self._is_told = None, False
            self._old_errors = [one.rollback_exc for one in self._connections]
        self._restore(point)

    def set_rollback(self, connection: Any, rollback: bool) -> None:
        usual(connection, "set_rollback")(rollback)
        (self._asked.add if rollback else self._asked.discard)(connection.alias)
        self._is_told = rollback

    def accept_failure(self) -> None:
        """The application reports an error itself. So a statement that has failed needs no exception."""
        for connection in self._connections:
            if connection.needs_rollback or has_failed(connection.connection):
                self.set_rollback(connection, True)

    def get_rollback(self) -> bool:
        return any(connection.needs_rollback for connection in self._connections)

    def _on_commit(self, connection: Any, waits: bool, func: Callable[[], object], robust: bool = False) -> None:
        """The function also goes with a savepoint that was made for another database."""
        savepoints = [own for point in self._savepoints.values() for other, own in point.others if other is connection]
        hooks.add(connection, func, robust, savepoints, waits=waits)

    def _covers(self, point: Savepoint, other: Any) -> bool:
        """In Django's own block for one database, `set_rollback` for another one is meant for the block around it."""
        return point.is_ours or other.alias not in self._asked

    def _forget_after(self, connection: Any, sid: str) -> list[tuple[str, str]]:
        keys = list(self._savepoints)
        later = keys[keys.index((connection.alias, sid)) + 1 :]
        for key in reversed(later):
            self._savepoints.pop(key).end_spans(keep=True)
        self._dropped.update(later)
        return later

    def _unnoticed(self) -> Exception | None:
        """An error that the application has caught, without learning that it dooms the block."""
        of_saves = (one.rollback_exc for one in self._connections if not one.closed_in_transaction)
        new = (error for error in of_saves if error and not any(error is old for old in self._old_errors))
        return None if self._is_told else self._failure or next(new, None)

    def _restore(self, point: Savepoint) -> None:
        """Takes back what was added to the transaction since the savepoint."""
        transaction = self.transaction
        if prepared := [name for name in transaction.prepared() if name not in point.parts]:
            transaction._state.doom(f"a savepoint was rolled back, but the work at {prepared[0]} is prepared already")
            return
        transaction.parts.clear()
        transaction.parts.update(point.parts)
        del transaction._state.after.hooks[point.hooks :]
        del transaction._state.commit.starts[point.starts :]
        del transaction._state.commit.signals[point.signals :]

    def _execute(self, execute: Callable[..., Any], *args: Any) -> Any:
        connection = args[-1]["connection"]
        check_not_independent(self.transaction._state, connection, args[0])
        is_broken = connection.needs_rollback
        try:
            result = execute(*args)
        except Exception as error:
            demoted.note(connection, error)
            self.transaction._state.retry.note_error(participant(connection.alias), error)
            if not is_broken:
                self._failure = error
            raise
        if (candidate := self._candidates.get(connection.alias)) and isinstance(args[0], str):
            candidate.terms.has_written |= bool(WRITE.match(args[0]))
            if candidate.kind == "postgres" and "set" in args[0].lower():
                statement = classify(args[0], False)
                candidate.terms.has_set |= statement.changes_session or statement.may_set_locally
        return result

    def _validate(self, connection: Any) -> None:
        if connection.needs_rollback:
            self._is_told = True
        usual(connection, "validate_no_broken_transaction")()

    def _stand_in(self, default: Any, first: Any) -> None:
        """Calls without `using=` are meant for this block, although it does not cover the default database."""
        own = present(default, "on_commit")
        if default.in_atomic_block:
            redirect(self._stack, default, on_commit=lambda *a, **k: first.on_commit(lambda: own(*a, **k)))
        else:
            methods = {name: getattr(first, name) for name in ("on_commit", "set_rollback", "get_rollback")}
            redirect(self._stack, default, **{name: outside(default, name, one) for name, one in methods.items()})


def prepared(connection: Any, branch: Branch) -> Steps[None]:
    with connection.wrap_database_errors:
        yield from branch.end_work()


def outside(default: Any, name: str, method: Callable[..., Any]) -> Callable[..., Any]:
    """`method`, unless the default database is in a block of its own."""
    own = present(default, name)
    return lambda *args, **kwargs: (own if default.in_atomic_block else method)(*args, **kwargs)


def block(connection: Any, savepoint: bool, durable: bool, from_testcase: bool) -> Any:
    atomic = django_atomic(connection.alias, savepoint, durable)
    if from_testcase:
        atomic._from_testcase = True
    return atomic


def savepoint_of(connection: Any) -> tuple[Any, str]:
    return connection, usual(connection, "savepoint")()
