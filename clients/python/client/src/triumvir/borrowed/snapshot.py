"""A block on a connection of Django that begins with LOCK TABLE, or sets its isolation level.

The guard has taken PostgreSQL's snapshot, so the block would not see what was committed until it got the lock. The
empty transaction therefore begins again, with the lock before the guard. The application's statement then finds its
lock held. Where that is not possible, the block fails if it reads the table. The server accepts a new level only before
the snapshot, so that statement takes the same way.

Both are right only if the package has seen all that came before the lock. Otherwise it changes nothing, and warns.
"""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any

from .. import sql
from ..sql.mistakes import FAILED, LATE_LOCK
from ..sql.scanner import classify, text_of
from ..steps import Steps
from . import libpq
from .branch import Branch

log = logging.getLogger("triumvir")

# The participants about whose late LOCK TABLE this process has warned, with its text if that is known.
warned: set[tuple[str, str]] = set()
WARNED_MAX = 1000
is_hidden: ContextVar[bool] = ContextVar("triumvir_hidden", default=False)


@contextmanager
def hidden() -> Iterator[None]:
    """The statements in this block are the package's own, or were seen already."""
    token = is_hidden.set(True)
    try:
        yield
    finally:
        is_hidden.reset(token)


class Snapshot:
    """Follows the statements of a block until one of them needs the snapshot."""

    def __init__(
        self,
        branch: Branch,
        driver: Any,
        ask: Callable[[str], Steps[str | None]],
        send: Callable[[list[str]], Steps[Any]],
    ) -> None:
        self.branch, self.driver, self.ask, self.send = branch, driver, ask, send
        terms = branch.terms
        self.is_unused = False
        """Whether the application has the block, and has sent no query yet."""
        self.can_restart = not (terms.once or terms.inside_once or terms.lock)
        self.may_have_missed = False
        """Whether a statement may have gone past the package, for example on a cursor that is older than the block."""
        self.early_lock = ""
        """The text of a LOCK that came before any query that the package has seen."""
        self.is_restarting = self.is_sending = self.must_refuse = self.has_set_level = False
        # What a restart repeats before the guard, and after it.
        self.before: list[str] = []
        self.savepoints: list[str] = []
        self.traces = ""

    def hand_over(self) -> None:
        self.is_unused = True
        self.mark()

    def mark(self) -> None:
        """Follows each statement that the package has seen, if that succeeds."""
        if self.is_unused and not self.is_restarting:
            self.is_sending = False
            libpq.mark(self.driver)

    def look(self) -> None:
        """Comes before each of them."""
        if self.is_unused:
            self.may_have_missed |= libpq.has_lost_mark(self.driver, may_have_failed=self.is_sending)
            self.is_sending = True

    def needs_restart(self, query: Any, values: object = None, cursor: object = None) -> str | None:
        """Sees a statement of the application. Returns its text if `restart` must come first."""
        if is_hidden.get():
            return None
        if self.is_restarting:
            # It comes from another thread or task, and the restart could undo it.
            self.branch.note(LATE_LOCK)
        if not self.is_unused:
            return None
        self.look()
        # A comment at its end must not hide the next statement.
        text = text_of(query, cursor) + "\n"
        found = classify(text, False)
        if values or found.kind == "work" or (self.savepoints and (found.may_set_locally or found.changes_session)):
            self.can_restart = False
        # A pipeline gives no answer in time.
        self.can_restart &= not libpq.is_in_pipeline(self.driver)
        self.is_unused = found.kind not in ("work", "commit", "rollback", "forbidden")
        self.has_set_level |= found.isolates
        # In a transaction that the application has begun, its own query may have taken the snapshot.
        is_first = self.branch.was_idle and not self.may_have_missed
        if found.locks_first:
            self.early_lock = text
            self.must_refuse |= is_first and not self.can_restart
        if found.locks_first or found.isolates:
            return text if is_first and self.can_restart else None
        if found.kind in ("savepoint", "release", "rollback to"):
            self.savepoints.append(text)
        elif found.kind in ("set", "set local"):
            self.before.append(text)
        return None

    def restart(self, lock: str) -> Steps[None]:
        self.is_restarting = True
        try:
            with hidden():
                yield from self._restart(lock)
        finally:
            self.is_restarting = False

    def _restart(self, lock: str) -> Steps[None]:
        found = classify(lock, False)
        query = sql.restart_state(self.branch.terms, at_any_level=found.isolates)
        state = yield from self.ask(query)
        if not state or self.may_have_missed or state.split("/")[2] != self.traces:
            # The level has no snapshot, or there was work on a cursor that the package does not see.
            self.is_unused, self.early_lock = False, lock if state and found.locks_first else ""
            return
        level, timeout, _ = state.split("/")

        def begin(*locks: str) -> Steps[Any]:
            return self.send(
                [*sql.restart(self.branch.terms, level, timeout, [*self.before, *locks]), *self.savepoints]
            )

        is_guarded = False
        try:
            try:
                yield from begin(lock)
                is_guarded = True
            except Exception:
                # Now the transaction is as if the application's own statement had failed.
                with suppress(Exception):
                    yield from begin()
                    is_guarded = True
                    yield from self._note_traces(query)
                    yield from self.send([sql.FAIL])
                raise
        finally:
            if not is_guarded:
                self.branch.note(FAILED)
        self.before.append(lock)
        yield from self._note_traces(query)

    def _note_traces(self, query: str) -> Steps[None]:
        self.traces = ((yield from self.ask(query)) or "").rpartition("/")[2]

    def check(self) -> Steps[None]:
        """At the end. A lock that may not be the first statement gets only a warning: it can have other reasons."""
        branch, name = self.branch, self.branch.terms.participant
        level = branch.terms.isolation or branch.own_isolation()
        may_be_late = self.early_lock or self.has_set_level or (level and "COMMITTED" not in str(level).upper())
        if self.must_refuse and (yield from branch.has_row(f"SELECT 1 WHERE {sql.HAS_OLD_READ}")):
            branch.refuse(LATE_LOCK)
        may_warn = may_be_late and (name, self.early_lock) not in warned and not branch.terms.is_in_test
        if may_warn and (yield from branch.has_row(f"SELECT 1 WHERE {sql.HAS_LATE_LOCK}")):
            if len(warned) >= WARNED_MAX:
                warned.clear()
            warned.add((name, self.early_lock))
            log.warning("%s: %s, or lock before the first query", name, LATE_LOCK)
