"""The setting `TRIUMVIR`."""

import functools
import logging

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import connections

from ..client import Triumvir
from ..ids import NAME
from ..one_phase.table import CommitTable
from .commits import table_of
from .engines import test_blocks

log = logging.getLogger("triumvir")


class Client(Triumvir):
    _has_warned = False
    # An async step or view reaches the ORM only through the thread of `sync_to_async`.
    _may_inherit = True

    def _table(self, name: str) -> CommitTable:
        alias = next((alias for alias, one in participants().items() if one == name), name)
        return table_of(self, name, alias) if alias in connections else super()._table(name)

    def _before_lone_start(self) -> None:
        opened = connections.all(initialized_only=True)
        if not Client._has_warned and any(one.atomic_blocks != test_blocks(one) for one in opened):
            Client._has_warned = True
            log.warning(
                "a saga that is started inside Django's own `atomic` starts at once, and a rollback does not stop it. "
                "Use `triumvir.django.atomic`, start it in `on_commit`, or write the start to the outbox"
            )


@functools.cache
def client() -> Triumvir:
    """The client of this project."""
    options = getattr(settings, "TRIUMVIR", {})
    made = Client(**{key: value for key, value in options.items() if key not in ("databases", "prompt")})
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
