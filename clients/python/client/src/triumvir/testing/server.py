"""Runs the real engine in memory, with `triumvir test-server`."""

import json
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from datetime import datetime
from pathlib import Path
from typing import Any, ClassVar
from unittest import mock

from ..cluster.connections import Connections, NoAnswer, Request
from ..cluster.credentials import Credentials
from ..cluster.data import EPOCH, MILLISECOND, Document, Duration, seconds
from ..cluster.sending import explain
from ..errors import Refused, Unavailable
from ..registered.independent import is_inside_work
from ..sagas.aio import AsyncSaga
from ..sagas.claims import LEASE_MAX
from ..sagas.threads import Saga
from ..steps import Steps, Wait, run, run_async
from .cluster import as_default, options, program, running, without_token
from .outer import Outer

# A worker that stops awaits its claims, so they wait only for so many seconds.
CLAIM_WAIT = 0.05
POLL = 0.002
# The server moves the clock for as long as the steps make progress, so only it can tell when to give up.
CLOCK_TIMEOUT = 7 * 86_400.0

type Kind = str | Saga | AsyncSaga


class TestServer:
    """One replica in memory, which ends with the `with` block. Meanwhile, clients without `replicas` use it.

    `participants` and `outboxes` are those of `LocalCluster`.
    """

    # pytest would take it for a class of tests.
    __test__ = False
    _active: ClassVar[bool] = False

    def __init__(
        self, participants: Mapping[str, str] | None = None, outboxes: Mapping[str, Sequence[str]] | None = None
    ) -> None:
        self._command = [program(), "test-server", *options(participants or {}, outboxes or {})]
        self._block, self._outer = ExitStack(), Outer()
        self.replicas: list[str] = []
        """The HTTP address of the replica."""

    def __enter__(self) -> TestServer:
        with ExitStack() as block:
            block.enter_context(without_token)
            log = Path(block.enter_context(tempfile.TemporaryDirectory(prefix="triumvir-")), "server.log")
            self.replicas = [json.loads(block.enter_context(running(self._command, log, needs_guard=False)))["http"]]
            block.enter_context(as_default(self.replicas))
            block.enter_context(mock.patch("triumvir.sagas.worker.CLAIM_WAIT", CLAIM_WAIT))
            block.enter_context(mock.patch.object(TestServer, "_active", True))
            self._outer.install(block)
            self._block = block.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._block.close()

    def use_transaction(self, database: str, connection: Any) -> None:
        """Turns the work at a database into savepoints of the connection's transaction, which the test rolls back."""
        self._outer.use(database, connection)

    def work(self, *sagas: Saga) -> None:
        """Runs workers in the background until the server ends."""
        if not all(isinstance(saga, Saga) for saga in sagas):
            raise TypeError("with asyncio, pass the sagas to `advance_async`, or use `async with saga.working()`")
        for saga in sagas:
            self._block.enter_context(saga.working(2, lease=LEASE_MAX))

    def advance(
        self, time: Duration = 0, *sagas: Saga, kinds: Sequence[Kind] | None = None, timeout: Duration = 30
    ) -> datetime:
        """Skips this time, from timer to timer, and returns the new time of the clock.

        Meanwhile, it runs the steps of `sagas` in the caller's thread. Before each jump and at the end, it waits until
        no step is due or running, or none of `kinds`. After `timeout` without progress, it raises `Refused`.
        """
        return run(self._advance(time, sagas, kinds, timeout))

    async def advance_async(
        self, time: Duration = 0, *sagas: AsyncSaga, kinds: Sequence[Kind] | None = None, timeout: Duration = 30
    ) -> datetime:
        """`advance` for asyncio."""
        return await run_async(self._advance(time, sagas, kinds, timeout))

    def _advance(
        self, time: Duration, sagas: Sequence[Saga | AsyncSaga], kinds: Sequence[Kind] | None, timeout: Duration
    ) -> Steps[datetime]:
        if seconds(time) < 0:
            raise ValueError("the time cannot go back")
        if isinstance(kinds, str):
            raise TypeError(f"`kinds` is a list: write kinds=[{kinds!r}]")
        if self._outer.gate.is_needed and is_inside_work():
            raise RuntimeError("the steps need the connections of the test: call `advance` after the transaction")
        names = None if kinds is None else [one if isinstance(one, str) else one._plan.kind for one in kinds]
        fields = {"kinds": names, "wait_millis": round(seconds(timeout) * 1000)}
        gate, millis = self._outer.gate, round(seconds(time) * 1000)
        while True:
            before = gate.ended.copy()
            now = yield from gate.open_during(self._move, {**fields, "advance_millis": millis}, sagas)
            # A function for `on_commit` may have made further steps due.
            if not any(names is None or kind in names for kind in gate.ended.copy() - before):
                return now
            millis = 0

    def _move(self, fields: Document, sagas: Sequence[Saga | AsyncSaga]) -> Steps[datetime]:
        body, headers = json.dumps(fields).encode(), {"Content-Type": "application/json"}
        with closing(Connections(Credentials(None))) as connections:
            # It is sent only once, because each request skips more.
            asked = connections.start(Request(self.replicas[0], "/v1/clock", body, headers, timeout=CLOCK_TIMEOUT))
            while not asked.done():
                for saga in sagas:
                    yield saga._work_off()
                yield Wait([asked], POLL if sagas else None)
        if isinstance(error := asked.exception(), NoAnswer):
            raise Unavailable(f"the test server has not answered: {error}") from error
        answer = json.loads(asked.result().body)
        if asked.result().status != 200:
            raise Refused(explain(answer), answer)
        return EPOCH + MILLISECOND * int(answer["now_millis"])
