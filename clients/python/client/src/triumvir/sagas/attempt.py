"""One attempt at a step, and what becomes of its function's result."""

import json
import logging
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from importlib import import_module
from typing import Any

from ..cluster.data import DATA_MAX, ENCODER, EPOCH, MILLISECOND, Document, written
from ..errors import Interrupted, Malformed, NotPrepared, Refused, Unavailable
from ..ids import checked_id
from ..steps import Steps
from ..transactions.branches import Branches
from ..transactions.release import accepted_refusal, asked_later
from ..transactions.state import Databases, SagaStep, State
from ..transactions.turns import Turns
from .choice import Choice
from .plan import Plan
from .runs import Run

log = logging.getLogger("triumvir")

# With this, a marker begins that has the commit's whole object `step`, and not only the result.
CHOSEN = ">"
# So many runs of one step of one saga may hang in a worker.
HANGING_MAX = 3


class Attempt:
    def __init__(
        self, plan: Plan, claim: Document, state: State, is_stopping: Callable[[], bool], run: Run | None
    ) -> None:
        self.claim, self._function = claim, plan.functions[claim["step"], claim["undo"]]
        self.kind, self._steps = plan.kind, plan.steps
        self.is_stopping = is_stopping
        """Whether its worker is stopping."""
        self.is_call = plan.steps[claim["step"]]["kind"] == "call"
        self.database = plan.databases.get(claim["step"])
        """That of a local step."""
        self.run = run
        """The run of local steps that it is a part of. Each of those has an `Attempt`, and all have the same id."""
        self.state = state
        state.commit.may_be_bound = True
        state.step = SagaStep(
            int(claim["timeout_millis"]),
            is_call=self.is_call,
            acts_alone=self.is_call or self.database is not None,
            failures=claim["failures"],
            end_run=run.report if run else None,
        )
        self.began = EPOCH + MILLISECOND * claim["now_millis"]
        self.choice = Choice(plan, state, self.began, is_undo=claim["undo"])
        self.marker = "null"
        """What the function has returned and chosen, as a marker holds it."""
        # An earlier attempt may have failed because its PREPARE was slow.
        state.commit.may_be_prompt = not claim["failures"]
        txn = checked_id(claim["id"])
        self.transaction = Branches(txn, txn, {}, {}, state)
        """What the cluster commits."""
        self.work = self.transaction
        """What the function does. In a local step, the database commits that before."""
        if self.database is not None:
            own = State(
                state.cluster,
                has_registered=True,
                step=SagaStep(state.step.millis),
                databases=Databases(local=self.database),
            )
            self.work = Branches(txn, txn, {}, {}, own)
        self.renewed = time.monotonic()
        self.deadline = self.renewed + state.step.millis / 1000
        self.is_lost = False
        """Whether the cluster has said that it has ended."""
        self.overdue: str | None = None
        """Why its function should have ended."""
        self.hanging_before = 0
        """How many earlier attempts at this step still run in this worker."""
        self._turns = Turns(state.cluster, (plan.kind, claim["step"]), may_wait=not state.step.acts_alone)

    def __str__(self) -> str:
        return f"{self.claim['saga']}: {'the compensation of ' * self.claim['undo']}{self.claim['step']}"

    def is_working(self) -> bool:
        """Whether its commit or abort is still to come."""
        return self.state.phase == "open"

    def may_be_passed(self) -> bool:
        """Whether its run may go on after this local step. Hooks and choices need the report first."""
        own = self.work._state
        has_ended = self.is_lost or self.overdue or time.monotonic() >= self.deadline
        return own.phase == "committed" and not (has_ended or own.due_hooks() or self.marker.startswith(CHOSEN))

    def uses_database(self) -> bool:
        return self.database is not None or bool(self.state.databases.borrowed or self.state.databases.held)

    def take_turn(self) -> Steps[None]:
        """Comes before the function, and leaves it half of the time."""
        until = self.deadline - self.state.step.millis / 2000
        yield from self._turns.take(until, lambda: self.is_stopping() or self.is_lost)
        self._turns.check_step(until)

    @contextmanager
    def ending_turn(self) -> Iterator[None]:
        """Goes around the work and its commit."""
        try:
            yield
        except Exception as error:
            self._turns.failed(error, self.state)
            raise
        finally:
            self._turns.end()

    @contextmanager
    def traced(self) -> Iterator[None]:
        """Makes the span that has started the saga the current one, if the application uses OpenTelemetry."""
        if not (self.claim.get("traceparent") and "opentelemetry.trace" in sys.modules):
            yield
            return
        context = import_module("opentelemetry.context")
        propagator = import_module("opentelemetry.trace.propagation.tracecontext").TraceContextTextMapPropagator()
        token = context.attach(propagator.extract({"traceparent": self.claim["traceparent"]}, context.get_current()))
        try:
            yield
        finally:
            context.detach(token)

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
            chosen = self.choice.fields()
        except (TypeError, Malformed) as error:
            self.state.step.note_wrong_result(error, is_undo=self.claim["undo"])
            raise
        self.state.commit.report = f'{{"result":{text}{chosen}}}'
        self.marker = CHOSEN + self.state.commit.report if chosen else text

    def found(self, marker: str) -> None:
        """Another attempt has committed this local step. Its text becomes part of the request as it is."""
        if not marker.startswith(CHOSEN):
            json.loads(marker)
            self.state.commit.report = f'{{"result":{marker}}}'
        elif isinstance(fields := json.loads(report := marker.removeprefix(CHOSEN)), dict) and fields:
            self.state.commit.report = report.strip()
        else:
            raise ValueError(f"the marker of this step is damaged: {marker!r:.80}")

    def _check_room(self, result: str) -> None:
        """The cluster would refuse the result of a local step only after its commit."""
        free = {self.claim["step"], *(name for name, step in self._steps.items() if step["kind"] == "wait")}
        others = (value for step, value in self.claim["results"].items() if step not in free)
        earlier = (one for one in (self.claim["input"], *others) if one is not None)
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
        elif self.state.databases.leak:
            log.warning("%s has failed: %s", what, self.state.databases.leak, exc_info=error)
        elif self.overdue:
            log.warning("%s is aborted: %s", what, self.overdue)
        elif self.state.step.is_handed_back:
            log.info("%s is handed back, because its worker is stopping: %r", what, error)
        elif accepted_refusal(self.state, error):
            log.info("%s is refused: %s", what, error)
        elif asked_later(self.state, error):
            log.debug("%s is put off: %r", what, error)
        elif isinstance(error, (Interrupted, Refused, Unavailable)):
            log.warning("%s is aborted: %s", what, error)
        else:
            log.warning("%s has failed", what, exc_info=error)
