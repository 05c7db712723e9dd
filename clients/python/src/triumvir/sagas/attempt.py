"""One attempt at a step: what its function gets, and what becomes of its result."""

from __future__ import annotations

import logging
import time
from typing import Any

from ..errors import Malformed, NotPrepared, Refused, Unavailable
from ..ids import checked_id
from ..transaction import Branches, State
from .data import DATA_MAX, ENCODER, written
from .plan import Plan
from .release import refusal
from .requests import Document

log = logging.getLogger("triumvir")

MISSING: Any = object()
# So many runs of one step of one saga may hang in a worker.
HANGING_MAX = 3


class Context:
    """What a function knows about its saga."""

    def __init__(self, claim: Document) -> None:
        self.saga: str = claim["saga"]
        """The saga's name, `KIND/KEY`."""
        self.saga_key = self.saga.partition("/")[2]
        """The key that `start` was given, as text."""
        self.input: Any = claim["input"]
        self.key: str = claim["key"]
        """The idempotency key: the same for all attempts at this step, and another for its compensation."""
        self.failures: int = claim["failures"]
        """How many attempts at this step have failed before."""
        self.step_key: str | None = claim.get("step_key")
        """In a compensation, the `key` that its step had."""
        self.given_up = bool(claim.get("given_up"))
        """In a compensation, whether its call was given up. That may or may not have had its effect."""
        self._step: str = claim["step"]
        self._results: Document = claim["results"]

    def result_of(self, step: str, default: Any = MISSING) -> Any:
        """What an earlier step has returned, or the signal of a wait. A saga that is older than the step has none."""
        if (result := self._results.get(step, default)) is MISSING:
            if self.given_up and step == self._step:
                raise LookupError(
                    f"{self.saga} has no result of {step!r}, because that call was given up: undo whatever was done "
                    "under `step_key`"
                )
            raise LookupError(f"{self.saga} has no result of {step!r}, only of {list(self._results)}")
        return result


class Call(Context):
    """An attempt at a call of an ordinary API. Send it `key`. A call has no parts."""


class Attempt:
    def __init__(self, plan: Plan, claim: Document, state: State) -> None:
        self.claim, self._function = claim, plan.functions[claim["step"], claim["undo"]]
        self.is_call = plan.steps[claim["step"]]["kind"] == "call"
        self.database = plan.databases.get(claim["step"])
        """That of a local step."""
        self.state = state
        state.may_be_bound, state.step_millis, state.is_call = True, int(claim["timeout_millis"]), self.is_call
        state.has_lease, state.failures = bool(claim.get("lease_millis")), claim["failures"]
        # An earlier attempt may have failed because its PREPARE was slow.
        state.may_be_prompt = not claim["failures"]
        txn = checked_id(claim["id"])
        self.transaction = Branches(txn, txn, {}, {}, state)
        """What the cluster commits."""
        self.work = self.transaction
        """What the function does. In a local step, the database commits that before."""
        if self.database is not None:
            own = State(state.cluster, is_strict=True, step_millis=state.step_millis, local=self.database)
            self.work = Branches(txn, txn, {}, {}, own)
        self.renewed = time.monotonic()
        self.deadline = self.renewed + state.step_millis / 1000
        self.is_lost = False
        """Whether the cluster has said that it has ended."""
        self.overdue: str | None = None
        """Why its function should have ended."""
        self.hanging_before = 0
        """How many earlier attempts at this step still run in this worker."""

    def __str__(self) -> str:
        return f"{self.claim['saga']}: {'the compensation of ' * self.claim['undo']}{self.claim['step']}"

    def is_working(self) -> bool:
        """Whether its commit or abort is still to come."""
        return self.state.phase == "open"

    def call(self, *arguments: object) -> Any:
        if self.overdue:
            raise NotPrepared(self.overdue)
        if self.hanging_before >= HANGING_MAX:
            raise TimeoutError(
                f"{self.hanging_before} earlier attempts at this step still hang in this worker, so it has not begun "
                "another. Its log has their stacks"
            )
        return self._function(*arguments)

    def returned(self, result: object) -> None:
        try:
            text = written("the result", None if self.claim["undo"] else result)
            if self.database is not None and text != "null":
                self._check_room(text)
        except (TypeError, Malformed):
            self.state.has_wrong_result = True
            raise
        self.state.result = text

    def _check_room(self, result: str) -> None:
        """The cluster would refuse the result of a local step only after its commit."""
        earlier = (one for one in (self.claim["input"], *self.claim["results"].values()) if one is not None)
        size = sum(len(text.encode(errors="replace")) for text in (result, *map(ENCODER.encode, earlier)))
        if size > DATA_MAX:
            raise Malformed(
                f"with this result, the saga's input and results have {size} bytes, and may have {DATA_MAX}: store it "
                "elsewhere, and pass its id"
            )

    def log(self, error: BaseException) -> None:
        what = str(self)
        if self.state.phase in ("committed", "unknown"):
            log.warning("%s has the outcome %s", what, self.state.phase, exc_info=error)
        elif self.overdue:
            log.warning("%s is aborted: %s", what, self.overdue)
        elif refusal(error) and not self.state.conflict:
            log.info("%s is refused: %s", what, error)
        elif isinstance(error, (Refused, Unavailable)):
            log.warning("%s is aborted: %s", what, error)
        else:
            log.warning("%s has failed", what, exc_info=error)
