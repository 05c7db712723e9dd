"""The setting `TRIUMVIR`."""

from __future__ import annotations

import functools

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import connections

from ..client import Triumvir
from ..ids import NAME


@functools.cache
def client() -> Triumvir:
    """The client of this project."""
    options = getattr(settings, "TRIUMVIR", {})
    made = Triumvir(**{key: value for key, value in options.items() if key not in ("databases", "prompt")})
    made._cluster.known.update(options["databases"].values() if options.get("databases") else settings.DATABASES)
    return made


def is_always_prompt() -> bool:
    """Whether also a block that is not retried lets the cluster abort it two seconds after its PREPARE."""
    return bool(getattr(settings, "TRIUMVIR", {}).get("prompt"))


def participants() -> dict[str, str]:
    """The databases that take part, by alias."""
    mapped = getattr(settings, "TRIUMVIR", {}).get("databases")
    if mapped is not None:
        return dict(mapped)
    real = (alias for alias, database in connections.settings.items() if not database["ENGINE"].endswith(".dummy"))
    return {alias: alias for alias in real}


def participant(alias: str) -> str:
    name = participants().get(alias, alias)
    if not NAME.fullmatch(name):
        raise ImproperlyConfigured(
            f"{name!r} cannot be the name of a participant: map the alias to one, as in "
            f'TRIUMVIR = {{"databases": {{"{alias}": "orders"}}}}'
        )
    return name
