"""Prints what programs may use of the package, in the format of tests/released/interfaces.txt."""

import importlib
import inspect
import re
from annotationlib import Format, get_annotations
from collections.abc import Iterator

MODULES = ["triumvir", "triumvir.django", "triumvir.flask", "triumvir.testing", "triumvir.testing.fixtures"]
PROTOCOLS = ["__init__", "__call__", "__enter__", "__exit__", "__aenter__", "__aexit__"]
# Without an underscore, but only for the package itself.
INTERNAL = re.compile(
    r"(Transaction|Saga\w*|Step|Call|Block)\.__init__|django\.(R|Database|run)$|Fake\.(end|hold|outcome|reach|release)$"
)


def is_ours(thing) -> bool:
    return getattr(thing, "__module__", "").startswith("triumvir")


def call(function) -> Iterator[str]:
    """The ways to call it. A further parameter without a default changes the part `needs`."""
    yield "async" if inspect.iscoroutinefunction(function) else "def"
    needed, positional = [], []
    for place, parameter in enumerate(inspect.signature(function, annotation_format=Format.STRING).parameters.values()):
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            yield "*" if parameter.kind == parameter.VAR_POSITIONAL else "**"
            continue
        if parameter.kind != parameter.KEYWORD_ONLY:
            positional.append(parameter.name)
            yield f"{place}:{parameter.name}"
        if parameter.kind != parameter.POSITIONAL_ONLY:
            yield f"{parameter.name}="
        if parameter.default is parameter.empty:
            needed.append(parameter.name)
    # A call that gives further positional arguments works, too.
    for count in range(len(positional) + 1):
        if count == 0 or positional[count - 1] not in needed:
            yield f"needs({','.join(dict.fromkeys([*positional[:count], *needed]))})"


def describe_class(name: str, kind: type) -> Iterator[tuple[str, list[str]]]:
    bases = kind.__mro__ if issubclass(kind, Exception) else []
    ours = [base for base in kind.__mro__ if is_ours(base)]
    members = {member for base in ours for member in vars(base) if member in PROTOCOLS or member[0] != "_"}
    members = {member for member in members if not INTERNAL.search(f"{name}.{member}")}
    assigned = set(re.findall(r"self\.([a-z]\w*)(?=[^\n(]* = )", "".join(map(inspect.getsource, ours))))
    assigned |= {field for base in ours for field in get_annotations(base, format=Format.STRING) if field[0] != "_"}
    yield name, [f"is({base.__name__})" for base in bases] + sorted(members | assigned)
    for member in sorted(members):
        if inspect.isroutine(getattr(kind, member)):
            yield f"{name}.{member}", list(call(getattr(kind, member)))


def describe(name: str) -> Iterator[tuple[str, list[str]]]:
    module = importlib.import_module(name)
    own = [member for member, thing in vars(module).items() if getattr(thing, "__module__", "") == name]
    members = getattr(module, "__all__", [member for member in own if member[0] != "_"])
    members = [member for member in members if not INTERNAL.search(f"{name}.{member}")]
    yield name, members
    for member in members:
        thing = getattr(module, member)
        if inspect.isclass(thing):
            yield from describe_class(f"{name}.{member}", thing)
        elif inspect.isfunction(thing):
            yield f"{name}.{member}", list(call(thing))


if __name__ == "__main__":
    for module in MODULES:
        for thing, parts in describe(module):
            print(f"python {thing}: {' '.join(parts)}")
