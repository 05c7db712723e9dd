"""Shows other libraries where a transaction and its savepoints really end.

Query caches wrap Django's `Atomic`, and invalidate at the end of the outermost block. But the block on the connection
ends with the PREPARE, because the application may use that connection before the decision. And a savepoint for all
databases has a block in only one. A *span* is a further block of Django, which leaves the connection alone.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from django.db import connections
from django.db.transaction import Atomic

from ..transactions.context import runner
from ..transactions.state import State
from .autocommit import WRITE
from .engines import wrapping


class Span:
    """While its block begins and ends, it stands in for the connection."""

    def __init__(self, connection: Any) -> None:
        self._connection, self._block = connection, Atomic(connection.alias, True, False)
        self._hooks: list[Callable[[], object]] = []
        self.in_atomic_block = self.closed_in_transaction = self.needs_rollback = False
        self.atomic_blocks: list[object] = []
        self.savepoint_ids: list[str] = []
        self._stand_in(self._block.__enter__)

    def end(self, *, keep: bool) -> None:
        error = None if keep else RuntimeError("the work is rolled back")
        self._stand_in(lambda: self._block.__exit__(error and type(error), error, None))

    def _stand_in(self, call: Callable[[], object]) -> None:
        try:
            connections[self.alias] = self
            call()
        finally:
            connections[self.alias] = self._connection

    def __getattr__(self, name: str) -> Any:
        return getattr(self._connection, name)

    def get_autocommit(self) -> bool:
        return not self.in_atomic_block

    def set_autocommit(self, autocommit: bool, **_: object) -> None:
        if autocommit:
            # Django is done. What the libraries do next may need the connection.
            connections[self.alias] = self._connection
            for hook in self._hooks:
                hook()

    def on_commit(self, func: Callable[[], object], robust: bool = False) -> None:
        self._hooks.append(func)

    def commit(self) -> None:
        pass

    def rollback(self) -> None:
        self._hooks.clear()


@contextmanager
def until_decision(connection: Any, state: State) -> Iterator[None]:
    """A span around the block on the connection. If the outcome stays unknown, caches must invalidate, too."""
    if state.is_foreign or state.runner != runner():
        # The libraries keep their blocks by thread, and this one does not learn the outcome.
        yield
        return
    span, watching, has_written = Span(connection), ExitStack(), False

    def watched(execute: Callable[..., Any], sql: object, *more: Any) -> Any:
        """A write between the block and the decision commits by itself."""
        nonlocal has_written
        has_written |= isinstance(sql, str) and bool(WRITE.match(sql))
        return execute(sql, *more)

    def end() -> None:
        watching.close()
        span.end(keep=has_written or state.phase != "aborted")

    try:
        yield
    except BaseException:
        span.end(keep=False)
        raise
    state.after.endings.append(end)
    watching.enter_context(wrapping(connection, watched))
