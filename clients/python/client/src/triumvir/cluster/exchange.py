"""What a client asks the cluster, and what the answers mean."""

import json
import logging
import math
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from .. import background
from ..errors import DENIED, Conflict, Error, Refused, Unavailable, Unknown
from ..ids import Clock, checked_id, new_id, now_millis
from ..steps import Steps, Wait, run
from ..values import document
from .connections import Connections
from .data import ENCODER, Document
from .offers import Offer, Offers
from .replicas import Replicas
from .sending import AWAY, Exchange, Reply, Sending, explain, maybe_applied

if TYPE_CHECKING:
    from ..transactions.branches import Branches
    from ..transactions.turns import Notes

type Outcome = Literal["aborted", "committed", "expired"]
# What the status of the answer to an abort says.
OUTCOMES: dict[int, Outcome] = {200: "aborted", 409: "committed", 410: "expired"}

log = logging.getLogger("triumvir")

# The first pause before work is retried, and the longest one.
PAUSE = 0.05
PAUSE_MAX = 1.0
# Before the work begins, nothing is locked, so the application can be told soon.
BEGIN_PATIENCE = 10.0
# Databases roll back by themselves what nobody commits, so a failure need not wait long for the cluster.
ABORT_PATIENCE = 3.0
# A replica knows no identity until the adapter has connected to it. Such an answer is used for so many seconds.
WITHOUT_IDENTITY = 1.0
# The answer that the database of a local step needs no check is used for so many seconds.
WITHOUT_PARTICIPANT = 60.0
# A replica holds back its answer about a turn for at most so many seconds.
TURN_WAIT_MAX = 20.0
# After so many more, the work goes on without that answer.
TURN_GRACE = 3.0
# A client's patience may be infinite, which JSON cannot say.
TURN_PATIENCE_MAX = 600.0
# Only a request with `step` commits without parts.
NO_RESULT = '{"result":null}'
# The code of a heuristic outcome.
ENDED_OTHERWISE = "TV0047"


@dataclass(frozen=True)
class Database:
    """What the cluster says about a participant."""

    kind: str
    """`postgres` or `mariadb`."""
    query: str | None = None
    identity: str | None = None
    """What the query returns in this database, and in no other."""
    local: str | None = None
    """A second result that a local step accepts. Without it, local steps check nothing."""


