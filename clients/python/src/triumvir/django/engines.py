"""How a block reaches a connection: through our backend, or else by changing Django's object.

Earlier releases had no backends, so their programs need the second way.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

from ..drivers.branch import override
from .mixin import BackendMixin


def redirect(changes: ExitStack, connection: Any, **methods: Callable[..., Any]) -> None:
    """Until `changes` is closed, the connection calls these in place of its methods."""
    override(changes, connection._triumvir.overrides if is_ours(connection) else connection, **methods)


def present(connection: Any, name: str) -> Any:
    """The method that the connection calls now, whatever is redirected later."""
    return connection._triumvir_method(name) if is_ours(connection) else getattr(connection, name)


def usual(connection: Any, name: str) -> Any:
    """Django's own method."""
    if is_ours(connection):
        return getattr(super(BackendMixin, connection), name)
    return getattr(type(connection), name).__get__(connection)


def wrappers(connection: Any) -> Any:
    """The list of functions around each statement."""
    return connection._triumvir.wrappers if is_ours(connection) else connection.execute_wrappers


def test_blocks(connection: Any) -> list[Any]:
    """The open blocks of a TestCase, the outermost first."""
    if not is_ours(connection):
        return [block for block in connection.atomic_blocks if block._from_testcase]
    connection._triumvir.note_test_block(connection.alias)
    return [block for block in connection.atomic_blocks if block in connection._triumvir.test_blocks]


def is_ours(connection: Any) -> bool:
    return isinstance(connection, BackendMixin)
