"""The outbox of a Django project. With this app in INSTALLED_APPS, `migrate` creates its table."""

from typing import Any

from django.db import DEFAULT_DB_ALIAS, connections

from ... import outbox

__all__ = ["Outbox"]


class Outbox(outbox.Outbox):
    """The outbox in the database `using`. Each call uses the connection of its thread, so threads can share one."""

    def __init__(self, using: str | None = None) -> None:
        self._alias = using or DEFAULT_DB_ALIAS

    @property
    def _connection(self) -> Any:
        return connections[self._alias]