class Cluster:
    """The replicas of a cluster."""

    def __init__(self, replicas: Sequence[str] | None, patience: float, connections: Connections) -> None:
        self.replicas, self.patience, self.connections = Replicas(replicas), patience, connections
        self.known: set[str] = set()
        """The databases that this client has registered or entered."""
        self.works: dict[object, Notes] = {}
        """The functions and steps that were blocked lately."""
        self.has_pooler: dict[str, bool] = {}
        """By participant, whether this client reaches it through a pooler, once a connection has shown that."""
        self.offers = Offers()
        self._clock: Clock | None = None
        # This one stays after an error.
        self._last_clock: Clock | None = None
        self._id, self._has_warned = "", False
        # The databases that were there at the last question, each with the time until which that answer is used.
        self._databases: dict[str, tuple[Database, float]] = {}
        # The databases of local steps that need no check, each with the same kind of time.
        self._absent: dict[str, float] = {}

    def draw(self) -> Steps[str]:
        """Draws the id of a new transaction. Without a connection it asks, so that no work begins in vain."""
        txn = self._clock and self._clock.draw()
        if txn and self.connections.is_connected(self.replicas.current()):
            return txn
        answer = yield from self._begin([])
        return checked_id(answer["id"])

    def guess(self) -> str:
        """Draws an id without asking. Its time may be wrong."""
        return new_id(self._last_clock.now() if self._last_clock else now_millis())

    def clock(self) -> Steps[Clock]:
        """Asks unless it has a recent reading."""
        clock = self._clock
        return clock if clock and clock.draw() else Clock((yield from self._begin([]))["id"])

    def identify(self) -> Steps[str]:
        """The id of the cluster. It is empty if the cluster has none yet."""
        if not self._id:
            yield from self._begin([])
        return self._id

    def is_same(self, other: Cluster) -> Steps[bool]:
        """The addresses may merely be spelt differently."""
        if self.replicas.overlap(other.replicas):
            return True
        ids = (yield from self.identify()), (yield from other.identify())
        if all(ids):
            return ids[0] == ids[1]
        shared = background.submit(lambda: self.replicas.resolved() & other.replicas.resolved())
        yield Wait([shared], None)
        if not (shared.result() or self._has_warned):
            self._has_warned = True
            log.warning(
                "a nested call commits by itself: %s and %s share no address, and a cluster does not tell its id. If "
                "they are one cluster, give both clients the same addresses",
                *(",".join(one.replicas.all()) for one in (self, other)),
            )
        return bool(shared.result())

    def check(self, participant: str, *, again: bool = False) -> Steps[Database]:
        """Refuses participants that are no databases, and those that are away."""
        if not again and (kept := self._databases.get(participant)) and time.monotonic() < kept[1]:
            return kept[0]
        answer = yield from self._begin([participant])
        known = answer["participants"][0]
        if not known["first"]:
            raise Refused(f"{participant} ({known['kind']}) cannot use your own transaction: use `add`", {})
        self.known.add(participant)
        identity = known.get("identity") or {}
        database = Database(known["kind"], identity.get("query"), identity.get("value"), identity.get("local"))
        self._databases[participant] = database, math.inf if identity else time.monotonic() + WITHOUT_IDENTITY
        return database

    def look_up(self, name: str, *, again: bool = False) -> Steps[Database]:
        """Is like `check`, but for a local step, whose database needs no adapter. Then the answer has no identity."""
        if again or time.monotonic() >= self._absent.get(name, -math.inf):
            try:
                database = yield from self.check(name, again=again or name in self._absent)
                if database.local:
                    self._absent.pop(name, None)
                    return database
                self._absent[name] = time.monotonic() + (WITHOUT_PARTICIPANT if database.query else WITHOUT_IDENTITY)
            except Refused as error:
                # A worker need not have the right to use the participant.
                if again and error.code == DENIED:
                    raise
                self._databases.pop(name, None)
                self._absent[name] = time.monotonic() + WITHOUT_PARTICIPANT
            except Unavailable as error:
                # A connection that has failed the check must not pass because the adapter is down.
                if again or not error.participants:
                    raise
                self._absent[name] = time.monotonic() + WITHOUT_IDENTITY
        return Database("")

    def offer(self, participant: str) -> Offer | str:
        """The statements that carry a database's vote, or why there are none. An old answer is renewed meanwhile."""
        standing = self.offers.of(participant)
        offer = standing.offer
        if standing.begin_asking():
            background.submit(lambda: run(self._renew_offer(participant)))
        return offer

    def is_back(self, participants: Sequence[str]) -> Steps[bool]:
        """Whether none of these participants is away."""
        try:
            yield from self._begin(participants)
        except Unavailable as error:
            if error.participants:
                return False
            raise
        return True

    def commit(self, work: Branches, patience: float | None = None) -> Steps[None]:
        """Commits all parts, or none."""
        report = work._state.commit.report or (NO_RESULT if work._state.commit.is_bound and not work.parts else None)
        if not (work.parts or report):
            return
        claim = f',"next":{work._state.commit.next_claim}' if work._state.commit.next_claim else ""
        passed = f',"passed":{results}' if (results := work._state.step.passed()) else ""
        step = f',"step":{report[:-1]}{passed}{claim}}}' if report else ""
        exchange = commit_request(work, step, patience or self.patience)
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
        work._state.commit.next = answer.get("next") if claim else None
        if answer["applying"]:
            log.info("%s is committed, and soon visible at %s", work._id, ", ".join(answer["applying"]))

    def record(self, work: Branches, seconds: float) -> Steps[bool]:
        """Shows the proved votes. Returns whether this process may commit the branches, which is no outcome yet."""
        exchange = commit_request(work, ',"wait":"recorded"', min(seconds, self.patience))
        exchange.is_strict = True
        try:
            status, answer = yield from self.send(exchange)
        except Error:
            status, answer = 500, {}
        work._state.commit.may_be_recorded = exchange.in_doubt or status < 300
        return status < 300 and answer.get("outcome") == "recorded"

    def commit_rest(self, work: Branches, seconds: float) -> Steps[None]:
        """A branch is committed, so the transaction is, too, whether or not the cluster answers."""
        exchange = commit_request(work, "", min(seconds, self.patience))
        exchange.is_strict = True
        try:
            _, answer = yield from self.send(exchange)
        except Error as error:
            answer = getattr(error, "answer", None) or {}
        if answer.get("code") == ENDED_OTHERWISE:
            raise Unknown(explain(answer), answer, id=work._id)

    def abort(
        self,
        txn: str,
        participants: Sequence[str],
        patience: float,
        step: Mapping[str, Any] | None = None,
        traceback: str | None = None,
        passed: str | None = None,
    ) -> Steps[Outcome]:
        """Aborts a transaction unless it is committed. Returns which of the two it is. `passed` is JSON."""
        report = {name: value for name, value in (("step", step), ("traceback", traceback)) if value}
        # A progress must keep the size with which it was checked.
        body = (ENCODER.encode if step and "later" in step else json.dumps)({"participants": [*participants], **report})
        if passed:
            body = f'{body[:-1]},"passed":{passed}}}'
        exchange = Exchange("abort", checked_id(txn), body, patience)
        status, answer = yield from self.send(exchange)
        if status not in OUTCOMES:
            if exchange.in_doubt:
                raise Unknown(explain(answer), answer if maybe_applied(answer) else None, id=txn)
            raise Refused(explain(answer), answer)
        return OUTCOMES[status]

    def turn(
        self, id: str, participants: Sequence[str] = (), wait: float = 0.0, blocked: Document | None = None
    ) -> Steps[Document]:
        """Waits for a turn, or ends it if there are no participants. A turn is only advice, so no error matters."""
        exchange = Exchange("turn", "", "", 0, method="DELETE", path=f"/v1/turns/{id}", may_overlap=False)
        if participants:
            wait = min(max(0, wait), TURN_PATIENCE_MAX)
            exchange.method, exchange.timeout = "PUT", min(wait, TURN_WAIT_MAX) + TURN_GRACE
            fields = {"participants": participants, "wait_millis": round(wait * 1000)}
            exchange.body = json.dumps({**fields, "blocked": blocked} if blocked else fields)
        with suppress(Error):
            return (yield from self.send(exchange))[1]
        return {}

    def _settle(self, work: Branches) -> Steps[Outcome]:
        """Finds out how a transaction ends whose commit request may still be on its way."""
        passed = work._state.step.passed()
        try:
            return (yield from self.abort(work._id, work.prepared(), self.patience, None, None, passed))
        except Refused as error:
            raise Unknown(str(error), id=work._id) from None

    def _begin(self, participants: Sequence[str]) -> Steps[dict[str, Any]]:
        status, answer = yield from self.send(begin_request(participants, min(self.patience, BEGIN_PATIENCE)))
        if answer.get("code") == AWAY:
            raise Unavailable(explain(answer), participants=list(participants))
        if status != 200:
            raise Refused(explain(answer), answer)
        self._hear(answer)
        return answer

    def _renew_offer(self, participant: str) -> Steps[None]:
        """No transaction waits for this request, or notices its failure."""
        with suppress(Error):
            status, answer = yield from Sending(begin_request([participant], 0), self.replicas, self.connections).run()
            if status == 200:
                self._hear(answer)

    def _hear(self, begun: Mapping[str, Any]) -> None:
        self._clock = self._last_clock = Clock(checked_id(begun["id"]))
        self._id = begun.get("cluster") or self._id
        self.offers.hear(begun["participants"])

    def send(self, exchange: Exchange) -> Steps[Reply]:
        try:
            return (yield from Sending(exchange, self.replicas, self.connections).run())
        except Error:
            if exchange.call not in ("claim", "renew"):
                # The next transaction asks the cluster before it begins any work.
                self._clock = None
            raise


def begin_request(participants: Sequence[str], patience: float) -> Exchange:
    path = "/v1/transactions?carries=true" if participants else ""
    return Exchange("begin", "", json.dumps({"participants": list(participants)}), patience, path=path)


def commit_request(work: Branches, fields: str, patience: float) -> Exchange:
    """`fields` is the JSON of further fields, each after a comma."""
    said = work._state.commit
    parts = ",".join(document(name, part) for name, part in work.parts.items())
    if said.voters:
        carried = {"voters": said.voters, "locks": said.locks, "proved": not said.not_carried}
        fields += f',"carried":{json.dumps(carried)}'
    if said.not_carried:
        fields += f',"not_carried":{json.dumps(said.not_carried)}'
    body = f'{{"parts":[{parts}],"first_attempt":{json.dumps(work._first_attempt)}{fields}}}'
    return Exchange("commit", work._id, body, patience, bool(work.prepared()), in_doubt=said.may_be_recorded)
