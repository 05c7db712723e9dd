"""Work that a test does not prepare. It stays on its connection until its transaction ends."""

import asyncio
import functools
import threading
from collections.abc import Callable, Iterator, MutableMapping
from contextlib import (
    AbstractContextManager,
    ExitStack,
    contextmanager,
)
from dataclasses import dataclass
from typing import Any

from ..borrowed.branch import Loan
from ..errors import AlreadyDone, Conflict
from ..steps import Steps, run_async, running_loop
from ..transactions.branches import Branches
from ..transactions.terms import Terms
from . import plain


class KeptWork:
    """The base of the fake, and of the test server's outer transactions."""

    def __init__(self) -> None:
        self.received: MutableMapping[tuple[str, str], str] = {}
        """In place of the table of `once`: by consumer and message, the id of the committed transaction."""
        self._holders: dict[tuple[str, str], Terms] = {}
        self._lock = threading.Lock()
        self._held: dict[str, list[Waiting]] = {}
        self._aborted: set[str] = set()

    @contextmanager
    def _branch[C](self, terms: Loan, connection: AbstractContextManager[C]) -> Iterator[C]:
        terms.is_in_test = True
        with ExitStack() as block:
            opened = block.enter_context(connection)
            branch = plain.branch(opened, terms)
            with branch.block():
                self._take_message(terms)
                branch.hand_over()
                yield opened
                self._reach_prepare(terms)
            self._keep(Waiting(terms, functools.partial(end_block, block.pop_all().__exit__), None))

    def _keep(self, work: Waiting) -> None:
        self._held.setdefault(work.terms.txn, []).append(work)

    def _reach_prepare(self, terms: Terms) -> None:
        """The fake can inject a failure here."""

    def _take_message(self, terms: Terms) -> None:
        if not (key := terms.once):
            return
        with self._lock:
            if key in self.received:
                raise AlreadyDone(*key)
            holder = self._holders.get(key)
            if holder and not (holder.fate.is_rolled_back or holder.txn in self._aborted):
                raise Conflict(f"{terms.participant}: another transaction still works on the message {key.id}")
            self._holders[key] = terms

    def _commit_kept(self, transaction: Branches) -> Steps[None]:
        held = self._held.get(transaction._id, [])
        while held:
            yield from held.pop(0).end(None)
        with self._lock:
            for key, holder in list(self._holders.items()):
                if holder.txn == transaction._id and not holder.fate.is_rolled_back:
                    self.received[key] = self._holders.pop(key).txn

    def _roll_back_kept(self, txn: str) -> Steps[None]:
        self._aborted.add(txn)
        for held in self._held.pop(txn, []):
            yield from held.end(Conflict(f"transaction {txn} is aborted"))


@dataclass
class Waiting:
    """Work in a database that waits for the end of its transaction."""

    terms: Terms
    finish: Callable[[Exception | None], Steps[None]]
    """Rolls back after an error, and commits otherwise."""
    loop: asyncio.AbstractEventLoop | None

    def end(self, error: Exception | None) -> Steps[None]:
        if not self.loop or self.loop is running_loop():
            yield from self.finish(error)
        elif self.loop.is_running():
            # A test client runs the service that has joined in a thread of its own.
            asyncio.run_coroutine_threadsafe(run_async(self.finish(error)), self.loop).result()
        else:
            raise RuntimeError("the event loop of a joined block has ended: use the test client in a `with` block")


def end_block(leave: Callable[..., Any], error: Exception | None) -> Steps[None]:
    """Ends Django's block, which commits or rolls back."""
    yield leave(error and type(error), error, None)
