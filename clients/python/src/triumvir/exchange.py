"""What a client asks the cluster, and what the answers mean.

Nothing here does I/O. Each method of `Cluster` is a generator that yields what to do next: send a request, or
pause. The clients do that, and send the answer back or throw `NoAnswer`.
"""

from __future__ import annotations

import json
import logging
import random
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from importlib import import_module
from typing import Any, Literal
from urllib.parse import quote

from .errors import Conflict, Error, Refused, Unavailable, Unknown
from .ids import Clock, checked_id
from .replicas import Replicas
from .steps import Steps
from .transaction import Branches
from .values import document

Call = Literal["begin", "commit", "abort", "claim", "describe", "change"]
"""The last three are about sagas."""
Outcome = Literal["aborted", "committed", "expired"]
# What the status of the answer to an abort says.
OUTCOMES: dict[int, Outcome] = {200: "aborted", 409: "committed", 410: "expired"}
# The statuses with which the answer to a commit states the outcome.
DECIDED = (200, 202, 409)
# A field that tells the answer of a replica from that of a gateway. Each error has `retry`.
SIGNS: dict[Call, str] = {
    "begin": "participants",
    "commit": "results",
    "abort": "outcome",
    "claim": "leader",
    "describe": "state",
    "change": "state",
}
# With these statuses below 500, a gateway says that it has given up waiting or is busy.
GATEWAY_FAILURES = (408, 429, 499)
AWAY = "TV0057"

log = logging.getLogger("triumvir")

# The first pause after all replicas were asked, and the longest one.
PAUSE = 0.05
PAUSE_MAX = 1.0
# Before the work begins, nothing is locked, so the application can be told soon.
BEGIN_PATIENCE = 10.0
# Databases undo by themselves what nobody commits, so a failure need not wait long for the cluster.
ABORT_PATIENCE = 3.0


class NoAnswer(Exception):
    """A replica has sent no answer. It may have received the request, if that `was_sent`."""

    def __init__(self, reason: str, *, was_sent: bool = True) -> None:
        super().__init__(reason)
        self.was_sent = was_sent


@dataclass(frozen=True)
class Request:
    """A request to one replica."""

    replica: str
    path: str
    body: bytes
    headers: Mapping[str, str]
    method: str = "POST"


@dataclass(frozen=True)
class Pause:
    seconds: float


@dataclass(frozen=True)
class IsConnected:
    """Asks whether a connection to the replica is open."""

    replica: str


@dataclass(frozen=True)
class Answer:
    status: int
    body: bytes


@dataclass
class Exchange:
    """One request, which may be sent several times."""

    call: Call
    txn: str
    body: str
    patience: float
    holds_locks: bool = False
    """Then it does not wait for a participant that is away."""
    in_doubt: bool = False
    """Whether it may have been applied. A refusal says nothing about the times before."""
    method: str = "POST"
    path: str = ""
    """Unless it is about a transaction."""


