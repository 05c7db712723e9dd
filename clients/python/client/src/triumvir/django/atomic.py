"""The block and the decorator."""

import functools
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from types import TracebackType
from typing import Any

from django.db import connections
from django.db.transaction import TransactionManagementError

from ..client import Transaction
from ..receiving import Once
from ..registered.independent import has_left
from ..transactions.decorating import check_function, finished
from ..transactions.state import Isolation
from ..transactions.terms import Lock
from .adoption import adopt, find_host
from .retries import Retries
from .scope import RolledBack, Scope
from .settings import client, is_always_prompt, participants
from .testcase import in_test_case, is_forbidden, received_in_test_case


class Thread(threading.local):
    """Like Django's connections, blocks belong to a thread."""

    def __init__(self) -> None:
        self.scope: Scope | None = None
        self.blocks: dict[atomic, list[AbstractContextManager[Transaction]]] = {}


_thread = Thread()


class atomic:
    """Commits what is done in all of these databases, or nothing. Use it in place of Django's `atomic`.

    Without names, it covers all databases that take part. Inside another block, it is a savepoint in all of them.
    Inside Django's own block on PostgreSQL, all of them commit when that ends. Functions for `on_commit` run after the
    decision.

    With `retry`, a decorated function is called again if a failure may pass. That is the default only if the databases
    are named. A `with` block raises the error, such as `triumvir.Conflict`.

    `once` is that of `Transaction.at`, in the first database. A decorator takes a function that makes it from the
    arguments of the call. `lock` is that of `Transaction.at`, by alias.
    """

    # Django's TestCase sets this in a project that has put this class in place of Django's `atomic`.
    _from_testcase = False

    def __new__(cls, *databases: Any, **options: Any) -> Any:
        # `@atomic` without parentheses.
        return cls(**options)(databases[0]) if databases and callable(databases[0]) else super().__new__(cls)

    def __init__(
        self,
        *databases: Any,
        using: str | None = None,
        savepoint: bool = True,
        durable: bool = False,
        retry: bool | None = None,
        isolation: Isolation | None = None,
        once: Once | Callable[..., Once] | None = None,
        lock: Mapping[str, Lock] | None = None,
    ) -> None:
        if len(databases) in (2, 3) and all(isinstance(flag, bool) for flag in databases[1:]):
            # Django's `atomic(using, savepoint, durable)`.
            using, savepoint = databases[:2]
            durable = databases[2] if databases[2:] else durable
            databases = ()
        self._databases = [alias for alias in (*databases, using) if alias is not None]
        if not all(isinstance(alias, str) for alias in self._databases):
            raise TypeError('name the databases: atomic("orders", "stock")')
        self._savepoint, self._durable, self._isolation = savepoint, durable, isolation
        self._retry = any(databases) if retry is None else retry
        self._once, self._lock = once, lock or {}

    def __call__[**P, R](self, work: Callable[P, R]) -> Callable[P, R]:
        check_function(work, is_async=False)
        message_of = self._once
        if not (message_of is None or callable(message_of)):
            raise TypeError('each call has its own message: write once=lambda message: ("consumer", message.id)')

        @functools.wraps(work)
        def transacted(*args: P.args, **kwargs: P.kwargs) -> R:
            results: list[R] = []
            # Not `None`, which would switch it off.
            once = (message_of(*args, **kwargs) or ("", "")) if message_of else None
            host, refusal = self._find_host(once)

            def attempt(transaction: Transaction, /, retries: Retries, *_: object) -> None:
                with self._outermost(transaction, once, refusal, is_prompt=True) as scope, retries.attempt(scope):
                    results.append(finished(work(*args, **kwargs)))

            vars(attempt)["__wrapped__"] = work
            if self._retry and not (host or scope_to_join()):
                with self._around():
                    given = [*args, *kwargs.values()]
                    client().transact(attempt, Retries(given), *given)
            else:
                with self._without_retry(once):
                    results.append(finished(work(*args, **kwargs)))
            return results[-1]

        return transacted

    def __enter__(self) -> Transaction:
        if callable(self._once):
            raise TypeError('a `with` block has no arguments for a function: write once=("consumer", id)')
        block = self._without_retry(self._once)
        transaction = block.__enter__()
        _thread.blocks.setdefault(self, []).append(block)
        return transaction

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool | None:
        block = _thread.blocks[self].pop()
        if not _thread.blocks[self]:
            del _thread.blocks[self]
        return block.__exit__(kind, error, trace)

    def _aliases(self) -> list[str]:
        if self._databases:
            return self._databases
        # If a test allows none, Django says so.
        return [alias for alias in participants() if not is_forbidden(connections[alias])] or list(participants())

    def _find_host(self, once: Once | None) -> tuple[Any, str | None]:
        if scope_to_join():
            return None, None
        has_options = bool(self._durable or self._isolation or self._lock or once is not None)
        return find_host(self._aliases(), must_be_outermost=has_options)

    def _in_test_case(self) -> bool:
        return any(in_test_case(connections[alias]) for alias in self._aliases())

    @contextmanager
    def _without_retry(self, once: Once | None) -> Iterator[Transaction]:
        host, refusal = self._find_host(once)
        # In a TestCase, nothing shows the end of a block without a savepoint.
        if host and not self._in_test_case():
            adopt(host, self._aliases(), entered)
        if scope := scope_to_join():
            if once is not None:
                raise TransactionManagementError("only the outermost block can have `once`")
            if self._isolation and self._isolation != scope.isolation:
                raise TransactionManagementError("only the outermost block can choose the isolation level")
            if self._lock:
                raise TransactionManagementError("only the outermost block can have `lock`")
            scope.enlist(self._aliases(), {})
            with scope.nested(self._savepoint, self._durable, self._from_testcase):
                yield scope.transaction
        else:
            with self._around(), client().begin() as transaction:
                # Without a retry, work whose PREPARE is slow could never commit.
                with self._outermost(transaction, once, refusal, is_prompt=is_always_prompt()):
                    yield transaction

    @contextmanager
    def _around(self) -> Iterator[None]:
        with ExitStack() as stack, suppress(RolledBack):
            if self._in_test_case():
                # A TestCase commits nothing, so it needs no cluster.
                from ..testing.fake import Fake
                from ..testing.server import TestServer

                if not (Fake.active or TestServer._active):
                    stack.enter_context(Fake()).received = received_in_test_case(self._aliases())
            yield

    @contextmanager
    def _outermost(
        self, transaction: Transaction, once: Once | None, refusal: str | None, *, is_prompt: bool
    ) -> Iterator[Scope]:
        scope = Scope(transaction, self._isolation, self._durable, self._from_testcase, _thread.scope)
        scope.refusal = refusal
        with entered(scope), scope.outermost(self._aliases(), once, self._lock, is_prompt):
            yield scope


@contextmanager
def entered(scope: Scope) -> Iterator[None]:
    _thread.scope = scope
    try:
        yield
    finally:
        _thread.scope = scope.outer


def scope_to_join() -> Scope | None:
    scope = _thread.scope
    return None if scope and has_left(scope.transaction._state) else scope


def current() -> Transaction:
    """The transaction of the `atomic` block around the caller, for example to `add` a message to it."""
    if not _thread.scope:
        raise LookupError("there is no block of triumvir.django.atomic around this call")
    return _thread.scope.transaction
