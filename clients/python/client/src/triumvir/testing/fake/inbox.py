"""The signals of one saga in the fake. It follows `sagas/signals.rs` of the protocol."""

from __future__ import annotations

from collections import deque

from ...cluster.data import Document, Signal

QUEUED_MAX, QUEUED_BYTES_MAX = 256, 64 << 10


class Inbox:
    """Until the saga has its plan, a signal is stored for both sorts of waits."""

    def __init__(self) -> None:
        self.plain: dict[str, str] = {}
        """The first value for each plain wait."""
        self.queue: list[Signal] = []
        self.ids: deque[str] = deque(maxlen=QUEUED_MAX)

    def is_full_for(self, signal: Signal) -> bool:
        size = sum(len(one.value.encode()) for one in (*self.queue, signal))
        return len(self.queue) >= QUEUED_MAX or size > QUEUED_BYTES_MAX

    def sort(self, plain: set[str], queued: set[str]) -> None:
        """The plan says of which sort the signals are that came before it."""
        self.plain = {name: value for name, value in self.plain.items() if name in plain}
        self.queue = [one for one in self.queue if one.name in queued]

    def forget_queued(self) -> None:
        """At the saga's end, a signal that was never taken stops counting as a repeat."""
        left = {one.id for one in self.queue}
        self.ids = deque((id for id in self.ids if id not in left), QUEUED_MAX)

    def take(self, wait: Document) -> str | None:
        """The result that a signal gives to this step, if one has come."""
        if "signals" not in wait:
            return self.plain.get(wait["name"])
        if not (signal := next((one for one in self.queue if one.name in wait["signals"]), None)):
            return None
        self.queue.remove(signal)
        return f'{{"signal":"{signal.name}","value":{signal.value}}}'
