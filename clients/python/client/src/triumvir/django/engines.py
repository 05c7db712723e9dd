"""How a block reaches a connection through `BackendMixin`."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from types import MethodType
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.db import Error

from ..borrowed.branch import override
from ..sql.mistakes import CLOSED
from .mixin import BackendMixin

NEEDS_ENGINE = "The database {!r} needs an engine with triumvir.django.BackendMixin."
ENGINES = 'Set its ENGINE to "triumvir.django.backends.postgresql", ".mysql" or ".dummy", or use the mixin.'


def require(connection: Any) -> Any:
    """Returns the connection. A server does not run the system checks."""
    if not is_ours(connection):
        raise ImproperlyConfigured(f"{NEEDS_ENGINE.format(connection.alias)} {ENGINES}")
    return connection


def redirect(changes: ExitStack, connection: Any, **methods: Callable[..., Any]) -> None:
    """Until `changes` is closed, the connection calls these in place of its methods."""
    override(changes, connection._triumvir.overrides, **methods)


def keep_session(changes: ExitStack, connection: Any, refuse: Callable[[str], object]) -> None:
    """In a new session, the rest of the block would commit by itself."""
    # If it is no method, it looks like the refusal of a TestCase.
    redirect(changes, connection, connect=MethodType(lambda _: refuse(CLOSED), connection))


def enter(stack: ExitStack, connection: Any, atomic: Any) -> None:
    """Begins a block of Django. That would keep a connection which is lost already, so no retry could succeed."""
    try:
        stack.enter_context(atomic)
    except Error:
        if not connection.in_atomic_block:
            with suppress(Error):
                connection.close()
        raise


def end_session(connection: Any) -> None:
    """MariaDB lets others commit a branch only after its session has ended. Open cursors must not fail for that."""
    driver = connection.connection
    try:
        connection.close()
    finally:
        connection._triumvir.ended.add(driver)


def present(connection: Any, name: str) -> Any:
    """The method that the connection calls now, whatever is redirected later."""
    return connection._triumvir_method(name)


def usual(connection: Any, name: str) -> Any:
    """Django's own method."""
    return getattr(super(BackendMixin, connection), name)


def wrappers(connection: Any) -> Any:
    """The list of functions around each statement. A database that no block covers may have any engine."""
    return connection._triumvir.wrappers if is_ours(connection) else connection.execute_wrappers


@contextmanager
def wrapping(connection: Any, wrapper: Callable[..., Any]) -> Iterator[None]:
    wrappers(connection).insert(0, wrapper)
    try:
        yield
    finally:
        wrappers(connection).remove(wrapper)


def test_blocks(connection: Any) -> list[Any]:
    """The open blocks of a TestCase, the outermost first."""
    # Only a durable block that fails would tell that, too. Query caches would count it as open for ever.
    return [block for block in connection.atomic_blocks if block._from_testcase]


def is_ours(connection: Any) -> bool:
    return isinstance(connection, BackendMixin)
