"""Runs the real engine in memory, with `triumvir test-server`."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, ClassVar
from unittest import mock

from ..cluster.connections import ANSWER_TIMEOUT, Connections, Request
from ..cluster.credentials import Credentials
from ..cluster.data import Duration, seconds
from ..cluster.sending import explain
from ..errors import Refused
from ..sagas.aio import AsyncSaga
from ..sagas.claims import LEASE_MAX
from ..sagas.threads import Saga
from ..steps import Steps, Wait, run, run_async
from .cluster import as_default, options, program, running, without_token
from .outer import Outer, in_test_case

# A worker that stops awaits its claims, so they wait only for so many seconds.
CLAIM_WAIT = 0.05
POLL = 0.002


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
        self._outer.connections[database] = connection

    def work(self, *sagas: Saga) -> None:
        """Runs workers in the background until the server ends."""
        if not all(isinstance(saga, Saga) for saga in sagas):
            raise TypeError("with asyncio, pass the sagas to `advance_async`, or use `async with saga.working()`")
        if in_test_case():
            raise TypeError("another thread cannot use the transaction of a TestCase: pass the sagas to `advance`")
        for saga in sagas:
            self._block.enter_context(saga.working(2, lease=LEASE_MAX))

    def advance(
        self, time: Duration = 0, *sagas: Saga, kinds: Sequence[str] | None = None, timeout: Duration = 30
    ) -> None:
        """Skips this time, from timer to timer. Meanwhile, it runs the steps of `sagas` in the caller's thread.

        Before each jump and at the end, it waits until no step is due or running, or none of `kinds`. If that takes
        longer than `timeout`, it raises `Refused`.
        """
        run(self._advance(time, sagas, kinds, timeout))

    async def advance_async(
        self, time: Duration = 0, *sagas: AsyncSaga, kinds: Sequence[str] | None = None, timeout: Duration = 30
    ) -> None:
        """`advance` for asyncio."""
        await run_async(self._advance(time, sagas, kinds, timeout))

    def _advance(
        self, time: Duration, sagas: Sequence[Saga | AsyncSaga], kinds: Sequence[str] | None, timeout: Duration
    ) -> Steps[None]:
        if seconds(time) < 0:
            raise ValueError("the time cannot go back")
        fields = {"advance_millis": round(seconds(time) * 1000), "wait_millis": round(seconds(timeout) * 1000)}
        body, headers = json.dumps({**fields, "kinds": kinds}).encode(), {"Content-Type": "application/json"}
        request = Request(self.replicas[0], "/v1/clock", body, headers, timeout=seconds(timeout) + ANSWER_TIMEOUT)
        with closing(Connections(Credentials(None))) as connections:
            # It is sent only once, because each request skips more.
            asked = connections.start(request)
            while not asked.done():
                for saga in sagas:
                    yield saga._work_off()
                yield Wait([asked], POLL if sagas else None)
        if asked.result().status != 200:
            problem = json.loads(asked.result().body)
            raise Refused(explain(problem), problem)
        yield from self._outer.settle()
