"""The children of one saga in the fake. It follows `sagas/family.rs` of the protocol."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from ...cluster.data import DATA_MAX, ENCODER, Document
from .path import Visit

if TYPE_CHECKING:
    from .course import Course

DEPTH_MAX = 8
LATE = "is late, and cannot be undone because it has passed its pivot. The join goes on when that child ends"

Waited = tuple[Literal["result", "refused", "stuck", "obstacle"], str]
"""How a wait ends, and its result as JSON, or the reason. After an obstacle, it goes on by itself."""


@dataclass(eq=False)
class Child:
    course: Course
    origin: Visit
    is_joined: bool = False

    def state(self) -> str:
        if self.course.ended is not None:
            return self.course.state()
        return "finished" if self.course.is_through() and not self.course.is_recalled else "running"

    def describe(self) -> Document:
        return {"name": self.course.name, "step": self.origin.step, "visit": self.origin.number, "state": self.state()}


class Family:
    def __init__(self) -> None:
        self.children: list[Child] = []

    def kept(self, *, has_pivot: bool, has_join: bool) -> list[Child]:
        """Those that stay when the saga starts more."""
        if not has_pivot:
            return self.children
        return [one for one in self.children if one.course.ended is None or (has_join and not one.is_joined)]

    def owed(self, visit: Visit | None) -> list[Child]:
        """Those that must be undone before this visit is compensated."""
        return [one for one in self.children if one.origin is visit and one.state() != "undone"]

    def join(self, step: Document, has_run_out: bool) -> Waited | None:
        children = [one for one in self.children if not one.is_joined]
        running = [one for one in children if one.state() == "running"]
        if "otherwise" not in step:
            for child in children:
                if child.state() == "undone":
                    return "refused", f"its child {child.course.name} was undone: {child.course.cause}"
            if running and has_run_out:
                return "refused", f"{step['name']} did not end in time"
        for child in running if has_run_out else ():
            child.course.recall()
        if running and has_run_out and all(one.course.has_pivot() for one in running):
            return "obstacle", f"its child {running[-1].course.name} {LATE}"
        if running:
            return None
        results = [None if one.state() == "undone" else one.course.result() for one in children]
        if sum(len(one.encode()) for one in results if one) > DATA_MAX:
            return "stuck", "the results of its children have more than 16 KiB"
        for child in children:
            child.is_joined = True
        return "result", f"[{','.join(one or ENCODER.encode(step['otherwise']) for one in results)}]"