class Cluster:
    """The replicas of a cluster."""

    def __init__(self, replicas: Sequence[str] | None, patience: float) -> None:
        self.replicas = Replicas(replicas)
        self.patience = patience
        self._clock: Clock | None = None
        # The databases that were there at the last question, with their kinds.
        self._databases: dict[str, str] = {}

    def draw(self) -> Steps[str]:
        """Draws the id of a new transaction. Without a connection it asks, so that no work begins in vain."""
        txn = self._clock and self._clock.draw()
        if txn and (yield IsConnected(self.replicas.current())):
            return txn
        answer = yield from self._begin([])
        return checked_id(answer["id"])

    def check(self, participant: str) -> Steps[str]:
        """The kind of a database. Refuses other participants, and those that are away."""
        if kind := self._databases.get(participant):
            return kind
        answer = yield from self._begin([participant])
        known = answer["participants"][0]
        if not (known["prepare"] or known.get("first")):
            raise Refused(f"{participant} ({known['kind']}) cannot use your own transaction: use `add`", {})
        self._databases[participant] = kind = str(known["kind"])
        return kind

    def is_back(self, participants: Sequence[str]) -> Steps[bool]:
        """Whether none of these participants is away."""
        try:
            yield from self._begin(participants)
        except Unavailable as error:
            if error.participants:
                return False
            raise
        return True

    def commit(self, work: Branches) -> Steps[None]:
        """Commits all parts, or none."""
        result = work._state.result
        if not (work.parts or result):
            return
        parts = ",".join(document(name, part) for name, part in work.parts.items())
        step = f',"step":{{"result":{result}}}' if result else ""
        body = f'{{"parts":[{parts}],"first_attempt":{json.dumps(work.first_attempt)}{step}}}'
        exchange = Exchange("commit", work.id, body, self.patience, holds_locks=bool(work.prepared()))
        status, answer = yield from self.send(exchange)
        if answer.get("code") == AWAY:
            self._databases.clear()
            if not exchange.in_doubt or (yield from self._settle(work)) == "aborted":
                raise Unavailable(explain(answer), participants=list(work.parts))
            exchange.holds_locks = False
            status, answer = yield from self.send(exchange)
        if status >= 300:
            if status != 409:
                # The id may be the reason.
                self._clock = None
            error = Conflict if answer.get("retry") == "new-transaction" else Refused
            raise error(explain(answer), answer)
        work.results.update(answer["results"])
        if answer["applying"]:
            log.info("%s is committed, and soon visible at %s", work.id, ", ".join(answer["applying"]))

    def abort(
        self, txn: str, participants: Sequence[str], patience: float, step: Mapping[str, str] | None = None
    ) -> Steps[Outcome]:
        """Aborts a transaction unless it is committed. Returns which of the two it is."""
        body = json.dumps({"participants": list(participants), **({"step": step} if step else {})})
        status, answer = yield from self.send(Exchange("abort", checked_id(txn), body, patience))
        if status not in OUTCOMES:
            if maybe_applied(answer):
                raise Unknown(explain(answer), answer, id=txn)
            raise Refused(explain(answer), answer)
        return OUTCOMES[status]

    def _settle(self, work: Branches) -> Steps[Outcome]:
        """Finds out how a transaction ends whose commit request may still be on its way."""
        try:
            return (yield from self.abort(work.id, work.prepared(), self.patience))
        except Refused as error:
            raise Unknown(str(error), id=work.id) from None

    def _begin(self, participants: Sequence[str]) -> Steps[dict[str, Any]]:
        body = json.dumps({"participants": list(participants)})
        status, answer = yield from self.send(Exchange("begin", "", body, min(self.patience, BEGIN_PATIENCE)))
        if answer.get("code") == AWAY:
            raise Unavailable(explain(answer), participants=list(participants))
        if status != 200:
            raise Refused(explain(answer), answer)
        self._clock = Clock(checked_id(answer["id"]))
        return answer

    def send(self, exchange: Exchange) -> Steps[tuple[int, dict[str, Any]]]:
        """Sends a request to one replica after another until the answer is final.

        That is safe: the cluster applies a request once, however often it is sent.
        """
        call, txn = exchange.call, exchange.txn
        until, pause, tries = time.monotonic() + exchange.patience, PAUSE, 0
        headers = {"Content-Type": "application/json", **(trace_context() if call == "commit" else {})}
        path = "/v1/transactions" if call == "begin" else f"/v1/transactions/{quote(txn, safe='')}/{call}"
        while True:
            replica = self.replicas.current()
            try:
                answer = yield Request(replica, exchange.path or path, exchange.body.encode(), headers, exchange.method)
                status, content = answer.status, read(answer, call)
            except Refused as error:
                if call in ("commit", "change") and exchange.in_doubt:
                    raise Unknown(str(error), id=txn) from None
                raise
            except NoAnswer as error:
                # A replica that has crashed may have forwarded the request before.
                exchange.in_doubt |= error.was_sent
                reason = f"{replica} has not answered ({error})"
                self.replicas.failed(replica, is_silent=True, was_reached=error.was_sent)
            except BaseException:
                # Cancelled or interrupted. A caller with a short timeout would otherwise never leave a hung replica.
                self.replicas.failed(replica, is_silent=False, was_reached=True)
                raise
            else:
                exchange.in_doubt |= maybe_applied(content)
                self.replicas.answered(replica, content.get("leader"))
                if (exchange.holds_locks or call == "begin") and content.get("code") == AWAY:
                    return status, content
                if content.get("retry") != "same-request":
                    if call == "commit" and exchange.in_doubt and status not in DECIDED:
                        self._clock = None
                        raise Unknown(explain(content), content, id=txn)
                    return status, content
                reason = explain(content)
                self.replicas.failed(replica, is_silent=False, was_reached=True)
            tries += 1
            if time.monotonic() > until:
                raise self._given_up(exchange, reason)
            # The first one tells that something is wrong. The others come several times a second.
            log.log(logging.WARNING if tries == 1 else logging.INFO, "asking another replica: %s", reason)
            if tries % len(self.replicas.all()) == 0:
                yield Pause(pause * random.uniform(0.5, 1))
                pause = min(2 * pause, PAUSE_MAX)

    def _given_up(self, exchange: Exchange, reason: str) -> Error:
        if exchange.call == "claim":
            return Unavailable(reason + self.replicas.advice())
        self._clock = None
        text = f"none of the replicas {', '.join(self.replicas.all())} could answer in time: {reason}"
        if exchange.call == "change" and exchange.in_doubt:
            return Unknown(f"the saga may be started or changed, and the call can be retried: {text}")
        if exchange.call == "abort" or (exchange.call == "commit" and exchange.in_doubt):
            return Unknown(text, id=exchange.txn)
        return Unavailable(text + self.replicas.advice())


def read(answer: Answer, call: Call) -> dict[str, Any]:
    """The document in the answer of a replica."""
    try:
        content = json.loads(answer.body)
    except ValueError:
        content = None
    if isinstance(content, dict) and (SIGNS[call] if answer.status < 300 else "retry") in content:
        return content
    text = f"status {answer.status} without a document of Triumvir"
    if not 300 <= answer.status < 500 or answer.status in GATEWAY_FAILURES:
        # From a gateway, which may have forwarded the request.
        raise NoAnswer(text)
    raise Refused(f"{text}: is this the HTTP address of a replica?", {})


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
