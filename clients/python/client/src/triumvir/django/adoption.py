"""A block inside Django's own. From then on, the outermost block of Django ends the transaction in all databases.

The *host* is the connection of that block. Its branch begins in the open transaction, and only Django rolls it back.
"""

import functools
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from typing import Any

from django.db import DEFAULT_DB_ALIAS, Error, connections

from ..borrowed.branch import Loan
from ..client import Transaction
from ..errors import NotPrepared
from ..registered.independent import has_left, is_independent
from ..transactions.context import around
from . import demoted
from .engines import redirect, require, usual, wrapping
from .errors import make_database_error
from .scope import RolledBack, Scope, block
from .settings import client, is_always_prompt
from .testcase import in_own_block

BROKEN = "nothing is committed: an error was caught without a savepoint, or another database was marked for a rollback"
KEEP_OPEN = "the connection cannot be closed before the outermost block of Django has ended"
OUT_OF_ORDER = "a block or a savepoint of Django has ended before a block that began inside it"


def find_host(aliases: list[str], *, must_be_outermost: bool) -> tuple[Any, str | None]:
    """The connection with an open block of Django, or else why such a block cannot be adopted."""
    covered = [require(connections[alias]) for alias in aliases]
    host = next(filter(in_own_block, covered), None)
    if host is None:
        return None, None
    if any(in_own_block(one) for one in (*covered, connections[DEFAULT_DB_ALIAS]) if one is not host):
        return None, "another database has such a block, too"
    if host.vendor != "postgresql":
        return None, "only PostgreSQL can prepare a transaction that has begun as an ordinary one"
    if not host.commit_on_exit:
        return None, "autocommit is off for this connection"
    if must_be_outermost:
        return None, "it has `durable`, `isolation`, `once` or `lock`"
    if is_independent() or any(around()):
        return None, "it is also inside `independent()`, a saga's step or another transaction"
    return host, None


def adopt(host: Any, aliases: list[str], entered: Callable[[Scope], AbstractContextManager[object]]) -> None:
    """Begins the transaction. If that fails, the host is as it was."""
    host.validate_no_broken_transaction()
    # After the savepoint, the session is not idle. So the branch sets nothing that would outlast a rollback.
    with block(host, True, False, False), ExitStack() as life:
        scope = Adopted(life.enter_context(client().begin()), host)
        life.enter_context(entered(scope))
        life.enter_context(scope.outermost([host.alias, *aliases], None, {}, is_always_prompt()))
        redirect(life, host, commit=scope.commit, rollback=scope.rollback, close=lambda: scope.refuse(KEEP_OPEN))
        scope.life = life.pop_all()


class Adopted(Scope):
    # To settle a commit, the package would have to close the host, whose block belongs to Django.
    may_skip_cluster = False

    def __init__(self, transaction: Transaction, host: Any) -> None:
        super().__init__(transaction, None, False, False, None)
        self.life = ExitStack()
        """Stands for the `with` statement of an outermost block."""
        self._host, self._depth = host, 0
        self._handled = sys.exc_info()
        # Why a savepoint could not be rolled back in all databases.
        self._torn: Error | None = None

    def commit(self) -> None:
        with self._ending():
            try:
                with self.life:
                    if self._has_inner_blocks():
                        self.refuse(OUT_OF_ORDER)
            except RolledBack:
                raise NotPrepared(BROKEN) from None

    def rollback(self) -> None:
        # Django also rolls back without an exception. In an `except` clause, there is one from before the block.
        now, failure = sys.exc_info(), self._unnoticed()
        is_silent = now[1] is None or (failure and now == self._handled)
        with self._ending():
            self._abort()
            if is_silent and self._host.alias not in self._asked:
                self._fail_at_end(failure)
            usual(self._host, "rollback")()

    def _fail_at_end(self, failure: Exception | None) -> None:
        """Django would swallow a `DatabaseError` from the rollback. It switches autocommit on after that."""
        changes = ExitStack()

        def set_autocommit(autocommit: bool) -> None:
            changes.close()
            self._host.set_autocommit(autocommit)
            make_database_error(error := NotPrepared(BROKEN))
            raise error from failure

        redirect(changes, self._host, set_autocommit=set_autocommit)

    def savepoint_rollback(self, connection: Any, sid: str) -> None:
        key = connection.alias, sid
        if connection is not self._host or key in self._savepoints or key in self._dropped:
            try:
                return super().savepoint_rollback(connection, sid)
            except Error as error:
                self._torn = error
                raise
        # It is older than the transaction, and takes all of that with it. The next block begins another one.
        if self._has_inner_blocks():
            self.refuse(OUT_OF_ORDER)
        if self._torn:
            # Django may roll back only because of that, and then the application would not know.
            raise self._torn
        usual(connection, "savepoint_rollback")(sid)
        return self._abort()

    @contextmanager
    def nested(self, savepoint: bool, durable: bool, from_testcase: bool) -> Iterator[None]:
        self._depth += 1
        try:
            with super().nested(savepoint, durable, from_testcase):
                yield
        finally:
            self._depth -= 1

    def refuse(self, mistake: str) -> None:
        why = f"{self._host.alias}: {mistake}"
        self.transaction._state.doom(why)
        raise NotPrepared(why)

    def _has_inner_blocks(self) -> bool:
        """Without the transaction, their further work would commit by itself."""
        state = self.transaction._state
        is_nested = self._depth or len(state.running) > len(self._connections) or has_left(state)
        return bool(is_nested or any(other.savepoint_ids for other in self._connections[1:]))

    def _abort(self) -> None:
        """Rolls back all but the host. A connection that is lost has done that, too."""
        with suppress(RolledBack, Error), self.life:
            raise RolledBack

    @contextmanager
    def _ending(self) -> Iterator[None]:
        self._host.validate_thread_sharing()
        self._host.validate_no_atomic_block()
        try:
            yield
        except BaseException as error:
            if self.transaction._state.phase != "committed":
                make_database_error(error)
            # Django does this only after its own errors. It also drops the functions for `on_commit`.
            try:
                usual(self._host, "rollback")()
            except Error:
                usual(self._host, "close")()
            raise

    def _opened(self, connection: Any, terms: Loan) -> AbstractContextManager[Any]:
        terms.is_adopted = connection is self._host
        return hosting(connection, terms) if terms.is_adopted else super()._opened(connection, terms)

    def _wrapping(self, connection: Any, wrapper: Callable[..., Any]) -> Any:
        """The end of an `execute_wrapper` around the first block would remove the wrong entry."""
        return wrapping(connection, wrapper)


@contextmanager
def hosting(host: Any, terms: Loan) -> Iterator[Any]:
    try:
        yield host.connection
    except Exception as error:
        demoted.note(host, error)
        raise
    # After the PREPARE, this only tells Django. With the fake, it commits.
    usual(host, "commit")()
    # Django then calls the host's functions for `on_commit`. All others may use the connection, too.
    terms.transaction._state.after.hooks.insert(0, functools.partial(host.set_autocommit, True))
