"""Sends one request to the replicas until an answer is final. That is safe: the cluster applies it only once."""

import json
import logging
import math
import random
import sys
import time
from collections.abc import Mapping
from concurrent.futures import Future
from dataclasses import dataclass
from importlib import import_module
from typing import Any, Literal
from urllib.parse import quote

from ..errors import Error, Refused, Unavailable, Unknown
from ..steps import Pause, Steps, Wait, running_loop
from .connections import ANSWER_TIMEOUT, Answer, Connections, NoAnswer, Request
from .replicas import Replicas

type Call = Literal[
    "begin",
    "commit",
    "abort",
    "claim",
    "renew",
    "heartbeat",
    "describe",
    "find",
    "change",
    "schedule",
    "schedules",
    "markers",
    "turn",
]
"""All but the first three and the last are about sagas."""
type Reply = tuple[int, dict[str, Any]]

# The calls that change something, so that an unanswered one leaves doubt.
CHANGING = ("commit", "abort", "change", "schedule")
# A field that tells the answer of a replica from that of a gateway. Each error has `retry`.
SIGNS: dict[Call, str] = {
    "begin": "participants",
    "commit": "results",
    "abort": "outcome",
    "claim": "leader",
    "renew": "lost",
    "describe": "state",
    "find": "sagas",
    "change": "state",
    "heartbeat": "lost",
    "schedule": "schedules",
    "schedules": "schedules",
    "markers": "postgres",
    "turn": "leader",
}
# With these statuses below 500, a gateway says that it has given up waiting or is busy.
GATEWAY_FAILURES = (408, 429, 499)
AWAY = "TV0057"

# After this many seconds without an answer, the next replica is asked, too.
HEDGE = 0.25
# The first pause after all replicas were asked, and the longest one.
PAUSE = 0.05
PAUSE_MAX = 0.2
# A claim goes to one replica, and is given up this long after its wait.
CLAIM_GRACE = 4.0
# A later answer to a renewal is of no use.
RENEW_TIMEOUT = 1.0

log = logging.getLogger("triumvir")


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
    wait: float = 0.0
    """For how long it asks the replica to hold back the answer."""
    timeout: float | None = None
    """For how long it awaits one replica's answer, in place of the usual time."""
    may_overlap: bool = True
    """Whether the next replica is asked, too, while one is slow."""
    is_strict: bool = False
    """Whether it also stops waiting for answers when its patience ends."""
    may_start: bool = False
    """Whether it may start a saga, which then keeps the caller's trace context."""


class WrongAddress(NoAnswer):
    """Another server has refused or redirected the request. It may have forwarded it nevertheless."""


