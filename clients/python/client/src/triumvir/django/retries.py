"""Keeps a retry from doing twice what the rollback of an attempt does not take back."""

import functools
import logging
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.db.models import Model, signals

from ..errors import NotPrepared
from ..registered.independent import has_left
from ..transactions.state import State
from .autocommit import WRITE, writes
from .engines import is_ours, usual, wrapping
from .scope import Scope

log = logging.getLogger("triumvir")


class Thread(threading.local):
    retries: Retries | None = None


_thread = Thread()


class Retries:
    """The attempts of one call."""

    def __init__(self, arguments: Iterable[object]) -> None:
        # `isinstance` would evaluate a lazy object.
        self._arguments: list[Any] = [one for one in arguments if issubclass(type(one), Model)]
        self._originals: list[dict[str, Any]] = []
        # By the `_state` of an instance, which unlike the instance is equal only to itself.
        self._saved: WeakKeyDictionary[object, list[dict[str, Any]]] = WeakKeyDictionary()
        self._stale: WeakSet[object] = WeakSet()
        self.repeated: set[str] = set()
        """The aliases at which the last attempt has left raw writes that do not prevent a retry."""

    @contextmanager
    def attempt(self, scope: Scope) -> Iterator[None]:
        while self.repeated:
            log.warning("a function is retried, and repeats its raw write at %s outside its block", self.repeated.pop())
        for instance, original in zip(self._arguments, self._originals):
            # Other instances may refer to the key that the failed attempt has generated.
            generated = instance.pk
            vars(instance).clear()
            vars(instance).update(original)
            if instance.pk is None:
                instance.pk = generated
        self._originals = [{**one.__getstate__(), **values_of(one)} for one in self._arguments]
        self._stale, self._state = WeakSet(self._saved), scope.transaction._state
        with ExitStack() as stack:
            stack.callback(setattr, _thread, "retries", _thread.retries)
            _thread.retries = self
            for alias in connections:
                # Its driver may be missing.
                with suppress(ImproperlyConfigured):
                    if not scope.has(connection := connections[alias]):
                        watch = functools.partial(watched, self, scope, connection.in_atomic_block)
                        stack.enter_context(wrapping(connection, watch))
            yield

    def check(self, instance: Any) -> None:
        """An instance that gets the same values as in the failed attempt has not built on that."""
        if instance._state not in self._stale:
            return
        self._stale.discard(instance._state)
        for name, value in values_of(instance).items():
            if not any(name not in earlier or earlier[name] == value for earlier in self._saved[instance._state]):
                why = (
                    f"this {type(instance).__name__} was saved by an attempt that was rolled back, so its `{name}` may "
                    "have been changed twice. Load it inside the function, or pass it as an argument"
                )
                self._state.doom(why)
                raise NotPrepared(why)

    def note(self, instance: Any) -> None:
        self._saved.setdefault(instance._state, []).append(values_of(instance))


def values_of(instance: Any) -> dict[str, Any]:
    """Those of the fields that are loaded. A list or a dictionary can be changed in place."""
    own = vars(instance)
    values = {field.attname: own[field.attname] for field in instance._meta.concrete_fields if field.attname in own}
    return {name: copied(value) for name, value in values.items()}


def copied(value: Any) -> Any:
    if type(value) is dict:
        return {key: copied(one) for key, one in value.items()}
    return [copied(one) for one in value] if type(value) is list else value


def watched(
    retries: Retries, scope: Scope, was_in_block: bool, execute: Callable[..., Any], sql: object, *more: Any
) -> Any:
    """A statement at a database that the block did not cover when it began."""
    connection, state = more[-1]["connection"], scope.transaction._state
    if not scope.has(connection) and not has_left(state) and writes(connection, sql):
        note: Callable[[], None] = functools.partial(note_lasting, state, connection.alias)
        if not WRITE.match(str(sql)):
            # A retry after these other writes is correct if they are idempotent.
            note = functools.partial(retries.repeated.add, connection.alias)
        if connection.in_atomic_block and not was_in_block:
            (usual(connection, "on_commit") if is_ours(connection) else connection.on_commit)(note)
        else:
            note()
    return execute(sql, *more)


def note_lasting(state: State, alias: str) -> None:
    state.retry.lasting = f"its write at {alias} is not part of the transaction, and would be done twice"


def before_save(instance: Any, **_: object) -> None:
    if _thread.retries:
        _thread.retries.check(instance)
        # The save itself may fail.
        _thread.retries.note(instance)


def after_save(instance: Any, **_: object) -> None:
    if _thread.retries:
        _thread.retries.note(instance)


signals.pre_save.connect(before_save)
signals.post_save.connect(after_save)
