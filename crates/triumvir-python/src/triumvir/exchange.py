"""What a client asks the cluster, and what the answers mean.

Nothing here does I/O. Each method of `Cluster` is a generator that yields what to do next: send a request, or
pause. The clients do that, and send the answer back or throw `NoAnswer`.
"""

from __future__ import annotations

import json
import logging
import os
import random
import re
import sys
import time
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, field
from importlib import import_module
from typing import Any, Literal, TypeVar, Union

from .errors import Conflict, Refused, Unavailable, Unknown

T = TypeVar("T")

Call = Literal["begin", "commit", "abort"]
Outcome = Literal["aborted", "committed", "expired"]
# What the status of the answer to an abort says.
OUTCOMES: dict[int, Outcome] = {200: "aborted", 409: "committed", 410: "expired"}
# The statuses with which the answer to a commit states the outcome.
DECIDED = (200, 202, 409)

log = logging.getLogger("triumvir")

# The HTTP addresses of `triumvir dev`.
REPLICAS = "127.0.0.1:7501,127.0.0.1:7502,127.0.0.1:7503"
# The first pause after all replicas were asked, and the longest one.
PAUSE = 0.05
PAUSE_MAX = 1.0
# Before the work begins, nothing is locked, so the application can be told soon.
BEGIN_PATIENCE = 10.0
# Databases undo by themselves what nobody commits, so a failure need not wait long for the cluster.
ABORT_PATIENCE = 3.0


class NoAnswer(Exception):
    """A replica has sent no answer. It may have received the request."""


@dataclass(frozen=True)
class Request:
    """A request to one replica."""

    replica: str
    path: str
    body: bytes
    headers: Mapping[str, str]


@dataclass(frozen=True)
class Pause:
    seconds: float


@dataclass(frozen=True)
class Answer:
    status: int
    body: bytes


Step = Union[Request, Pause]
Steps = Generator[Step, Any, T]


@dataclass(eq=False)
class Branches:
    """What a transaction does at its participants. Each part is a document, as in docs/applications.md."""

    id: str
    """The id of the transaction."""
    first_attempt: str
    """The id of the first transaction that tried the same work."""
    parts: dict[str, dict[str, Any]] = field(default_factory=dict)
    results: dict[str, Any] = field(default_factory=dict)
    """After the commit: what the participants have returned, such as the rows of a query."""

    def gid(self, participant: str) -> str:
        """The name under which the application prepares its work in a database."""
        if participant in self.parts:
            raise ValueError(f"{participant} already has its part of this transaction: do all its work in one block")
        return f"triumvir/{participant}/{self.id}"

    def add(self, participant: str, **part: Any) -> None:
        """Adds a part that the participant does itself, as soon as the transaction commits.

        For example `add("events", publish=[{"to": "orders.created", "data": 42}])`, or
        `add("payments", request={"account": "ann", "amount": 20})`.
        """
        if participant in self.parts:
            raise ValueError(f"{participant} already has its part of this transaction")
        self.parts[participant] = part

    def prepared(self) -> list[str]:
        """The participants where the application has prepared work."""
        return [name for name, part in self.parts.items() if "prepared" in part]


