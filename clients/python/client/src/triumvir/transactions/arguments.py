"""Gives a retry its arguments as the first attempt has found them, or says why that is impossible.

It knows the classes of frameworks by their names, so it imports none, and evaluates no lazy object.
"""

import functools
import inspect
import itertools
import operator
import os
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any

type Restore = Callable[[], bool]
"""Returns whether its object can be used again."""

DEPTH = 5
# Of a longer collection, the first item decides whether the others are looked at.
SHORT = 16
COLLECTIONS = (list, tuple, dict, set, deque)
ENDLESS = (itertools.count, itertools.cycle, itertools.repeat)
# By the package and the name of a class or of one of its bases.
KINDS = {
    "builtins.function": "function",
    "builtins.method": "function",
    "functools.partial": "function",
    "django.File": "upload",
    "starlette.UploadFile": "upload",
    "werkzeug.FileStorage": "upload",
    "tempfile._TemporaryFileWrapper": "upload",
    "tempfile.SpooledTemporaryFile": "upload",
    "_io._IOBase": "file",
    "django.MultiValueDict": "form",
    "starlette.FormData": "form",
    "werkzeug.MultiDict": "form",
    "django.HttpRequest": "request",
    "django.View": "request",
    "rest_framework.Request": "request",
    "starlette.Request": "request",
    "werkzeug.Request": "request",
    "starlette.BackgroundTasks": "tasks",
    "pydantic.BaseModel": "record",
    "unittest.NonCallableMock": "",
}


class Arguments:
    """Only the arguments themselves, the items of their collections, and an ORM's objects can forbid a retry.

    What a closure or a record holds may be shared with other work, such as a source of numbers.
    """

    def __init__(self, work: object, given: Iterable[object]) -> None:
        self._roots = [*((one, True) for one in given), (work, False)]
        self._found = {id(one): (one, is_own, NOTES[kind](one)) for one, kind, is_own in self._walk() if kind in NOTES}

    def restore(self) -> str | None:
        """Returns why the work must not be retried."""
        later = [(one, kind) for one, kind, _ in self._walk() if id(one) not in self._found]
        for one, is_own, restore in self._found.values():
            if not restore() and (is_own or kind_of(one) == "mapped"):
                return f"it may have consumed its argument of the type {type(one).__name__}"
        # A request parses its form, and an ORM loads a related object, at their first use.
        for one, kind in later:
            if kind == "upload":
                for file in filter(lambda file: not file.closed, inside(one, kind)):
                    file.seek(0)
            elif kind == "mapped" and not note_mapped(one, is_late=True)():
                return f"it has changed an object of the type {type(one).__name__} that outlives it"
        return None

    def _walk(self) -> Iterator[tuple[Any, str, bool]]:
        level, seen = self._roots, set()
        for _ in range(DEPTH):
            below: list[tuple[Any, bool]] = []
            for one, is_own in level:
                if (kind := kind_of(one)) and id(one) not in seen:
                    seen.add(id(one))
                    yield one, kind, is_own
                    below += [(item, is_own and kind in ("collection", "upload")) for item in inside(one, kind)]
            level = below


def kind_of(one: object) -> str:
    cls: Any = type(one)
    return classify(cls)


@functools.lru_cache(maxsize=1024)
def classify(cls: type) -> str:
    names = [f"{str(base.__module__).partition('.')[0]}.{base.__name__}" for base in cls.__mro__]
    if any(type(member).__name__ == "InstrumentedAttribute" for member in [*vars(cls).values()]):
        return "mapped"
    for name in names:
        if name in KINDS:
            return KINDS[name]
    if issubclass(cls, COLLECTIONS):
        return "collection"
    if hasattr(cls, "__next__") or hasattr(cls, "__anext__"):
        return "" if cls in ENDLESS else "iterator"
    return "record" if hasattr(cls, "__dataclass_fields__") else ""


def inside(one: Any, kind: str) -> list[Any]:
    if kind == "collection":
        items = dict.values(one) if isinstance(one, dict) else one
        # Another thread may change it.
        with suppress(RuntimeError):
            if len(items) <= SHORT or kind_of(next(iter(items), None)) in ("upload", "file", "mapped"):
                return [*items]
    elif kind == "form":
        return [item for key in one for item in one.getlist(key)]
    elif kind == "function":
        return captured(one)
    elif kind in ("record", "mapped", "upload", "request"):
        wanted = {"upload": ("upload", "file"), "request": ("request", "form")}.get(kind)
        return [item for item in [*getattr(one, "__dict__", {}).values()] if not wanted or kind_of(item) in wanted]
    return []


def captured(function: Any) -> list[object]:
    if isinstance(function, functools.partial):
        return [function.func, *function.args, *function.keywords.values()]
    found = [getattr(function, "__self__", None)]
    for cell in getattr(function, "__closure__", None) or ():
        # The variable may have no value yet.
        with suppress(ValueError):
            found.append(cell.cell_contents)
    return found


def note_file(file: Any) -> Restore:
    """Rewinds what was read. What the work has written is a side effect, and stays."""

    def measure() -> int | None:
        if not file.writable():
            return None
        file.flush()
        return len(file.getvalue()) if hasattr(file, "getvalue") else os.fstat(file.fileno()).st_size

    def restore() -> bool:
        with suppress(OSError, ValueError):
            if file.tell() != position and measure() == size:
                file.seek(position)
            return True
        return False

    try:
        if file.closed or not file.readable():
            return lambda: True
        position, size = file.tell(), measure()
    except OSError, ValueError:
        return lambda: False
    return restore


def note_iterator(iterator: Any) -> Restore:
    if inspect.isgenerator(iterator):
        return lambda: inspect.getgeneratorstate(iterator) == inspect.GEN_CREATED
    left = operator.length_hint(iterator, -1) if type(iterator).__module__ == "builtins" else -1
    return lambda: left >= 0 and operator.length_hint(iterator) == left


def note_tasks(background: Any) -> Restore:
    length = len(background.tasks)

    def restore() -> bool:
        del background.tasks[length:]
        return True

    return restore


def note_mapped(instance: Any, *, is_late: bool = False) -> Restore:
    from . import objects

    return functools.partial(objects.restore, instance, {} if is_late else objects.values_of(instance))


NOTES: dict[str, Callable[[Any], Restore]] = {
    "file": note_file,
    # Its file has the position.
    "upload": lambda _: lambda: True,
    "iterator": note_iterator,
    "tasks": note_tasks,
    "mapped": note_mapped,
}
