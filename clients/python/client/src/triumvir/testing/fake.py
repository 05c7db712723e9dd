"""A stand-in for the cluster that commits transactions in this process. It records sagas, and does not run them."""

import difflib
import json
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from types import TracebackType
from typing import Any, ClassVar, Literal, NoReturn
from unittest import mock

from ..aio import AsyncTriumvir
from ..base import Client
from ..borrowed import blocks
from ..cluster.data import Document, Signal
from ..cluster.exchange import Cluster, Outcome
from ..cluster.requests import Requests
from ..cluster.sending import Exchange
from ..errors import Refused, Unknown
from ..ids import checked_id, new_id
from ..messages import ALLOWED, NEEDED, wrong_message
from ..steps import Steps, result_of, run, running_loop
from ..transactions.branches import Branches
from ..transactions.terms import Terms
from ..values import document
from .held import KeptHeld
from .kept import KeptWork, Waiting

type Step = Literal["begin", "prepare", "commit", "answer"]

# For the parts that are lists: the fields that an entry needs, and those that it may have.
ENTRIES = {
    "publish": (NEEDED, ALLOWED),
    "sql": ({"text"}, {"params", "expect_rows"}),
}


class Fake(KeptWork):
    """Takes the place of the cluster for all clients of this process, for the length of a `with` block.

    The work is committed or rolled back at the end of its transaction, with the driver's own methods. So it needs no
    prepared transactions, and any database will do, also a mock. It refuses the same mistakes as a cluster.
    Only `TestServer` runs sagas.
    """

    active: ClassVar[int] = 0
    """How many are in use."""

    def __init__(self) -> None:
        super().__init__()
        self.committed: list[Branches] = []
        """The transactions that are committed. `parts` has what each does at its participants."""
        self.started: list[tuple[str, Any]] = []
        """The name and the input of each start of a saga, unless its transaction is rolled back."""
        self.signals: list[tuple[str, str, Any]] = []
        """The saga, the name and the value of each signal, unless its transaction is rolled back."""
        self.fields = {"prepared", "sql", "publish", "request", "operations"}
        """A field that looks like one of these is refused as misspelt. Add such fields of your own participants."""
        self._failures: list[tuple[Step, str | None, Exception]] = []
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
            calls: dict[str, Any] = {
                "draw": self._draw,
                "send": refuse_request,
                "turn": lambda *_: result_of({}),
                "is_back": self._is_back,
                "commit": self._commit,
                "abort": self._abort,
            }
            patches.enter_context(mock.patch.multiple(Cluster, **calls))
            patches.enter_context(mock.patch.object(Cluster, "identify", identify))
            patches.enter_context(mock.patch.object(Client, "_may_skip_cluster", lambda _: False))
            patches.enter_context(mock.patch.object(Client, "_hold", lambda client, terms: self._hold(client, terms)))
            patches.enter_context(mock.patch.multiple(Requests, start=self._start, signal=self._signal))
            patches.enter_context(mock.patch.object(blocks, "entered", self._branch))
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
                run(self._abort(txn))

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
            self._reach("commit", txn=transaction.id)
            yield from self._commit_kept(transaction)
        except BaseException:
            yield from self._abort(transaction.id)
            raise
        self.committed.append(transaction)
        self._record(transaction._state.commit.starts, transaction._state.commit.signals)
        self._reach("answer", txn=transaction.id)

    def _start(self, name: str, input: str, txn: str | None) -> Steps[Document]:
        yield from ()
        if not txn:
            self._record([(name, input)], [])
        return {"name": name, "state": "starting", "transaction": txn}

    def _signal(self, signal: Signal, txn: str | None) -> Steps[Document]:
        yield from ()
        if not txn:
            self._record([], [signal])
        return {"name": signal.saga, "state": "starting"}

    def _record(self, starts: Sequence[tuple[str, str]], signals: Sequence[Signal]) -> None:
        self.started += [(name, json.loads(input)) for name, input in starts]
        for signal in signals:
            if signal.start is not None and signal.saga not in dict(self.started):
                self.started.append((signal.saga, json.loads(signal.start)))
            self.signals.append((signal.saga, signal.name, json.loads(signal.value)))

    def _abort(self, txn: str, *_: object) -> Steps[Outcome]:
        txn = checked_id(txn)
        if any(one.id == txn for one in self.committed):
            return "committed"
        yield from self._roll_back_kept(txn)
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


def refuse_request(_: Cluster, exchange: Exchange) -> NoReturn:
    raise NotImplementedError(
        f"the fake cannot answer {exchange.method} {exchange.path or exchange.call}: use `TestServer`, or the fixture "
        "triumvir_server"
    )


def identify(cluster: Cluster) -> Steps[str]:
    """Clients with the same ports count as those of one cluster."""
    yield from ()
    return ",".join(sorted({replica.rpartition(":")[2] for replica in cluster.replicas.all()}))
