"""Local steps of sagas with the ORM. Each runs in a block of Django's own `atomic`."""

import functools
import re
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack
from typing import Any

from django.conf import settings
from django.db import connections, transaction

from ..base import Client
from ..client import Transaction
from ..errors import NotPrepared
from ..ids import NAME
from ..registered.bare import Bare, driver_for
from ..registered.block import Block
from ..registered.driver import Driver
from ..registered.held import Held
from ..registered.local import LocalHeld
from ..steps import Steps, raise_first
from ..transactions.state import State
from . import hooks
from .atomic import _thread
from .autocommit import check_not_independent
from .engines import enter, keep_session, redirect, require, wrapping
from .scope import Scope
from .settings import client, participants

BROKEN = (
    "Django would roll back the step, after `set_rollback` or an error that was caught. To go on after an error, put "
    "Django's `atomic` around it. To undo the saga, raise `Refused`"
)


def is_alias(owner: Client, name: str) -> bool:
    return bool(settings.configured and owner is client() and name in connections)


def name_of(alias: str) -> str:
    """In the form of a participant's name. It appears only in messages."""
    return re.sub("[^a-z0-9]", "-", alias.lower())[:40]


def participant_of(alias: str) -> str | None:
    """Returns the name under which the cluster may know the database of this alias."""
    name = participants().get(alias)
    return name if name and NAME.fullmatch(name) else None


def connect(held: Held) -> Steps[Driver]:
    yield from ()
    return Django(held)


class Django(Driver):
    """The package ends the transaction with its own statements. Django's block ends after that."""

    shows_statements = True

    def __init__(self, held: Held) -> None:
        self.held, self.alias, self.wrapper = held, held.source, require(connections[held.source])
        if not (held.terms.is_in_test or transaction.get_autocommit(self.alias)):
            raise NotPrepared(f"{self.alias}: a local step needs autocommit, which is off for this connection")
        self.atomic, self.watching, self.is_committed = ExitStack(), ExitStack(), False
        self.is_outermost = not self.wrapper.in_atomic_block
        # A project may have put the package's `atomic` in place of Django's.
        enter(self.atomic, self.wrapper, transaction.Atomic(self.alias, True, False))
        # Django's cursor would refuse the package's statements after an error.
        self.connection = self.wrapper.connection
        self.bare = (driver_for(self.connection) or Bare)(self.connection, lambda: None)
        self.kind, self.follows_server = self.bare.kind or self.wrapper.vendor, self.bare.follows_server

    def begin(self) -> None:
        # Django's block has begun before the check of the connection, whose snapshot the step must not keep.
        if isinstance(self.held, LocalHeld):
            self.connection.rollback()

    def execute(self, statement: str) -> Any:
        return self.bare.execute(statement)

    def execute_all(self, statements: Sequence[str]) -> Any:
        return self.bare.execute_all(statements)

    def handle(self, block: Block) -> Any:
        def shown(execute: Callable[..., Any], sql: Any, params: Any, *more: Any) -> Any:
            text = sql if isinstance(sql, str) else ""
            check_not_independent(self.held.state, self.wrapper, text)
            return block.execute(text, lambda instead: execute(sql if instead is text else instead, params, *more))

        def on_commit(func: Callable[[], object], robust: bool = False) -> None:
            hooks.add(self.wrapper, func, robust, [], waits=self.is_outermost)

        redirect(self.watching, self.wrapper, on_commit=on_commit)
        self.watching.enter_context(wrapping(self.wrapper, shown))
        keep_session(self.watching, self.wrapper, self.held.watch.refuse)
        _thread.scope = LocalScope(Transaction(client(), self.held.terms.transaction), self.wrapper)
        self.watching.callback(setattr, _thread, "scope", None)
        return self.wrapper

    def leave(self, is_failed: bool) -> None:
        self.watching.close()
        if not is_failed and transaction.get_rollback(self.alias):
            self.held.watch.refuse(BROKEN)

    def rollback(self) -> None:
        pass

    def commit(self) -> None:
        self.is_committed = True

    def release(self, close: bool) -> None:
        self.watching.close()
        state = self.held.state
        if state.databases.local and hooks.has_any(self.wrapper):
            # Caches must invalidate before the next step. But the report must not wait for the application's hooks.
            state.after.hooks.insert(0, hooks.take(self.wrapper))
        if state.databases.local and (self.is_committed or (isinstance(self.held, LocalHeld) and self.held.is_visible)):
            try:
                self.end(close)
            except Exception as error:
                state.after.endings.append(functools.partial(raise_first, [error]))
        else:
            transaction.set_rollback(True, self.alias)
            self.end(close)

    def end(self, close: bool) -> None:
        try:
            self.atomic.close()
        finally:
            if close and not self.held.terms.is_in_test:
                # Django's own `close` would give the session back to a pool.
                self.bare.close()
                self.wrapper.close()


class LocalScope(Scope):
    """In a local step, a block of the package's `atomic` is a savepoint at the step's database."""

    def __init__(self, step: Transaction, connection: Any) -> None:
        super().__init__(step, None, False, False, None)
        self._connections.append(connection)

    def enlist(self, aliases: Iterable[str], *_: Any, **__: Any) -> None:
        """A write at another database that takes part is refused when it comes."""
        state = self.transaction._state
        for alias in {*aliases} - {self._connections[0].alias, *participants()}:
            with state.watch(f"the block at {alias}"):
                self.transaction._check_not_local(f"the work at {alias}")


def outside_local_step(step: State, own: object, connection: Any) -> str | None:
    """The `Fault` of a local step, whose connection is `own`."""
    if connection is own:
        return None
    return (
        f"Django would commit this write at {connection.alias} outside the local step at {step.databases.local}, and "
        "again in each retry: give it a step of its own. For work that is separate, use `independent()`"
    )
