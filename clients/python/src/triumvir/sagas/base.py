"""What sagas and their handles have in common for threads and for asyncio."""

from __future__ import annotations

import math
import time
from dataclasses import dataclass, field, fields
from typing import Any, Generic, Literal, TypeVar

from ..base import Client
from ..errors import Terminated, Unavailable
from ..steps import Steps
from ..transaction import Branches
from .data import Duration, Key, saga_name, seconds, word, written
from .plan import REFUSE, Plan
from .requests import Document

C = TypeVar("C", bound=Client)
End = Literal["done", "undone"]

# How long one request waits for a saga's end. With the replica's own 10 seconds, it is below ANSWER_TIMEOUT.
END_WAIT = 4.0


@dataclass(frozen=True)
class FailedAttempt:
    """An attempt at a step, or at its compensation, that has failed. The times are the cluster's."""

    step: str = ""
    undo: bool = False
    number: int = 0
    worker: str | None = None
    transaction: str | None = None
    began_millis: int | None = None
    ended_millis: int = 0
    error: str = ""
    traceback: str | None = None


@dataclass(frozen=True)
class SagaDescription:
    """Where a saga is. Of one that ended long ago, only `name` and `state` are known."""

    name: str
    state: Literal["starting", "running", "waiting", "undoing", "stuck", "done", "undone", "terminated"]
    step: str | None = None
    undo: bool = False
    """Whether it goes backwards."""
    cause: str | None = None
    """Why it is undone, or will be."""
    stuck: str | None = None
    """Why it needs an operator."""
    failures: int = 0
    error: str | None = None
    """Why the last attempt at the current step has failed."""
    input: Any = None
    results: dict[str, Any] = field(default_factory=dict)
    signals: dict[str, Any] = field(default_factory=dict)
    version: int | None = None
    """That of its plan."""
    worker: str | None = None
    """Who runs the current attempt."""
    failed: list[FailedAttempt] = field(default_factory=list)


def known(kind: type, answer: Document) -> Document:
    return {one.name: answer[one.name] for one in fields(kind) if one.name in answer}


def described(answer: Document) -> SagaDescription:
    failed = [FailedAttempt(**known(FailedAttempt, one)) for one in answer.get("failed") or ()]
    return SagaDescription(**known(SagaDescription, {**answer, "failed": failed}))


class BaseSaga(Generic[C]):
    def __init__(self, client: C, plan: Plan) -> None:
        self._client, self._plan = client, plan

    def wait(
        self, name: str, *, within: Duration | None = None, otherwise: object = REFUSE, pivot: bool = False
    ) -> None:
        """Appends a wait for the signal `name`. After `within` it is refused, or has the result `otherwise`."""
        self._plan.add_wait(name, within, otherwise, pivot)

    def elsewhere(self, name: str) -> None:
        """Appends a step that another service declares and runs. The saga needs a `version`."""
        self._plan.add_elsewhere(name)

    def _start(self, key: Key, input: object, transaction: Branches | None, *, can_wait: bool) -> Steps[None]:
        if not (transaction is None or isinstance(transaction, Branches)):
            raise TypeError(f"{transaction!r:.80} is no transaction")
        kind = self._plan.kind
        if transaction := transaction or (yield from self._client._outer(can_wait=can_wait)):
            with transaction._state.watch(f"the start of {kind}"):
                transaction._check_own("start")
                transaction._check_not_local("the start of a saga")
                transaction._state.starts.append((saga_name(kind, key), written("the input", input)))
        else:
            yield from self._client._sagas.start(saga_name(kind, key), written("the input", input), None)


class BaseHandle(Generic[C]):
    def __init__(self, saga: BaseSaga[C], key: Key) -> None:
        self._client, self._requests = saga._client, saga._client._sagas
        self.name = saga_name(saga._plan.kind, key)
        """`KIND/KEY`."""

    def __repr__(self) -> str:
        return f"<saga {self.name}>"

    def _describe(self) -> Steps[SagaDescription]:
        return described((yield from self._requests.describe(self.name, 0, self._client._cluster.patience)))

    def _signal(self, name: str, value: object) -> Steps[SagaDescription]:
        wait = word("a signal's name", name)
        return described((yield from self._requests.signal(self.name, wait, written("the signal", value))))

    def _cancel(self) -> Steps[SagaDescription]:
        return described((yield from self._requests.cancel(self.name)))

    def _wait(self, timeout: Duration | None) -> Steps[End]:
        left = math.inf if timeout is None else max(0, seconds(timeout))
        until = time.monotonic() + left
        while True:
            try:
                saga = described((yield from self._requests.describe(self.name, min(left, END_WAIT), left)))
            except Unavailable as error:
                # That error would say that nothing is committed.
                raise TimeoutError(f"the state of {self.name} is unknown: {error}") from None
            if saga.state == "done" or saga.state == "undone":
                return saga.state
            if saga.state == "terminated":
                raise Terminated(": ".join(filter(None, (f"an operator has terminated {self.name}", saga.cause))))
            if (left := until - time.monotonic()) <= 0:
                words = (f"{self.name} is still {saga.state}", saga.step, saga.stuck or saga.error)
                raise TimeoutError(": ".join(filter(None, words)))
