"""Prints what griffe finds broken between two versions of the package: breaks.py EARLIER_SOURCE SOURCE"""

import sys

import griffe
from interface import INTERNAL, MODULES


def hide_internal(module: griffe.Module) -> None:
    """griffe takes every module without an underscore as public."""
    for inner in module.members.values():
        if isinstance(inner, griffe.Module):
            inner.public = inner.path in MODULES
            hide_internal(inner)


def load(source: str) -> griffe.Module:
    package = griffe.load("triumvir", search_paths=[source], allow_inspection=False, resolve_aliases=True)
    assert isinstance(package, griffe.Module)
    hide_internal(package)
    return package


def is_moved_base(change: griffe.Breakage) -> bool:
    """Whether a base class is only in another module now. griffe also compares the inherited members."""
    if change.kind != griffe.BreakageKind.CLASS_REMOVED_BASE or not isinstance(change.obj, griffe.Class):
        return False
    return set(map(str, change.old_value)) <= set(map(str, change.obj.bases))


def is_break(change: griffe.Breakage) -> bool:
    if is_moved_base(change):
        return False
    # The value of an attribute is the expression that computes it.
    return change.kind != griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE and not INTERNAL.search(change.obj.path)


if __name__ == "__main__":
    earlier, today = map(load, sys.argv[1:])
    breaks = [change for change in griffe.find_breaking_changes(earlier, today) if is_break(change)]
    for change in breaks:
        print(change.explain())
    sys.exit(bool(breaks))