class Cluster:
    """The replicas of a cluster."""

    def __init__(self, replicas: Sequence[str] | None, patience: float) -> None:
        self._replicas = None if replicas is None else addresses(replicas)
        self.patience = patience
        # The number of the replica that has answered last.
        self._working = 0
        self._databases: set[str] = set()

    def draw(self) -> Steps[str]:
        """Draws the id of a new transaction."""
        answer = yield from self._begin({})
        return str(answer["id"])

    def check(self, participant: str) -> Steps[None]:
        """Refuses a participant at which an application cannot prepare work. Asks once for each."""
        if participant in self._databases:
            return
        answer = yield from self._begin({"participants": [participant]})
        known = answer["participants"][0]
        if not known["prepare"]:
            raise Refused(f"{participant} ({known['kind']}) does not take part with an own transaction: use `add`")
        self._databases.add(participant)

    def commit(self, work: Branches) -> Steps[None]:
        """Commits all parts, or none."""
        if not work.parts:
            return
        parts = [{"at": name, **part} for name, part in work.parts.items()]
        body = {"parts": parts, "first_attempt": work.first_attempt}
        status, answer = yield from self._exchange(work.id, "commit", body, self.patience, trace_context())
        if status >= 300:
            error = Conflict if answer.get("retry") == "new-transaction" else Refused
            raise error(explain(answer), answer)
        work.results.update(answer["results"])
        if answer["applying"]:
            log.info("%s is committed, and soon visible at %s", work.id, ", ".join(answer["applying"]))

    def abort(self, txn: str, participants: Sequence[str], patience: float) -> Steps[Outcome]:
        """Aborts a transaction unless it is committed. Returns which of the two it is."""
        body = {"participants": list(participants)}
        status, answer = yield from self._exchange(txn, "abort", body, patience)
        if status not in OUTCOMES:
            if maybe_applied(answer):
                raise Unknown(explain(answer), answer, id=txn)
            raise Refused(explain(answer), answer)
        return OUTCOMES[status]

    def _begin(self, body: object) -> Steps[dict[str, Any]]:
        try:
            status, answer = yield from self._exchange("", "begin", body, min(self.patience, BEGIN_PATIENCE))
        except Unknown as error:
            raise Unavailable(str(error)) from None
        if status != 200:
            raise Refused(explain(answer), answer)
        return answer

    def _exchange(
        self, txn: str, call: Call, body: object, patience: float, headers: Mapping[str, str] | None = None
    ) -> Steps[tuple[int, dict[str, Any]]]:
        """Sends a request to one replica after another until the answer is final.

        That is safe: the cluster applies a request once, however often it is sent.
        """
        replicas = self._replicas or addresses(os.environ.get("REPLICAS", REPLICAS))
        until, pause, tries = time.monotonic() + patience, PAUSE, 0
        data = json.dumps(body).encode()
        headers = {"Content-Type": "application/json", **(headers or {})}
        path = "/v1/transactions" if call == "begin" else f"/v1/transactions/{txn}/{call}"
        # Whether one of the requests may have been applied. A refusal says nothing about the requests before it.
        in_doubt = False
        while True:
            replica = replicas[self._working % len(replicas)]
            try:
                answer = yield Request(replica, path, data, headers)
                status, content = answer.status, read(answer)
                in_doubt = in_doubt or maybe_applied(content)
                if content.get("retry") != "same-request":
                    if call == "commit" and in_doubt and status not in DECIDED:
                        raise Unknown(explain(content), content, id=txn)
                    return status, content
                reason = explain(content)
            except Refused as error:
                if call == "commit" and in_doubt:
                    raise Unknown(str(error), id=txn) from None
                raise
            except NoAnswer as error:
                # A replica that has crashed may have forwarded the request before.
                in_doubt = True
                reason = f"{replica} has not answered ({error})"
            tries += 1
            if time.monotonic() > until:
                raise Unknown(f"none of the replicas {', '.join(replicas)} could answer in time: {reason}", id=txn)
            # The first one tells that something is wrong. The others come several times a second.
            log.log(logging.WARNING if tries == 1 else logging.INFO, "asking another replica: %s", reason)
            # Another thread may have moved on already.
            self._working = replicas.index(replica) + 1
            if tries % len(replicas) == 0:
                yield Pause(pause * random.uniform(0.5, 1))
                pause = min(2 * pause, PAUSE_MAX)


def addresses(replicas: Sequence[str]) -> list[str]:
    """Checks the addresses of replicas, which may be a text with commas."""
    if isinstance(replicas, str):
        replicas = replicas.split(",")
    found = [replica.strip().removeprefix("http://").rstrip("/") for replica in replicas]
    wrong = [replica for replica in found if not re.fullmatch(r"([\w.-]+|\[[\da-fA-F:.]+\]):\d+", replica)]
    if wrong or not found:
        raise ValueError(f"replicas: {', '.join(wrong) or 'none'}: an address is HOST:PORT, such as 127.0.0.1:7501")
    return found


def read(answer: Answer) -> dict[str, Any]:
    """The document in an answer."""
    try:
        content = json.loads(answer.body)
    except ValueError:
        content = None
    if isinstance(content, dict):
        return content
    text = f"status {answer.status} without a JSON document"
    if answer.status >= 500:
        # From a proxy that does not reach the replica.
        raise NoAnswer(text)
    raise Refused(f"{text}: is this the HTTP address of a replica?")


def maybe_applied(answer: Mapping[str, Any]) -> bool:
    """Whether this error says that the transaction is applied, or may be."""
    return answer.get("applied") in ("applied", "unknown")


def explain(answer: Mapping[str, Any]) -> str:
    """The message of an error: what has happened, and what to do."""
    what = ": ".join(answer[key] for key in ("title", "detail") if answer.get(key))
    return f"{what} ({answer.get('code')}). Next: {answer.get('next')}"


def trace_context() -> dict[str, str]:
    """The current span of the application, if it uses OpenTelemetry. The commit then appears below it."""
    headers: dict[str, str] = {}
    if "opentelemetry.trace" in sys.modules:
        import_module("opentelemetry.propagate").inject(headers)
    return headers
