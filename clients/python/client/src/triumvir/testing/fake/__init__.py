"""A cluster that exists only in this process. It stays at feature level 9, and `TestServer` supersedes it."""

from __future__ import annotations

import difflib
import functools
import json
import time
from collections.abc import Awaitable, Mapping, Sequence
from contextlib import ExitStack, nullcontext, suppress
from types import TracebackType
from typing import Any, ClassVar, Literal, NoReturn, overload
from unittest import mock

from ...aio import AsyncTriumvir
from ...base import Client
from ...borrowed import blocks
from ...borrowed.branch import Branch as Branch
from ...borrowed.branch import Loan as Loan
from ...client import Triumvir as Triumvir
from ...cluster.data import Duration, seconds, written
from ...cluster.exchange import Cluster, Outcome
from ...cluster.requests import Requests
from ...cluster.sending import Exchange
from ...errors import AlreadyDone as AlreadyDone
from ...errors import Conflict as Conflict
from ...errors import Refused, Unknown
from ...ids import checked_id, new_id
from ...messages import ALLOWED, NEEDED, wrong_message
from ...outbox import AsyncOutbox, BaseOutbox, Outbox
from ...sagas.aio import AsyncSaga, AsyncSagaHandle
from ...sagas.markers import Marker as Marker
from ...sagas.threads import Saga, SagaHandle
from ...steps import Steps, result_of, run, run_async, running_loop
from ...transactions.branches import Branches
from ...transactions.release import reason, release, trace
from ...transactions.terms import Terms
from ...values import document
from .. import plain as plain
from ..held import KeptHeld
from ..kept import KeptWork, Waiting
from ..local import KeptDatabase
from .refusals import refuse_feature
from .relay import Relay, Row
from .sagas import Sagas

Step = Literal["begin", "prepare", "commit", "answer"]

# For the parts that are lists: the fields that an entry needs, and those that it may have.
ENTRIES = {
    "publish": (NEEDED, ALLOWED),
    "sql": ({"text"}, {"params", "expect_rows"}),
}