class Sending:
    def __init__(self, exchange: Exchange, replicas: Replicas, connections: Connections) -> None:
        self.exchange, self.replicas, self.connections = exchange, replicas, connections
        self.open: dict[Future[Answer], str] = {}
        self.last: str | None = None
        self.until = time.monotonic() + exchange.patience
        self.due = -math.inf
        """When to ask the next replica."""
        self.pause, self.failures, self.failures_in_round = PAUSE, 0, 0
        self.wrong: set[str] = set()
        """The addresses at which another server has answered, since the last other result."""
        self.refusal: Reply | None = None
        """It counts only after the open requests have ended."""
        traced = trace_context() if exchange.call == "commit" or exchange.may_start else {}
        self.headers = {"Content-Type": "application/json", **traced}

    def run(self) -> Steps[Reply]:
        while self.open or not self.refusal:
            try:
                if self.exchange.is_strict and self.last and time.monotonic() > self.until:
                    self.exchange.in_doubt |= bool(self.open)
                    raise self.given_up("the time has passed")
                if self.may_ask() and time.monotonic() >= self.due:
                    self.ask()
                if not any(one.done() for one in self.open):
                    left = max(0, self.due - time.monotonic()) if self.may_ask() and self.due < math.inf else None
                    if self.exchange.is_strict:
                        left = max(0, min(math.inf if left is None else left, self.until - time.monotonic()))
                    yield Wait(list(self.open), left) if self.open else Pause(left or 0)
            except BaseException:
                # A caller that is cancelled or has a short timeout would otherwise never leave a hung replica.
                for replica in filter(None, (*self.open.values(), self.last)):
                    self.replicas.failed(replica, is_silent=False, was_reached=True)
                for future, replica in self.open.items():
                    self.replicas.overtaken(future, replica)
                raise
            for future in [one for one in self.open if one.done()]:
                if reply := self.judge(future, self.open.pop(future)):
                    return reply
        if self.exchange.call == "commit" and self.exchange.in_doubt:
            raise Unknown(explain(self.refusal[1]), self.refusal[1], id=self.exchange.txn)
        return self.refusal

    def may_ask(self) -> bool:
        has_room = not self.refusal and any(one not in self.open.values() for one in self.replicas.all())
        # Once the patience has ended, a slow replica is no reason to ask another.
        return has_room and (self.last not in self.open.values() or time.monotonic() < self.until)

    def ask(self) -> None:
        exchange, call = self.exchange, self.exchange.call
        if self.last in self.open.values():
            log.info("asking another replica, too: %s has not answered yet", self.last)
            self.replicas.overtaken(*next(pair for pair in self.open.items() if pair[1] == self.last))
        order = (*self.replicas.after(self.last), *self.replicas.all()) if self.last else (self.replicas.current(),)
        self.last = replica = next(one for one in order if one not in self.open.values())
        path = "/v1/transactions" if call == "begin" else f"/v1/transactions/{quote(exchange.txn, safe='')}/{call}"
        timeout = {"claim": exchange.wait + CLAIM_GRACE, "renew": RENEW_TIMEOUT}.get(call, ANSWER_TIMEOUT)
        body = exchange.body.encode()
        request = Request(
            replica, exchange.path or path, body, self.headers, exchange.method, exchange.timeout or timeout
        )
        self.due = time.monotonic() + exchange.wait + HEDGE if exchange.may_overlap and call != "claim" else math.inf
        wait = 0 if self.open or running_loop() else exchange.wait + HEDGE
        self.open[self.connections.start(request, wait)] = replica

    def judge(self, future: Future[Answer], replica: str) -> Reply | None:
        """Returns an answer that ends the exchange."""
        exchange = self.exchange
        try:
            answer = future.result()
            content = read(answer, exchange.call)
        except NoAnswer as error:
            # A replica that has crashed may have forwarded the request before.
            exchange.in_doubt |= error.was_sent
            is_wrong = isinstance(error, WrongAddress)
            if is_wrong and exchange.call not in CHANGING:
                raise Refused(str(error), {}) from None
            self.replicas.failed(replica, is_silent=True, was_reached=error.was_sent)
            # The addresses were those of gRPC, which is no fault.
            is_expected = self.replicas.has_left(replica)
            self.wrong = {*self.wrong, replica} if is_wrong else set()
            if self.wrong.issuperset(self.replicas.all()):
                raise Unknown(str(error), id=exchange.txn) from None
            self.failed(f"{replica} has not answered ({error})", is_expected=is_expected)
            return None
        self.wrong.clear()
        exchange.in_doubt |= maybe_applied(content)
        self.replicas.answered(replica, content.get("leader"))
        if (exchange.holds_locks or exchange.call == "begin") and content.get("code") == AWAY:
            exchange.in_doubt |= bool(self.open)
            return answer.status, content
        if content.get("retry") == "same-request":
            self.replicas.failed(replica, is_silent=False, was_reached=True)
            self.failed(explain(content), content)
        # For a transaction, 409 states the outcome. For a saga, it only refuses this request.
        elif answer.status < 300 or (answer.status == 409 and exchange.txn) or exchange.call not in CHANGING:
            return answer.status, content
        else:
            self.refusal = answer.status, content
        return None

    def failed(self, reason: str, answer: dict[str, Any] | None = None, *, is_expected: bool = False) -> None:
        if self.refusal:
            return
        now = time.monotonic()
        # An answer that has arrived meanwhile is judged first.
        if now > self.until and not any(one.done() for one in self.open):
            self.exchange.in_doubt |= bool(self.open)
            error = self.given_up(reason)
            error.reason_code = (answer or {}).get("reason")
            raise error
        # The first one tells that something is wrong. The others come several times a second.
        is_repeated = self.failures or self.exchange.call in ("renew", "heartbeat")
        log.log(logging.INFO if is_repeated or is_expected else logging.WARNING, "asking another replica: %s", reason)
        self.failures += not is_expected
        self.failures_in_round += 1
        self.due = now
        if self.failures_in_round + len(self.open) >= len(self.replicas.all()):
            self.due += self.pause * random.uniform(0.5, 1)
            self.pause, self.failures_in_round = min(2 * self.pause, PAUSE_MAX), 0

    def given_up(self, reason: str) -> Error:
        exchange = self.exchange
        if exchange.call == "claim":
            return Unavailable(reason + self.replicas.advice())
        text = f"none of the replicas {', '.join(self.replicas.all())} could answer in time: {reason}"
        if exchange.call == "change" and exchange.in_doubt:
            return Unknown(f"the saga may be started or changed, and the call can be retried: {text}")
        if exchange.call == "schedule" and exchange.in_doubt:
            return Unknown(f"the schedule may be changed, and the call can be retried: {text}")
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
        raise NoAnswer(text)
    raise WrongAddress(f"{text}: is this the HTTP address of a replica?")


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
    # It comes from outside.
    return {name: value for name, value in headers.items() if value.isascii() and value.isprintable()}
