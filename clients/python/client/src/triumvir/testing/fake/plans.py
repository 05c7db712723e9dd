"""Which plan the fake's new sagas of one kind get, as in docs/use/saga-plans.md."""

from __future__ import annotations

from ...cluster.data import Document
from ...sagas.plan import is_plain_wait


class Plans:
    def __init__(self) -> None:
        self._offers: list[Document] = []
        self.stubs: dict[str, tuple[bool, str]] = {}
        """By a step elsewhere: whether the test lets it refuse, and the reason or the JSON of its result."""

    def offer(self, claim: Document) -> None:
        """The fake's workers come one after the other. So a plan without a version replaces the earlier ones."""
        offer = {name: claim.get(name) for name in ("version", "within_millis", "history", "steps")}
        self._offers = [*(one for one in self._offers if one["version"] and one != offer), offer]

    def winner(self) -> Document | None:
        rivals = self._latest()
        for plan in reversed(rivals):
            if all(contains(plan, other) for other in rivals):
                steps = [dict(self.code(step)) for step in plan["steps"] if not step.get("retired")]
                limit = min((one["within_millis"] for one in rivals if one["within_millis"]), default=None)
                return {"version": plan["version"], "within_millis": limit, "steps": steps} if steps else None
        return None

    def history(self) -> str | None:
        return next((one["history"] for one in reversed(self._latest()) if one["history"]), None)

    def code(self, step: Document) -> Document:
        """What the latest worker that runs this step says about it."""
        for one in (one for plan in reversed(self._offers) for one in plan["steps"]):
            if (
                one["name"] == step["name"]
                and one["kind"] != "elsewhere"
                and step["kind"] in (one["kind"], "elsewhere")
            ):
                return dict(one)
        return step

    def signals(self, wait: str) -> set[str]:
        """Those that the highest version with this wait lists for it."""
        named = [(plan["version"] or 0, one) for plan in self._offers for one in plan["steps"] if one["name"] == wait]
        own = [(version, step) for version, step in named if step["kind"] == "wait"]
        highest = max((version for version, _ in own), default=0)
        return {name for version, step in own if version == highest for name in step.get("signals", ())}

    def queues(self, signal: str) -> bool:
        """Whether a wait lists it."""
        return any(signal in self.signals(step["name"]) for plan in self._offers for step in plan["steps"])

    def lack_wait(self, signal: str) -> bool:
        """Whether workers have declared plans, and none of those takes this signal."""
        names = [name for plan in self._offers for names in signal_names(plan["steps"]) for name in names]
        return bool(self._offers) and signal not in names

    def _latest(self) -> list[Document]:
        version = max((one["version"] or 0 for one in self._offers), default=0)
        return [one for one in self._offers if (one["version"] or 0) == version]


def signal_names(steps: list[Document]) -> tuple[set[str], set[str]]:
    """Those for plain waits, and those that queue."""
    plain = {step["name"] for step in steps if is_plain_wait(step) or step["kind"] == "elsewhere"}
    return plain, {name for step in steps for name in step.get("signals", ())}


def contains(plan: Document, other: Document) -> bool:
    names = iter(step["name"] for step in plan["steps"])
    return all(step["name"] in names for step in other["steps"] if not step.get("retired"))
