"""What sagas and their handles have in common for threads and for asyncio."""

import logging
import math
import time
from collections.abc import Sequence
from typing import Any, Literal

from ..base import Client
from ..cluster.data import (
    KEEP,
    TIME_MAX,
    Document,
    Duration,
    Key,
    Signal,
    millis,
    saga_name,
    seconds,
    signal_id,
    word,
    written,
)
from ..cluster.requests import Requests
from ..errors import DENIED, Refused, Terminated, Unavailable, Unknown
from ..steps import Pause, Steps
from ..transactions import marks
from ..transactions.branches import Branches
from .description import Overlap, SagaDescription, Schedule, described, scheduled
from .plan import REFUSE, Plan

type End = Literal["done", "undone"]

log = logging.getLogger("triumvir")

# How long one request waits for a saga's end. With the replica's own 10 seconds, it is below ANSWER_TIMEOUT.
END_WAIT = 4.0
# How long it pauses while the cluster refuses the caller.
DENIED_PAUSE = 0.5
# With these codes, the cluster says that a saga does not take a signal.
NOT_TAKEN = ("TV0063", "TV0064", "TV0065")


class BaseSaga[C: Client]:
    def __init__(self, client: C, plan: Plan) -> None:
        self._client, self._plan = client, plan

    def wait(
        self,
        name: str,
        *,
        signals: Sequence[str] | None = None,
        within: Duration | None = None,
        otherwise: object = REFUSE,
        pivot: bool = False,
    ) -> None:
        """Appends a wait for the signal `name`. If its time runs out, it is refused, or has the result `otherwise`.

        With `signals`, it takes the oldest of those, which queue. Its result is then `{"signal": …, "value": …}`.
        """
        self._plan.add_wait(name, within, otherwise, pivot, signals=signals)

    def join(
        self, name: str, *, within: Duration | None = None, otherwise: object = REFUSE, pivot: bool = False
    ) -> None:
        """Appends a wait for the children that no earlier join has waited for. Its result is the list of theirs.

        If a child is undone or late, the join is refused, unless `otherwise` stands for that child's result.
        """
        self._plan.add_wait(name, within, otherwise, pivot, is_join=True)

    def elsewhere(self, name: str) -> None:
        """Appends a step that another service declares and runs. The saga needs a `version`."""
        self._plan.add_elsewhere(name)

    def _start(self, key: Key, input: object, transaction: Branches | None, *, can_wait: bool) -> Steps[None]:
        check_transaction(transaction)
        kind = self._plan.kind
        if transaction := transaction or (yield from self._client._outer(can_wait=can_wait)):
            with transaction._state.watch(f"the start of {kind}"):
                transaction._check_own("start")
                transaction._check_not_local("the start of a saga")
                start = saga_name(kind, key), written("the input", input)
                marks.append(transaction._state, transaction._state.commit.starts, start)
        else:
            self._client._before_lone_start()
            yield from self._client._sagas.start(saga_name(kind, key), written("the input", input), None)

    def _find(self, prefix: str, limit: int, after: SagaDescription | None) -> Steps[list[SagaDescription]]:
        if not isinstance(prefix, str):
            raise TypeError(f"`prefix` is text: {prefix!r:.80}")
        query = {"kind": self._plan.kind, "prefix": "".join(prefix), "limit": limit}
        if after is not None:
            if not isinstance(after, SagaDescription) or after.started_millis is None:
                raise TypeError(f"`after` is the last description that `find` has returned: {after!r:.80}")
            query.update(after=after.name, after_millis=after.started_millis)
        answer = yield from self._client._sagas.find(query)
        return [described(one) for one in answer["sagas"]]

    def _schedule(
        self, name: str, cron: str, zone: str, input: object, overlap: Overlap | None, catch_up: Duration | None
    ) -> Steps[Schedule]:
        if not (isinstance(cron, str) and isinstance(zone, str)):
            raise TypeError(
                f"a cron expression and a zone are text, such as '30 2 * * *' and 'UTC': {cron!r}, {zone!r}"
            )
        own = self._schedule_name(name)
        given: Document = {"overlap": overlap, "catch_up_millis": millis("`catch_up`", catch_up, TIME_MAX)}
        policy = {field: value for field, value in given.items() if value is not None}
        answer = yield from self._client._sagas.schedule(own, cron, zone, written("the input", input), policy)
        # Somebody may have removed it before the answer was made.
        declared = Schedule(own, cron, zone, input, **policy)
        return next((one for one in scheduled(answer) if one.name == own), declared)

    def _pause_schedule(self, name: str, *, is_paused: bool) -> Steps[None]:
        yield from self._client._sagas.pause_schedule(self._schedule_name(name), is_paused)

    def _unschedule(self, name: str) -> Steps[None]:
        yield from self._client._sagas.unschedule(self._schedule_name(name))

    def _schedules(self) -> Steps[list[Schedule]]:
        return scheduled((yield from self._client._sagas.schedules(self._plan.kind)))

    def _schedule_name(self, name: str) -> str:
        return saga_name(self._plan.kind, word("a schedule's name", name))


