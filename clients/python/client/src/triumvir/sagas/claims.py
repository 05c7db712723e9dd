"""What a worker says when it claims an attempt."""

from __future__ import annotations

import json
import logging
import math
import os
import socket
import time
from collections.abc import Callable

from ..base import Client
from ..cluster.data import AHEAD_LEVEL, CONTROL, Document, Duration, seconds
from ..errors import Malformed, Refused
from ..steps import Steps
from . import deputy
from .plan import Plan

log = logging.getLogger("triumvir")

LEASE, LEASE_MIN, LEASE_MAX = 2.0, 0.5, 300.0
NAME_MAX = 128
# How often a worker repeats a warning at most.
WARN_EVERY = 30.0
# For how many seconds the claims are those of 634e3262, after such a replica has refused one.
OLDER_FOR = 60.0
# With these reasons, a replica refuses a claim that is too new for it.
TOO_NEW = ("unknown-field", "unknown-variant")


class Claims:
    def __init__(
        self, client: Client, plan: Plan, name: str | None, lease: Duration, allows_runs: Callable[[], bool]
    ) -> None:
        self.level = 0
        """The feature level of the worker's last attempt, unless a replica has refused a claim as too new since."""
        self._allows_runs = allows_runs
        self.lease = seconds(lease)
        if not LEASE_MIN <= self.lease <= LEASE_MAX:
            raise Malformed(f"`lease` must be from {LEASE_MIN} to {LEASE_MAX:.0f} seconds: {lease}")
        self.needs_deputy = self.lease < plan.longest_call() and deputy.is_possible()
        self._client, self._plan, self._name = client, plan, checked_name(name)
        self._older, self._fields = json.dumps(plan.seal()), self._write_fields()
        self._older_until = self._noticed = -math.inf
        self._notice: str | None = None
        if not self.needs_deputy:
            self.outlast_calls()

    def outlast_calls(self) -> None:
        """From now on, asks for leases that need no renewal during a call."""
        self.lease = max(self.lease, min(self._plan.longest_call(), LEASE_MAX))
        self._fields = self._write_fields()

    def send(self, text: str, wait: float) -> Steps[Document]:
        """With the same `text`, the cluster gives the same attempt again."""
        requests, kind = self._client._sagas, self._plan.kind
        if time.monotonic() >= self._older_until:
            ahead = self._ahead()
            try:
                answer = yield from requests.claim(kind, f'{{{self._fields}{ahead},"claim":"{text}"}}', wait)
            except Refused as error:
                if error.reason_code in TOO_NEW:
                    self.level = 0
                    if ahead:
                        # The replica may know all other fields, so the next claim lacks only this one.
                        return {}
                if error.reason_code != "unknown-field" or not self._plan.suits_older_replicas():
                    raise
                self._older_until = time.monotonic() + OLDER_FOR
            else:
                self._note(answer.get("notice"))
                return answer
        return (yield from requests.claim(kind, self._older, wait))

    def for_commit(self, text: str) -> str:
        return f'{{{self._fields}{self._ahead()},"claim":"{text}","kind":"{self._plan.kind}"}}'

    def _ahead(self) -> str:
        """Returns the field that asks for a run. Replicas below its feature level refuse it."""
        return ',"ahead":true' if self.level >= AHEAD_LEVEL and self._allows_runs() else ""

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
