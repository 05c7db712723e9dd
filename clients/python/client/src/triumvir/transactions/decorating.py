"""Turns functions and methods that take a transaction into ones that do not."""

import functools
import inspect
from annotationlib import Format
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from ..steps import drop

GENERATOR = "a generator does its work after the transaction has ended: return a list"
COROUTINE = "an `async def` does its work after this transaction has ended: use AsyncTriumvir"


def check_function(work: object, *, is_async: bool) -> None:
    """Refuses a function whose call does not do the work."""
    if inspect.isgeneratorfunction(work) or inspect.isasyncgenfunction(work):
        raise TypeError(GENERATOR)
    if not is_async and inspect.iscoroutinefunction(work):
        raise TypeError(COROUTINE)


def finished[R](result: R) -> R:
    """Refuses the result of such a function, which another decorator or a lambda has hidden."""
    if inspect.iscoroutine(result):
        drop(result)
        raise TypeError(COROUTINE)
    if inspect.isasyncgen(result) or (inspect.isgenerator(result) and not is_expression(result)):
        raise TypeError(GENERATOR)
    return result


def is_expression(generator: Any) -> bool:
    return bool(generator.gi_code.co_name == "<genexpr>")


class Work:
    """A function whose first parameter is the transaction, or a method whose second one is."""

    def __init__(self, function: Callable[..., Any], *, is_async: bool) -> None:
        check_function(function, is_async=is_async)
        self._function, self._signature = function, signature(function)
        names = list(self._signature.parameters) if self._signature else []
        self._place = 1 if names[:1] in (["self"], ["cls"]) else 0

    def bind(self, args: tuple[Any, ...], kwargs: dict[str, Any], databases: set[str]) -> Callable[..., Any]:
        """The result ignores further arguments. `transact` gets them only to restore them before a retry."""
        function, place = self._function, self._place

        def work(transaction: Any, *_: object) -> Any:
            transaction._state.databases.expected |= databases
            return function(*args[:place], transaction, *args[place:], **kwargs)

        vars(work)["__wrapped__"] = function
        return work

    def wraps[F: Callable[..., Any]](self, wrapper: F) -> F:
        """Gives `wrapper` the name and the other parameters of the function. Web frameworks read them."""
        functools.update_wrapper(wrapper, self._function)
        parameters = list(self._signature.parameters.values()) if self._signature else []
        if self._signature and len(parameters) > self._place:
            if parameters[self._place].kind != inspect.Parameter.VAR_POSITIONAL:
                del parameters[self._place]
            vars(wrapper)["__signature__"] = self._signature.replace(parameters=parameters)
        return wrapper


def signature(function: Callable[..., Any]) -> inspect.Signature | None:
    # Annotations that are text could not be resolved from the wrapper's module. Others may name what is undefined.
    choices: list[dict[str, Any]] = [{"eval_str": True}, {"annotation_format": Format.FORWARDREF}]
    for options in choices:
        with suppress(Exception):
            return inspect.signature(function, **options)
    return None
