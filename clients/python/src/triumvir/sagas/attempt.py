"""One attempt at a step: what its function gets, and what becomes of its result."""

from __future__ import annotations

import logging
from typing import Any

from ..errors import Refused, Unavailable
from ..ids import checked_id
from ..transaction import Branches, State
from .data import written
from .plan import Plan
from .release import refusal
from .requests import Document

log = logging.getLogger("triumvir")

MISSING: Any = object()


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
        self._results: Document = claim["results"]

    def result_of(self, step: str, default: Any = MISSING) -> Any:
        """What an earlier step has returned, or the signal of a wait. A saga that is older than the step has none."""
        if (result := self._results.get(step, default)) is MISSING:
            raise LookupError(f"{self.saga} has no result of {step!r}, only of {list(self._results)}")
        return result


class Call(Context):
    """An attempt at a call of an ordinary API. Send it `key`. A call has no parts."""


class Attempt:
    def __init__(self, plan: Plan, claim: Document, state: State) -> None:
        self.claim, self.function = claim, plan.functions[claim["step"], claim["undo"]]
        self.is_call = plan.steps[claim["step"]]["kind"] == "call"
        self.state = state
        state.may_be_bound, state.step_millis, state.is_call = True, int(claim["timeout_millis"]), self.is_call
        # An earlier attempt may have failed because its PREPARE was slow.
        state.may_be_prompt = not claim["failures"]
        txn = checked_id(claim["id"])
        self.transaction = Branches(txn, txn, {}, {}, state)

    def returned(self, result: object) -> None:
        self.state.result = written("the result", None if self.claim["undo"] else result)

    def log(self, error: BaseException) -> None:
        what = f"{self.claim['saga']}: {'the compensation of ' * self.claim['undo']}{self.claim['step']}"
        if self.state.phase in ("committed", "unknown"):
            log.warning("%s has the outcome %s", what, self.state.phase, exc_info=error)
        elif refusal(error) and not self.state.conflict:
            log.info("%s is refused: %s", what, error)
        elif isinstance(error, (Refused, Unavailable)):
            log.warning("%s is aborted: %s", what, error)
        else:
            log.warning("%s has failed", what, exc_info=error)
