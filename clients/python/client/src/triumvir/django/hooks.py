"""The functions for `on_commit`. They stay in Django's list, where `captureOnCommitCallbacks` finds them."""

import logging
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import dataclass
from typing import Any

from django.db.transaction import atomic

from .engines import redirect, usual

# Where Django reports the failure of a robust function.
log = logging.getLogger("django.db.backends.base")


@dataclass
class Hook:
    """Django calls it at the end of its block, which comes before the decision. By then, it is taken."""

    function: Callable[[], object]
    is_robust: bool
    is_taken: bool = False

    def __call__(self) -> None:
        if not self.is_taken:
            self.function()


def add(connection: Any, function: Any, robust: bool, savepoints: list[str], *, waits: bool) -> None:
    """Django drops the function when one of `savepoints` is rolled back, as it does with those of its own blocks."""
    if not callable(function):
        raise TypeError("on_commit()'s callback must be a callable.")
    with as_blocks(connection, savepoints) if savepoints else nullcontext():
        usual(connection, "on_commit")(Hook(function, robust) if waits else function, robust)


@contextmanager
def as_blocks(connection: Any, savepoints: list[str]) -> Iterator[None]:
    """Enters a block of Django for each savepoint. They exist already, so this sends no statement."""
    with ExitStack() as stack:
        # Django gives no savepoint to a block that it will roll back anyway.
        stack.callback(usual(connection, "set_rollback"), connection.needs_rollback)
        usual(connection, "set_rollback")(False)
        redirect(stack, connection, savepoint=iter(savepoints).__next__, savepoint_commit=lambda sid: None)
        for _ in savepoints:
            stack.enter_context(atomic(connection.alias))
        yield


def has_any(connection: Any) -> bool:
    """Whether `take` would find a function."""
    return any(isinstance(hook, Hook) for _, hook, *_ in connection.run_on_commit)


def take(connection: Any) -> Callable[[], None]:
    """Returns a function that calls what Django would call now."""
    hooks = [hook for _, hook, *_ in connection.run_on_commit if isinstance(hook, Hook)]
    for hook in hooks:
        hook.is_taken = True

    def call() -> None:
        for hook in hooks:
            try:
                hook.function()
            except Exception as error:
                if not hook.is_robust:
                    raise
                name = getattr(hook.function, "__qualname__", hook.function)
                log.exception("Error calling %s in on_commit() during transaction (%s).", name, error)

    return call
