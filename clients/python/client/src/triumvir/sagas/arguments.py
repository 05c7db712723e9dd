"""What the function of a step or a call gets."""

from datetime import datetime
from typing import Any

from ..cluster.data import KEEP, Document, Duration, Key
from ..cluster.requests import Requests
from ..steps import run, run_async
from .attempt import Attempt
from .base import BaseSaga, kind_of
from .heartbeats import Heartbeats

MISSING = sentinel("MISSING")


class Context:
    """What a function knows about its saga, and how it chooses what follows. A choice commits with its step."""

    def __init__(self, attempt: Attempt) -> None:
        claim = attempt.claim
        self.saga: str = claim["saga"]
        """The saga's name, `KIND/KEY`."""
        self.saga_key = self.saga.partition("/")[2]
        """The key that `start` was given, as text."""
        self.input: Any = claim["input"]
        self.key: str = claim["key"]
        """The idempotency key: the same for all attempts at this visit, and another for its compensation."""
        self.failures: int = claim["failures"]
        """How many attempts at this visit have failed before."""
        self.step_key: str | None = claim.get("step_key")
        """In a compensation, the `key` that its step had."""
        self.given_up = bool(claim.get("given_up"))
        """In a compensation, whether its call was given up. That may or may not have had its effect."""
        self.visit: int = claim["visit"]
        """How often the saga has come to this step, from 1."""
        self.now: datetime = attempt.began
        """The cluster's time at the beginning of the attempt, in UTC."""
        self.progress: Any = claim.get("progress")
        """What an earlier attempt at this visit has left with a heartbeat or with `Later`."""
        self.parent: str | None = claim.get("parent")
        """The name of the saga whose child this one is."""
        self.traceparent: str | None = claim.get("traceparent") or None
        """The W3C trace context with which the saga, or the one that has caused it, was started."""
        self._step: str = claim["step"]
        self._results: Document = claim["results"]
        self._choice = attempt.choice

    def result_of(self, step: str, default: Any = MISSING) -> Any:
        """What the latest visit of a step has returned, or the signal of a wait. Without a visit, there is none."""
        if (result := self._results.get(step, default)) is MISSING:
            if self.given_up and step == self._step:
                raise LookupError(
                    f"{self.saga} has no result of {step!r}, because that call was given up: undo whatever was done "
                    "under `step_key`"
                )
            raise LookupError(f"{self.saga} has no result of {step!r}, only of {list(self._results)}")
        return result

    def go_to(self, step: str) -> None:
        """Makes this step of the plan the next one. The last call of `go_to` or `end` wins."""
        self._choice.go_to(step)

    def end(self) -> None:
        """Makes the running step the saga's last. The function goes on, and returns its result."""
        self._choice.end()

    def wake_after(self, time: Duration) -> None:
        """The next step begins so long after this one's commit. If it is a wait, it runs out then."""
        self._choice.wake_after(time)

    def wake_at(self, time: datetime) -> None:
        """The next step begins at this time, which needs a time zone. If it is a wait, it runs out then."""
        self._choice.wake_at(time)

    def start_child(self, saga: BaseSaga[Any] | str, key: Key, input: object = None) -> None:
        """Starts a saga of this kind as a child, if and only if this step is done. Its key must be new."""
        self._choice.start_child(kind_of(saga), key, input)


class CallContext(Context):
    def __init__(self, requests: Requests, attempt: Attempt) -> None:
        super().__init__(attempt)
        self._heartbeats = Heartbeats(requests, attempt)


class Call(CallContext):
    """An attempt at a call of an ordinary API. Send it `key`. A call has no parts."""

    def heartbeat(self, progress: object = KEEP) -> None:
        """Gives the attempt its whole timeout again, and leaves `progress` for the next one.

        Raises `Interrupted` if the attempt was taken back, the saga is to be undone, or the worker is stopping. Let
        that end the function.
        """
        run(self._heartbeats.beat(progress))


class AsyncCall(CallContext):
    """A `Call` for asyncio."""

    async def heartbeat(self, progress: object = KEEP) -> None:
        await run_async(self._heartbeats.beat(progress))