def kind_of(saga: BaseSaga[Any] | str) -> str:
    return saga._plan.kind if isinstance(saga, BaseSaga) else saga


def check_transaction(transaction: object) -> None:
    if not (transaction is None or isinstance(transaction, Branches)):
        raise TypeError(f"{transaction!r:.80} is no transaction")


def send_from_step(signal: Signal, step: Branches) -> Steps[Refused | None]:
    """Returns a refusal after which the step can still commit, and raises all other errors."""
    try:
        yield from Requests(step._state.cluster).signal(signal, step.id)
    except Unknown as error:
        raise Unavailable(f"nothing is committed: the signal for {signal.saga} had no answer") from error
    except Refused as error:
        if error.code not in NOT_TAKEN:
            raise
        return error
    step._state.commit.sent_signals += 1
    why = f"a rollback cannot take back the step's signal for {signal.saga}: send it after the savepoint has ended"
    marks.note(step._state, lambda: step._state.doom(why))
    return None


class BaseHandle[C: Client]:
    def __init__(self, saga: BaseSaga[C], key: Key) -> None:
        self._client, self._requests = saga._client, saga._client._sagas
        self.name = saga_name(saga._plan.kind, key)
        """`KIND/KEY`."""

    def __repr__(self) -> str:
        return f"<saga {self.name}>"

    def _describe(self) -> Steps[SagaDescription]:
        return described((yield from self._requests.describe(self.name, 0, self._client._cluster.patience)))

    def _signal(
        self, name: str, value: object, id: Key | None, transaction: Branches | None, input: object = KEEP
    ) -> Steps[SagaDescription | None]:
        """With an `input`, it starts the saga unless that exists."""

        def checked() -> Signal:
            start = None if input is KEEP else written("the input", input)
            return Signal(self.name, word("a signal's name", name), written("the signal", value), signal_id(id), start)

        check_transaction(transaction)
        if transaction is None:
            return described((yield from self._requests.signal(checked(), None)))
        state, refusal = transaction._state, None
        with state.watch(f"the signal for {self.name}"):
            transaction._check_own("signal")
            transaction._check_not_local("the signal")
            if state.defers(signal := checked()):
                marks.append(state, state.commit.signals, signal)
            else:
                refusal = yield from send_from_step(signal, transaction)
        if refusal:
            raise refusal
        return None

    def _cancel(self) -> Steps[SagaDescription]:
        return described((yield from self._requests.cancel(self.name)))

    def _wait(self, timeout: Duration | None) -> Steps[End]:
        left = math.inf if timeout is None else max(0, seconds(timeout))
        until, was_accepted, is_denied = time.monotonic() + left, False, False
        while True:
            try:
                saga = described((yield from self._requests.describe(self.name, min(left, END_WAIT), left)))
            except Unavailable as error:
                # That error would say that nothing is committed.
                raise TimeoutError(f"the state of {self.name} is unknown: {error}") from None
            except Refused as error:
                if error.code != DENIED or not was_accepted:
                    raise
                if not is_denied:
                    log.warning("the wait for %s goes on, and needs new credentials: %s", self.name, error)
                if (left := until - time.monotonic()) <= 0:
                    raise TimeoutError(f"the state of {self.name} is unknown: {error}") from None
                yield Pause(min(left, DENIED_PAUSE))
                left, is_denied = max(0, until - time.monotonic()), True
                continue
            was_accepted, is_denied = True, False
            if saga.state == "done" or saga.state == "undone":
                return saga.state
            if saga.state == "terminated":
                raise Terminated(": ".join(filter(None, (f"an operator has terminated {self.name}", saga.cause))))
            if (left := until - time.monotonic()) <= 0:
                words = (f"{self.name} is still {saga.state}", saga.step, saga.stuck or saga.error)
                raise TimeoutError(": ".join(filter(None, words)))
