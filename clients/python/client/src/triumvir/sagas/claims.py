"""What a worker says when it claims an attempt."""

import json
import logging
import math
import os
import socket
import time
from collections.abc import Callable

from ..base import Client
from ..cluster.data import CONTROL, Document, Duration, seconds
from ..errors import Malformed
from ..steps import Steps
from . import deputy
from .plan import Plan

log = logging.getLogger("triumvir")

LEASE, LEASE_MIN, LEASE_MAX = 2.0, 0.5, 300.0
NAME_MAX = 128
# How often a worker repeats a warning at most.
WARN_EVERY = 30.0


class Claims:
    def __init__(
        self, client: Client, plan: Plan, name: str | None, lease: Duration, allows_runs: Callable[[], bool]
    ) -> None:
        self._allows_runs = allows_runs
        self.lease = seconds(lease)
        if not LEASE_MIN <= self.lease <= LEASE_MAX:
            raise Malformed(f"`lease` must be from {LEASE_MIN} to {LEASE_MAX:.0f} seconds: {lease}")
        self.needs_deputy = self.lease < plan.longest_call() and deputy.is_possible()
        self._client, self._plan, self._name = client, plan, checked_name(name)
        self._fields = self._write_fields()
        self._noticed = -math.inf
        self._notice: str | None = None
        if not self.needs_deputy:
            self.outlast_calls()

    def outlast_calls(self) -> None:
        """From now on, asks for leases that need no renewal during a call."""
        self.lease = max(self.lease, min(self._plan.longest_call(), LEASE_MAX))
        self._fields = self._write_fields()

    def send(self, text: str, wait: float) -> Steps[Document]:
        """With the same `text`, the cluster gives the same attempt again."""
        body = f'{{{self._fields}{self._ahead()},"claim":"{text}"}}'
        answer = yield from self._client._sagas.claim(self._plan.kind, body, wait)
        self._note(answer.get("notice"))
        return answer

    def for_commit(self, text: str) -> str:
        return f'{{{self._fields}{self._ahead()},"claim":"{text}","kind":"{self._plan.kind}"}}'

    def _ahead(self) -> str:
        """Returns the field that asks for a run."""
        return ',"ahead":true' if self._allows_runs() else ""

    def _write_fields(self) -> str:
        return json.dumps({**self._plan.seal(), "worker": self._name, "lease_millis": round(self.lease * 1000)})[1:-1]

    def _note(self, notice: str | None) -> None:
        if not notice:
            self._notice = None
        elif notice != self._notice and time.monotonic() - self._noticed >= WARN_EVERY:
            self._notice, self._noticed = notice, time.monotonic()
            log.warning("the plan of this worker for %s: %s", self._plan.kind, notice)


def new_text() -> str:
    return os.urandom(16).hex()


def checked_name(name: str | None) -> str:
    if name is None:
        return f"{socket.gethostname().encode('ascii', 'replace').decode()[:100]}:{os.getpid()}"
    if not isinstance(name, str) or CONTROL.search(name) or not 1 <= len(name.encode()) <= NAME_MAX:
        raise Malformed(f"`worker` is a name of 1 to {NAME_MAX} bytes without control characters: {name!r:.80}")
    return name
