"""The steps that an application declares for a kind of sagas."""

import functools
import inspect
import json
from annotationlib import Format
from collections.abc import Callable, Sequence
from datetime import timedelta
from typing import TYPE_CHECKING, Any, TypedDict, overload

from ..cluster.data import TIME_MAX, Duration, count, millis, word, written
from ..errors import Malformed
from ..transactions.decorating import check_function

if TYPE_CHECKING:
    from typing import Unpack


STEPS_MAX = 32
OTHERWISE_MAX = 256
TIMEOUT_MAX = timedelta(minutes=5)
PAUSE_MAX = timedelta(days=1)
ATTEMPTS_MAX = 1_000_000
VERSION_MAX = 2**32 - 1
SIGNALS_MAX = 32
LIMIT_MAX = 100_000
# The default of `otherwise`, because `None` is a value.
REFUSE = sentinel("REFUSE")
# The cluster's default.
TIMEOUT_MILLIS = 10_000


class Options(TypedDict, total=False):
    """The options of a step, a call or a local step."""

    name: str | None
    """By default that of the function. Running sagas find their code by it."""
    pivot: bool
    """Once it is done, the saga is never undone."""
    retired: bool
    """New sagas do not get it."""
    timeout: Duration | None
    """How long a first attempt may take. By default 10 seconds."""
    attempts: int | None
    """It is given up when so many attempts have failed."""
    deadline: Duration | None
    """It is given up if its next attempt would be due later than this after its first."""
    pause: Duration | None
    """After the first failure. It doubles with each further one. By default 0.1 seconds."""
    pause_max: Duration | None
    """By default 5 minutes."""
    at_once: int | None
    """How many attempts at it and at its compensation may be out, over all workers."""
    per_second: int | None
    """How many of them may begin within any second."""


class Plan:
    def __init__(
        self,
        kind: str,
        within: Duration | None,
        version: int | None,
        history: str | None,
        at_once: int | None,
        per_second: int | None,
        *,
        is_async: bool,
    ) -> None:
        self.kind, self.is_async = word("a saga's kind", kind), is_async
        self.steps: dict[str, dict[str, Any]] = {}
        """By name, as in a claim."""
        self.functions: dict[tuple[str, bool], Callable[..., Any]] = {}
        """By the step's name, and whether it is the compensation."""
        self.databases: dict[str, str] = {}
        """Those of the local steps, by the step's name."""
        self._fields = without_unset(
            within_millis=millis("a saga's `within`", within, TIME_MAX),
            version=count("a saga's `version`", version, VERSION_MAX),
            history=None if history is None else word("the kind of a saga's `history`", history),
            at_once=count("a saga's `at_once`", at_once, LIMIT_MAX),
            per_second=count("a saga's `per_second`", per_second, LIMIT_MAX),
        )
        self._is_sealed = False

    def add_work(self, kind: str, function: Callable[..., Any], options: Options, database: str | None = None) -> str:
        """Returns the name of the step."""
        if not callable(function):
            raise TypeError(f"{function!r:.80} is no function. To name a step, write `name=`")
        if unknown := sorted(options.keys() - Options.__annotations__.keys()):
            raise TypeError(f"a step has no option `{unknown[0]}`, only {', '.join(Options.__annotations__)}")
        given = options.get("name")
        name: str = getattr(function, "__name__", "") if given is None else given
        self._check_function(name, function, is_local=kind == "local")
        pause = millis(f"{name}: `pause`", options.get("pause"), PAUSE_MAX)
        pause_max = millis(f"{name}: `pause_max`", options.get("pause_max"), PAUSE_MAX)
        if pause and pause_max and pause > pause_max:
            raise Malformed(f"{name}: `pause` is longer than `pause_max`")
        fields = without_unset(
            pivot=bool(options.get("pivot")),
            retired=bool(options.get("retired")),
            timeout_millis=millis(f"{name}: `timeout`", options.get("timeout"), TIMEOUT_MAX),
            attempts=count(f"{name}: `attempts`", options.get("attempts"), ATTEMPTS_MAX),
            deadline_millis=millis(f"{name}: `deadline`", options.get("deadline"), TIME_MAX),
            pause_millis=pause,
            pause_max_millis=pause_max,
            at_once=count(f"{name}: `at_once`", options.get("at_once"), LIMIT_MAX),
            per_second=count(f"{name}: `per_second`", options.get("per_second"), LIMIT_MAX),
        )
        self._add(name, kind, fields)
        self.functions[name, False] = function
        if database is not None:
            self.databases[name] = database
        return name

    def add_undo(self, name: str, function: Callable[..., Any]) -> None:
        self._check_function(name, function, is_local=name in self.databases)
        self._check_open()
        if (name, True) in self.functions:
            raise Malformed(f"{name} has a compensation already")
        self.steps[name]["undo"], self.functions[name, True] = True, function

    def add_wait(
        self,
        name: str,
        within: Duration | None,
        otherwise: object,
        pivot: bool,
        *,
        signals: Sequence[str] | None = None,
        is_join: bool = False,
    ) -> None:
        fields = without_unset(
            within_millis=millis(f"{name}: `within`", within, TIME_MAX),
            pivot=bool(pivot),
            signals=None if signals is None else checked_signals(name, signals),
            children=is_join,
        )
        steps = [*self.steps.values(), {"name": name, "kind": "wait", **fields}]
        queued = {signal for step in steps for signal in step.get("signals", ())}
        if both := [step["name"] for step in steps if is_plain_wait(step) and step["name"] in queued]:
            raise Malformed(f"{both[0]} is the name of a plain wait, and cannot also be among the `signals` of a wait")
        if otherwise is not REFUSE:
            fields["otherwise"] = json.loads(written(f"{name}: `otherwise`", otherwise, OTHERWISE_MAX))
        self._add(name, "wait", fields)

    def add_elsewhere(self, name: str) -> None:
        if "version" not in self._fields:
            raise Malformed(f"{name}: a step elsewhere needs a version, as in `saga({self.kind!r}, version=1)`")
        self._add(name, "elsewhere", {})

    def seal(self) -> dict[str, Any]:
        """What a claim says about it."""
        if not self.steps:
            raise Malformed(f"the saga {self.kind} has no steps: import the module that declares them")
        self._is_sealed = True
        return {"steps": list(self.steps.values()), **self._fields}

    def longest_call(self) -> float:
        """The longest timeout of a call in seconds, or 0 without any."""
        calls = (step for step in self.steps.values() if step["kind"] == "call")
        return max((float(call.get("timeout_millis", TIMEOUT_MILLIS)) / 1000 for call in calls), default=0)

    def _add(self, name: str, kind: str, fields: dict[str, Any]) -> None:
        self._check_open()
        if word("a step's name", name) in self.steps:
            raise Malformed(f"two steps are named {name}: give one of them `name=`")
        if sum(step.get("retired") == fields.get("retired") for step in self.steps.values()) >= STEPS_MAX:
            raise Malformed(f"a saga has at most {STEPS_MAX} steps")
        self.steps[name] = {"name": name, "kind": kind, **fields}

    def _check_open(self) -> None:
        if self._is_sealed:
            raise RuntimeError(f"a worker for {self.kind} has begun without this step: declare all steps first")

    def _check_function(self, name: str, function: Callable[..., Any], *, is_local: bool) -> None:
        check_function(function, is_async=self.is_async)
        try:
            signature = inspect.signature(function, follow_wrapped=False, annotation_format=Format.FORWARDREF)
            signature.bind(*[None] * (1 + is_local))
        except TypeError:
            wanted = "two arguments, the step and the database" if is_local else "one argument, the step or the call"
            raise TypeError(f"{name}: the function must take {wanted}") from None
        forms = (function, inspect.unwrap(function), type(function).__call__)
        if self.is_async and not any(map(inspect.iscoroutinefunction, forms)):
            raise TypeError(f"{name} is no `async def`: use Triumvir, not AsyncTriumvir")


