"""A cluster that exists only in this process."""

from __future__ import annotations

import inspect
import uuid
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    AsyncExitStack,
    ExitStack,
    asynccontextmanager,
    contextmanager,
)
from types import TracebackType
from typing import Any, Literal, TypeVar
from unittest import mock

from ..aio import AsyncTriumvir
from ..client import Triumvir
from ..errors import Unknown
from ..exchange import Branches, Outcome

C = TypeVar("C")
Step = Literal["begin", "prepare", "commit", "answer"]


class Fake:
    """Takes the place of the cluster for all clients of this process, for the length of a `with` block.

    The work is committed or rolled back at the end of its transaction, with the driver's own methods. So it needs no
    prepared transactions, and any database will do, also a mock.
    """

    def __init__(self) -> None:
        self.committed: list[Branches] = []
        """The transactions that are committed. `parts` has what each does at its participants."""
        self._failures: list[tuple[Step, str | None, Exception]] = []
        # By transaction: the connections that have done their work, and how to leave them.
        self._held: dict[str, list[tuple[Any, Any]]] = {}
        self._patches = ExitStack()

    def fail(self, step: Step, error: Exception, *, at: str | None = None) -> None:
        """Lets the next transaction that reaches this step fail once.

        - `begin`: before the work, for example with `triumvir.Unavailable("…")`
        - `prepare`: when a database has done its part. `at` names one
        - `commit`: before the decision, for example with `triumvir.Conflict("…")`. The client does the work again then
        - `answer`: the transaction is committed, but the client gets an error, such as `triumvir.Unknown("…")`
        """
        self._failures.append((step, at, error))

    def __enter__(self) -> Fake:
        with ExitStack() as patches:
            for client, cluster in ((Triumvir, Threads(self)), (AsyncTriumvir, Tasks(self))):
                names = ("_draw", "_branch", "_commit", "_give_up", "abort")
                methods = {name: getattr(cluster, name.strip("_")) for name in names}
                patches.enter_context(mock.patch.multiple(client, **methods))
            self._patches = patches.pop_all()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._patches.close()

    def reach(self, step: Step, participant: str | None = None, txn: str = "") -> None:
        """Fails if a test has asked for it."""
        for failure in self._failures:
            if failure[0] == step and failure[1] in (None, participant):
                self._failures.remove(failure)
                if isinstance(failure[2], Unknown):
                    failure[2].id = txn
                raise failure[2]

    def hold(self, transaction: Branches, participant: str, connection: Any, block: Any) -> None:
        """Keeps the work in a database until the end of its transaction."""
        self.reach("prepare", participant)
        transaction.add(participant, prepared=True)
        self._held.setdefault(transaction.id, []).append((connection, block.pop_all()))

    def release(self, transaction: Branches) -> list[tuple[Any, Any]]:
        return self._held.pop(transaction.id, [])

    def end(self, transaction: Branches) -> None:
        self.committed.append(transaction)
        self.reach("answer", txn=transaction.id)

    def outcome(self, txn: str) -> Outcome:
        return "committed" if any(one.id == txn for one in self.committed) else "aborted"


class Threads:
    """What `Triumvir` does with the fake."""

    def __init__(self, fake: Fake) -> None:
        self._fake = fake

    def draw(self) -> str:
        self._fake.reach("begin")
        return str(uuid.uuid4())

    @contextmanager
    def branch(self, transaction: Branches, participant: str, connection: AbstractContextManager[C]) -> Iterator[C]:
        transaction.gid(participant)
        with ExitStack() as block:
            opened = block.enter_context(connection)
            yield opened
            self._fake.hold(transaction, participant, opened, block)

    def commit(self, transaction: Branches) -> None:
        self._fake.reach("commit", txn=transaction.id)
        for connection, block in self._fake.release(transaction):
            if hasattr(connection, "commit"):
                connection.commit()
            block.close()
        self._fake.end(transaction)

    def give_up(self, transaction: Branches, error: BaseException) -> None:
        for _, block in self._fake.release(transaction):
            block.__exit__(type(error), error, error.__traceback__)

    def abort(self, txn: str, participants: Sequence[str] = ()) -> Outcome:
        return self._fake.outcome(txn)


class Tasks:
    """What `AsyncTriumvir` does with the fake."""

    def __init__(self, fake: Fake) -> None:
        self._fake = fake

    async def draw(self) -> str:
        self._fake.reach("begin")
        return str(uuid.uuid4())

    @asynccontextmanager
    async def branch(
        self, transaction: Branches, participant: str, connection: AbstractAsyncContextManager[C]
    ) -> AsyncIterator[C]:
        transaction.gid(participant)
        async with AsyncExitStack() as block:
            opened: Any = await block.enter_async_context(connection)
            if not hasattr(opened, "commit"):
                # asyncpg commits every statement by itself, unless there is a transaction.
                await block.enter_async_context(opened.transaction())
            yield opened
            self._fake.hold(transaction, participant, opened, block)

    async def commit(self, transaction: Branches) -> None:
        self._fake.reach("commit", txn=transaction.id)
        for connection, block in self._fake.release(transaction):
            if hasattr(connection, "commit") and inspect.isawaitable(committing := connection.commit()):
                await committing
            await block.aclose()
        self._fake.end(transaction)

    async def give_up(self, transaction: Branches, error: BaseException) -> None:
        for _, block in self._fake.release(transaction):
            await block.__aexit__(type(error), error, error.__traceback__)

    async def abort(self, txn: str, participants: Sequence[str] = ()) -> Outcome:
        return self._fake.outcome(txn)