class Fake(KeptWork):
    """Takes the place of the cluster for all clients of this process, for the length of a `with` block.

    The work is committed or rolled back at the end of its transaction, with the driver's own methods. So it needs no
    prepared transactions, and any database will do, also a mock. It refuses the same mistakes as a cluster.
    """

    active: ClassVar[int] = 0
    """How many are in use."""

    def __init__(self) -> None:
        super().__init__()
        self.committed: list[Branches] = []
        """The transactions that are committed. `parts` has what each does at its participants."""
        self.fields = {"prepared", "sql", "publish", "request", "operations"}
        """A field that looks like one of these is refused as misspelt. Add such fields of your own participants."""
        self._failures: list[tuple[Step, str | None, Exception]] = []
        self._sagas = Sagas()
        self._relay = Relay(self._sagas)
        self._patches = ExitStack()

    def fail(self, step: Step, error: Exception, *, at: str | None = None) -> None:
        """Lets the next transaction that reaches this step fail once.

        - `begin`: before the work, for example with `triumvir.Unavailable("…")`
        - `prepare`: when a database has done its part. `at` names one
        - `commit`: before the decision, for example with `triumvir.Conflict("…")`. The client does the work again then
        - `answer`: the transaction is committed, but the client gets an error, such as `triumvir.Unknown("…")`
        """
        self._failures.append((step, at, error))

    @overload
    def work(self, saga: Saga, *others: Saga) -> None: ...

    @overload
    def work(self, saga: AsyncSaga, *others: AsyncSaga) -> Awaitable[None]: ...

    def work(self, saga: Saga | AsyncSaga, *others: Saga | AsyncSaga) -> Awaitable[None] | None:
        """Runs the steps of these kinds in the caller's thread, until none is due. With asyncio, await it."""
        return self._work_for(0, (saga, *others))

    @overload
    def relay(self, outbox: Outbox) -> list[Row]: ...

    @overload
    def relay(self, outbox: AsyncOutbox) -> Awaitable[list[Row]]: ...

    def relay(self, outbox: Outbox | AsyncOutbox) -> Awaitable[list[Row]] | list[Row]:
        """Takes the rows out of an outbox, and returns each as `(at, part)`. With asyncio, await it.

        Those for sagas start or signal them. It reads and deletes on the connection of `outbox`, and does not commit.
        A row with `not_before` stays until `advance` has reached that time.
        """
        steps = self._relay.deliver(outbox._connection)
        return run_async(steps) if isinstance(outbox, AsyncOutbox) else run(steps)

    def elsewhere(self, saga: Saga | AsyncSaga, step: str, result: object = None) -> None:
        """Stands in for the service that runs this step. It has this result, or refuses if that is a `Refused`."""
        if saga._plan.steps.get(step, {}).get("kind") != "elsewhere":
            raise ValueError(f"{saga._plan.kind} has no step {step!r} elsewhere")
        text = reason(str(result)) if isinstance(result, Refused) else written("the result", result)
        self._sagas.stand_in(saga._plan.kind, step, isinstance(result, Refused), text)

    @overload
    def advance(self, time: Duration, *sagas: Saga) -> None: ...

    @overload
    def advance(self, time: Duration, saga: AsyncSaga, /, *others: AsyncSaga) -> Awaitable[None]: ...

    def advance(self, time: Duration, *sagas: Any) -> Awaitable[None] | None:
        """Lets time pass for the timers, waits, retries and time limits of sagas. It stands still until a worker runs.

        The steps of `sagas` run in the caller's thread, each at the time at which it falls due. With asyncio, await it.
        """
        if seconds(time) < 0:
            raise ValueError("the time cannot go back")
        if sagas:
            return self._work_for(round(seconds(time) * 1000), sagas)
        self._sagas.advance(round(seconds(time) * 1000))
        return None

    @overload
    def fire(self, saga: Saga, schedule: str) -> SagaHandle: ...

    @overload
    def fire(self, saga: AsyncSaga, schedule: str) -> AsyncSagaHandle: ...

    def fire(self, saga: Saga | AsyncSaga, schedule: str) -> SagaHandle | AsyncSagaHandle:
        """Starts the saga of a schedule for the present time. The fake reads no cron expression."""
        return saga.handle(self._sagas.fire(saga._schedule_name(schedule)).partition("/")[2])

    def __enter__(self) -> Fake:
        with ExitStack() as patches:
            calls: dict[str, Any] = {
                "draw": self._draw,
                "send": refuse_newer,
                "turn": lambda *_: result_of({}),
                "is_back": self._is_back,
                "commit": self._commit,
                "abort": self._abort,
            }
            patches.enter_context(mock.patch.multiple(Cluster, **calls))
            patches.enter_context(mock.patch.object(Cluster, "identify", identify))
            patches.enter_context(mock.patch.object(Client, "_may_skip_cluster", lambda _: False))
            patches.enter_context(mock.patch.object(Client, "_hold", lambda client, terms: self._hold(client, terms)))
            calls = {
                name: getattr(self._sagas, name) for name in vars(Requests) if name[0] != "_" and name in vars(Sagas)
            }
            patches.enter_context(mock.patch.multiple(Requests, **calls))
            patches.enter_context(mock.patch.object(BaseOutbox, "_insert", self._relay.beside(BaseOutbox._insert)))
            patches.enter_context(mock.patch("triumvir.sagas.heartbeats.EVERY", 0))
            patches.enter_context(mock.patch("triumvir.sagas.deputy.running", lambda *_: nullcontext(lambda: None)))
            database = functools.partial(KeptDatabase, self._markers, self._reach_prepare)
            patches.enter_context(mock.patch("triumvir.sagas.local.Database", database))
            patches.enter_context(mock.patch.object(blocks, "entered", self._branch))
            patches.enter_context(mock.patch.object(blocks, "async_entered", self._async_branch))
            # The `with` block of a held connection must end in the task in which it has begun.
            patches.enter_context(mock.patch("triumvir.aio.clean_up", lambda work, *_: work))
            patches.enter_context(mock.patch.object(Fake, "active", Fake.active + 1))
            self._patches = patches.pop_all()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._patches.close()
        # What a service has joined, and nobody has committed.
        for txn in list(self._held):
            with suppress(Exception):
                run(self._abort(txn, (), 0))

    def _work_for(self, millis: float, sagas: Sequence[Saga | AsyncSaga]) -> Awaitable[None] | None:
        if len({isinstance(saga, AsyncSaga) for saga in sagas}) > 1:
            raise TypeError("the sagas of one call are all for threads or for asyncio")

        def work(left: float) -> Steps[None]:
            while True:
                before = self._sagas.moves
                for saga in sagas:
                    yield saga._work_off()
                # One kind may have given work to another.
                if len(sagas) > 1 and self._sagas.moves != before:
                    continue
                if not left:
                    return
                left = self._sagas.advance(left, until_timer=True)

        return run_async(work(millis)) if isinstance(sagas[0], AsyncSaga) else run(work(millis))

    def _reach(self, step: Step, participant: str | None = None, txn: str = "") -> None:
        """Fails if a test has asked for it."""
        for failure in self._failures:
            if failure[0] == step and failure[1] in (None, participant):
                self._failures.remove(failure)
                if isinstance(failure[2], Unknown):
                    failure[2].id = txn
                raise failure[2]

    def _hold(self, client: Client, terms: Terms) -> KeptHeld:
        def keep(held: KeptHeld) -> None:
            self._reach_prepare(terms)
            self._keep(Waiting(terms, held.end, running_loop() if isinstance(client, AsyncTriumvir) else None))

        return KeptHeld(terms, client._source(terms.participant), self._take_message, keep)

    def _reach_prepare(self, terms: Terms) -> None:
        try:
            self._reach("prepare", terms.participant)
        except Exception as error:
            terms.transaction._state.retry.database_errors.append(error)
            raise

    def _draw(self) -> Steps[str]:
        yield from ()
        self._reach("begin")
        return new_id(int(time.time() * 1000))

    def _is_back(self, participants: Sequence[str]) -> Steps[bool]:
        yield from ()
        return True

    def _commit(self, transaction: Branches, patience: float | None = None) -> Steps[None]:
        if transaction._state.phase == "committed":
            return
        try:
            self._check(transaction)
            self._sagas.admit(transaction)
            self._reach("commit", txn=transaction.id)
            yield from self._commit_kept(transaction)
        except BaseException as error:
            yield from self._abort(transaction.id, (), 0, release(transaction._state, error), trace(error))
            raise
        self.committed.append(transaction)
        self._sagas.committed(transaction)
        self._reach("answer", txn=transaction.id)

    def _abort(
        self,
        txn: str,
        participants: Sequence[str],
        patience: float,
        step: Mapping[str, Any] | None = None,
        traceback: str | None = None,
        passed: str | None = None,
    ) -> Steps[Outcome]:
        txn = checked_id(txn)
        if any(one.id == txn for one in self.committed):
            return "committed"
        yield from self._roll_back_kept(txn)
        self._sagas.aborted(txn, step, traceback)
        return "aborted"

    def _check(self, transaction: Branches) -> None:
        """Refuses what a cluster would refuse."""
        if transaction.id in self._aborted:
            raise Refused(f"transaction {transaction.id} is aborted", {})
        for held in self._held.get(transaction.id, []):
            if (name := held.terms.participant) not in transaction.prepared():
                raise Refused(f"work is prepared at {name}, but the transaction lacks add({name!r}, prepared=True)", {})
        for name, part in transaction.parts.items():
            if wrong := self._wrong(json.loads(document(name, part))):
                raise Refused(f"{name}: {wrong}", {"cause": {"participant": name, "word": "malformed"}})

    def _wrong(self, part: dict[str, Any]) -> str | None:
        fields = part.keys() - {"at"}
        if not fields:
            return "the part does not say what to do"
        for field in fields - self.fields:
            if meant := difflib.get_close_matches(field, self.fields, 1, 0.75):
                return f"unknown field `{field}`: did you mean `{meant[0]}`?"
        for field in fields & ENTRIES.keys():
            needed, allowed = ENTRIES[field]
            entries = part[field] if isinstance(part[field], list) and part[field] else [None]
            if not all(isinstance(one, dict) and needed <= one.keys() <= needed | allowed for one in entries):
                return f"`{field}` is a list of dictionaries with {sorted(needed)}, and perhaps {sorted(allowed)}"
        return next(filter(None, map(wrong_message, part.get("publish", ()))), None)


def refuse_newer(_: Cluster, exchange: Exchange) -> NoReturn:
    refuse_feature(f"{exchange.method} {exchange.path or exchange.call}")


def identify(cluster: Cluster) -> Steps[str]:
    """Clients with the same ports count as those of one cluster."""
    yield from ()
    return ",".join(sorted({replica.rpartition(":")[2] for replica in cluster.replicas.all()}))