def checked_signals(wait: str, signals: Sequence[str]) -> list[str]:
    if isinstance(signals, str):
        raise TypeError(f"{wait}: `signals` is a list of names, such as [{signals!r:.80}]")
    names = [word("a signal's name", name) for name in signals]
    if not 1 <= len(names) <= SIGNALS_MAX or len({*names}) < len(names):
        raise Malformed(f"{wait}: `signals` has 1 to {SIGNALS_MAX} different names: {names!r:.200}")
    return names


def is_plain_wait(step: dict[str, Any]) -> bool:
    return step.get("kind") == "wait" and not (step.get("signals") or step.get("children"))


def without_unset(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value}


class Declared[A, R]:
    """The function of a step or a call."""

    def __init__(self, plan: Plan, name: str, function: Callable[[A], R]) -> None:
        functools.update_wrapper(self, function)
        self._plan, self._name, self._function = plan, name, function

    def __call__(self, attempt: A) -> R:
        return self._function(attempt)

    def undo(self, function: Callable[[A], R]) -> Callable[[A], R]:
        """Decorates the compensation. It is of the same kind, and runs if this step was done, or is a given-up call."""
        self._plan.add_undo(self._name, function)
        return function


class DeclaredLocal[A, R]:
    """The function of a local step."""

    def __init__(self, plan: Plan, name: str, function: Callable[[A, Any], R]) -> None:
        functools.update_wrapper(self, function)
        self._plan, self._name, self._function = plan, name, function

    def __call__(self, step: A, database: Any) -> R:
        return self._function(step, database)

    def undo(self, function: Callable[[A, Any], R]) -> Callable[[A, Any], R]:
        """Decorates the compensation. It is a local step at the same database, and runs only if this one was done."""
        self._plan.add_undo(self._name, function)
        return function


class Decorator[A, R]:
    """`@saga.step` and `@saga.call`, with or without options."""

    def __init__(self, plan: Plan, kind: str) -> None:
        self._plan, self._kind = plan, kind

    @overload
    def __call__(self, function: Callable[[A], R], /, **options: Unpack[Options]) -> Declared[A, R]: ...

    @overload
    def __call__(self, /, **options: Unpack[Options]) -> Callable[[Callable[[A], R]], Declared[A, R]]: ...

    def __call__(self, function: Callable[[A], R] | None = None, /, **options: Unpack[Options]) -> Any:
        """Appends a step."""

        def declare(function: Callable[[A], R]) -> Declared[A, R]:
            return Declared(self._plan, self._plan.add_work(self._kind, function, options), function)

        return declare if function is None else declare(function)


class LocalDecorator[A, R]:
    """`@saga.local("stock")`."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan

    def __call__(
        self, database: str, /, **options: Unpack[Options]
    ) -> Callable[[Callable[[A, Any], R]], DeclaredLocal[A, R]]:
        """Appends a local step at a database that is registered with the client."""
        if not isinstance(database, str):
            raise TypeError('name the database of a local step, as in `@order.local("stock")`')

        def declare(function: Callable[[A, Any], R]) -> DeclaredLocal[A, R]:
            return DeclaredLocal(self._plan, self._plan.add_work("local", function, options, database), function)

        return declare
