"""The visits that a saga of the fake has made. It follows `sagas/path.rs` of the protocol."""

from __future__ import annotations

from dataclasses import dataclass

from ...cluster.data import Document

# Before a pivot: the visits, and the bytes of the results of those that are repeats.
VISITS_MAX, REPEATED_BYTES_MAX = 1000, 1 << 20
# So many visits may be repeated in a row without a signal, and without one that lasts so many milliseconds.
SPINS_MAX, REST = 10_000, 1000
EVENTS_MAX = 100


@dataclass(eq=False)
class Visit:
    step: str
    number: int
    key: str
    result: str | None
    """As JSON. A call that was given up has none."""


class Path:
    def __init__(self) -> None:
        self.visits: list[Visit] = []
        """Those that have happened, or may have. After a pivot, only the latest of each step."""
        self.undone = 0
        """How many of them, from the end, are compensated."""
        self.has_pivot = False
        self.spins = self._repeated_bytes = 0
        self._events: list[Document] = []

    def last(self) -> Visit | None:
        """The one that is compensated next."""
        return self.visits[-1 - self.undone] if self.undone < len(self.visits) else None

    def count(self, step: str) -> int:
        return next((one.number for one in reversed(self.visits) if one.step == step), 0)

    def results(self) -> dict[str, str]:
        """The latest of each step. A compensation gets those of the time after its visit."""
        kept = len(self.visits) - self.undone
        latest = {one.step: one.result for one in (*reversed(self.visits[kept:]), *self.visits[:kept])}
        steps = dict.fromkeys(one.step for one in self.visits)
        return {step: result for step in steps if (result := latest[step]) is not None}

    def add(self, visit: Visit, *, is_pivot: bool, lasted: float) -> None:
        self.has_pivot |= is_pivot
        self.spins = 0 if visit.number == 1 or lasted >= REST else self.spins + 1
        if visit.number > 1 and visit.result and visit.result != "null":
            self._repeated_bytes += len(visit.result.encode())
        if self.has_pivot:
            self.visits = [one for one in self.visits if one.step != visit.step]
            self._events = [one for one in self._events if one["step"] != visit.step]
        self.visits.append(visit)

    def note(self, step: str, number: int, kind: str, now: float) -> None:
        self._events.append({"step": step, "visit": number, "kind": kind, "at_millis": round(now)})

    def timeline(self) -> list[Document]:
        return self._events[-EVENTS_MAX:]

    def overrun(self) -> str | None:
        """Why its loop must not go on."""
        if (len(self.visits) >= VISITS_MAX or self._repeated_bytes > REPEATED_BYTES_MAX) and not self.has_pivot:
            return (
                f"it has done {VISITS_MAX:,} steps, or has 1 MiB of results, and has not passed a pivot: mark one, or "
                "use children"
            )
        if self.spins >= SPINS_MAX:
            return (
                f"it has repeated {SPINS_MAX:,} steps in a row without a pause of a second or a signal: its loop may "
                "have no end"
            )
        return None
