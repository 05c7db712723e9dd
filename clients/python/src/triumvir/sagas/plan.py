"""The steps that an application declares for a kind of sagas."""

from __future__ import annotations

import functools
import inspect
import json
from collections.abc import Callable
from datetime import timedelta
from typing import Any, Generic, TypeVar, overload

from ..decorating import check_function
from ..errors import Malformed
from .data import Duration, millis, word, written

A = TypeVar("A")
R = TypeVar("R")

STEPS_MAX = 32
OTHERWISE_MAX = 256
TIMEOUT_MAX = timedelta(minutes=5)
WITHIN_MAX = timedelta(days=36500)
# The default of `otherwise`, because `None` is a value.
REFUSE: Any = object()


class Plan:
    def __init__(self, kind: str, within: Duration | None, *, is_async: bool) -> None:
        self.kind = word("a saga's kind", kind)
        self.steps: dict[str, dict[str, Any]] = {}
        """By name, as in a claim."""
        self.functions: dict[tuple[str, bool], Callable[[Any], Any]] = {}
        """By the step's name, and whether it is the compensation."""
        self._within = millis("a saga's `within`", within, WITHIN_MAX)
        self._is_async, self._is_sealed = is_async, False

    def add_work(self, name: str, function: Callable[[Any], Any], timeout: Duration | None, **fields: Any) -> None:
        self._check_function(name, function)
        self._add(name, timeout_millis=millis(f"{name}: `timeout`", timeout, TIMEOUT_MAX), **fields)
        self.functions[name, False] = function

    def add_undo(self, name: str, function: Callable[[Any], Any]) -> None:
        self._check_function(name, function)
        self._check_open()
        if (name, True) in self.functions:
            raise Malformed(f"{name} has a compensation already")
        self.steps[name]["undo"], self.functions[name, True] = True, function

    def add_wait(self, name: str, within: Duration | None, otherwise: object, pivot: bool) -> None:
        fields: dict[str, Any] = {"within_millis": millis(f"{name}: `within`", within, WITHIN_MAX)}
        if otherwise is not REFUSE:
            if within is None:
                raise Malformed(f"{name}: `otherwise` needs `within`")
            fields["otherwise"] = json.loads(written(f"{name}: `otherwise`", otherwise, OTHERWISE_MAX))
        self._add(name, kind="wait", pivot=bool(pivot), retired=False, **fields)

    def seal(self) -> str:
        """The body of a claim."""
        if not self.steps:
            raise Malformed(f"the saga {self.kind} has no steps: import the module that declares them")
        self._is_sealed = True
        return json.dumps({"steps": list(self.steps.values()), "within_millis": self._within})

    def _add(self, name: str, **fields: Any) -> None:
        self._check_open()
        if word("a step's name", name) in self.steps:
            raise Malformed(f"two steps are named {name}: give one of them `name=`")
        if sum(step["retired"] == fields["retired"] for step in self.steps.values()) >= STEPS_MAX:
            raise Malformed(f"a saga has at most {STEPS_MAX} steps")
        self.steps[name] = {"name": name, "undo": False, **fields}

    def _check_open(self) -> None:
        if self._is_sealed:
            raise RuntimeError(f"a worker for {self.kind} has begun without this step: declare all steps first")

    def _check_function(self, name: str, function: Callable[[Any], Any]) -> None:
        check_function(function, is_async=self._is_async)
        try:
            inspect.signature(function, follow_wrapped=False).bind(None)
        except TypeError:
            raise TypeError(f"{name}: the function must take one argument, the step or the call") from None
        forms = (function, inspect.unwrap(function), type(function).__call__)
        if self._is_async and not any(map(inspect.iscoroutinefunction, forms)):
            raise TypeError(f"{name} is no `async def`: use Triumvir, not AsyncTriumvir")


class Declared(Generic[A, R]):
    """The function of a step or a call."""

    def __init__(self, plan: Plan, name: str, function: Callable[[A], R]) -> None:
        functools.update_wrapper(self, function)
        self._plan, self._name, self._function = plan, name, function

    def __call__(self, attempt: A) -> R:
        return self._function(attempt)

    def undo(self, function: Callable[[A], R]) -> Callable[[A], R]:
        """Decorates the compensation. It is of the same kind, and runs only if this step was done."""
        self._plan.add_undo(self._name, function)
        return function


class Decorator(Generic[A, R]):
    """`@saga.step` and `@saga.call`, with or without options."""

    def __init__(self, plan: Plan, kind: str) -> None:
        self._plan, self._kind = plan, kind

    @overload
    def __call__(self, function: Callable[[A], R], /) -> Declared[A, R]: ...

    @overload
    def __call__(
        self, /, *, name: str | None = None, pivot: bool = False, retired: bool = False, timeout: Duration | None = None
    ) -> Callable[[Callable[[A], R]], Declared[A, R]]: ...

    def __call__(
        self,
        function: Callable[[A], R] | None = None,
        /,
        *,
        name: str | None = None,
        pivot: bool = False,
        retired: bool = False,
        timeout: Duration | None = None,
    ) -> Any:
        """Appends a step.

        - `name`: by default that of the function. Running sagas find their code by it.
        - `pivot`: once it is done, the saga is never undone.
        - `retired`: new sagas do not get it.
        - `timeout`: how long a first attempt may take. By default 10 seconds.
        """

        def declare(function: Callable[[A], R]) -> Declared[A, R]:
            if not callable(function):
                raise TypeError(f"{function!r:.80} is no function. To name a step, write `name=`")
            own = getattr(function, "__name__", "") if name is None else name
            self._plan.add_work(own, function, timeout, kind=self._kind, pivot=bool(pivot), retired=bool(retired))
            return Declared(self._plan, own, function)

        return declare if function is None else declare(function)
