"""What a step chooses to follow it: the next step, its time, and children."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime

from ..cluster.data import TIME_MAX, Duration, Key, delay, millis_of, saga_name, word, written
from ..errors import Malformed
from ..transactions.state import State
from .plan import Plan

CHILDREN_MAX = 1000
INPUTS_MAX = 1 << 20
END = ',"end":true'


class Choice:
    def __init__(self, plan: Plan, state: State, now: datetime, *, is_undo: bool) -> None:
        self._plan, self._state, self._now, self._is_undo = plan, state, now, is_undo
        # Fields of `step` in the commit request, each with a comma before it.
        self._next = self._time = ""
        self._children: dict[str, str] = {}
        self._size = 0
        self._mistake: Exception | None = None

    def go_to(self, step: str) -> None:
        with self._choosing("go_to"):
            if not isinstance(step, str) or step not in self._plan.steps:
                raise Malformed(f"{self._plan.kind} has no step {step!r:.80}, only {', '.join(self._plan.steps)}")
            self._next = f',"goto":{json.dumps(step)}'

    def end(self) -> None:
        with self._choosing("end"):
            self._next = END

    def wake_after(self, time: Duration) -> None:
        with self._choosing("wake_after"):
            self._time = f',"after_millis":{delay("the time of `wake_after`", time)}'

    def wake_at(self, time: datetime) -> None:
        with self._choosing("wake_at"):
            if not isinstance(time, datetime) or time.utcoffset() is None:
                raise TypeError(f"`wake_at` takes a datetime with a time zone: {time!r:.80}")
            if time > self._now + TIME_MAX:
                raise Malformed(f"the time of `wake_at` is at most 100 years from now: {time}")
            self._time = f',"at_millis":{max(0, millis_of(time))}'

    def start_child(self, kind: object, key: Key, input: object) -> None:
        with self._choosing("start_child"):
            name, text = saga_name(word("a saga's kind", kind), key), written("the input", input)
            self._size += len(text.encode())
            if name in self._children:
                raise Malformed(f"two children are named {name}: give each a key of its own")
            if len(self._children) >= CHILDREN_MAX:
                raise Malformed(f"a saga has at most {CHILDREN_MAX} children: let some of them start the others")
            if self._size > INPUTS_MAX:
                raise Malformed(f"the inputs of one step's children have at most {INPUTS_MAX} bytes together")
            self._children[name] = f'{{"name":{json.dumps(name, ensure_ascii=False)},"input":{text}}}'

    def fields(self) -> str:
        """Raises a mistake again that the function has caught. Otherwise the saga would take another path."""
        if self._mistake:
            raise self._mistake
        if self._next == END and self._time:
            raise Malformed("a step that ends its saga cannot set a timer, because no step follows it")
        children = f',"children":[{",".join(self._children.values())}]' if self._children else ""
        return self._next + self._time + children

    @contextmanager
    def _choosing(self, method: str) -> Iterator[None]:
        self._state.check_open()
        try:
            if self._is_undo:
                raise TypeError(f"a compensation cannot call `{method}`: the saga goes back the way that it has come")
            yield
        except Exception as error:
            self._mistake = error
            self._state.step.note_wrong_result(error, is_undo=self._is_undo)
            raise
