"""Blocks inside Django's tests."""

import inspect
from collections import ChainMap
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from weakref import WeakKeyDictionary

from django.conf import settings
from django.db import connections

from .engines import test_blocks
from .settings import participants

# By block of a TestCase.
received: WeakKeyDictionary[object, dict[tuple[str, str], str]] = WeakKeyDictionary()


def in_test_case(connection: Any) -> bool:
    return bool(test_blocks(connection))


def databases() -> dict[str, Any]:
    """The connections that are in a TestCase in this thread, by participant."""
    known = connections.all(initialized_only=True) if settings.configured else ()
    return {participants().get(one.alias, one.alias): one for one in known if in_test_case(one)}


@contextmanager
def sharing(shared: Iterable[Any]) -> Iterator[None]:
    """Lets this thread use the connections of a TestCase, as Django does for the thread of a live server."""
    with ExitStack() as stack:
        for one in filter(in_test_case, shared):
            one.inc_thread_sharing()
            stack.callback(one.dec_thread_sharing)
            stack.callback(connections.__setitem__, one.alias, connections[one.alias])
            connections[one.alias] = one
        yield


def in_own_block(connection: Any) -> bool:
    """Whether a block of Django is open that does not belong to a TestCase."""
    return bool(connection.in_atomic_block and test_blocks(connection)[-1:] != connection.atomic_blocks[-1:])


def received_in_test_case(aliases: Iterable[str]) -> ChainMap[tuple[str, str], str]:
    """The messages of `once`. Like rows, they are forgotten with the block of the test or of its class."""
    blocks = (one for alias in sorted(aliases) for one in reversed(test_blocks(connections[alias])))
    return ChainMap(*(received.setdefault(one, {}) for one in blocks))


def is_forbidden(connection: Any) -> bool:
    """Whether the running test lacks this database in its `databases`. Django then refuses to connect."""
    if inspect.ismethod(connection.connect):
        return False
    try:
        connection.cursor().close()
    except AssertionError:
        return True
    return False
