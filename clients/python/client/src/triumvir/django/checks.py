"""Checks of the settings. Importing this module registers the system checks."""

from contextlib import suppress
from typing import Any

from django.apps import AppConfig, apps
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS, connections
from django.utils.module_loading import import_string

from .engines import ENGINES, NEEDS_ENGINE, is_ours
from .middleware import AtomicRequestsMiddleware
from .settings import participants


class AtomicRequests(AppConfig):  # type: ignore[misc]
    """Refuses this entry of INSTALLED_APPS. For a missing class, Django would not name the remedy."""

    name = "triumvir.django"

    def ready(self) -> None:
        raise ImproperlyConfigured(
            'remove "triumvir.django.AtomicRequests" from INSTALLED_APPS, and add '
            '"triumvir.django.AtomicRequestsMiddleware" to the end of MIDDLEWARE'
        )


def check_engines(**_: object) -> list[Any]:
    """Finds the databases that a block could not cover."""
    if apps.is_installed("triumvir.django.outbox") and not hasattr(settings, "TRIUMVIR"):
        # The project may use nothing but the outbox, which works with any engine.
        return []
    aliases = [alias for alias in connections if alias == DEFAULT_DB_ALIAS or alias in participants()]
    lacking = [alias for alias in aliases if not is_ours(connections[alias])]
    return [checks.Error(NEEDS_ENGINE.format(alias), ENGINES, id="triumvir.E001") for alias in lacking]


def check_middleware(**_: object) -> list[Any]:
    """Finds a project whose requests Django would commit one database at a time."""
    aliases = [alias for alias in participants() if connections.settings.get(alias, {}).get("ATOMIC_REQUESTS")]
    if len(aliases) < 2:
        return []
    with suppress(IndexError, ImportError, TypeError):
        if issubclass(import_string(settings.MIDDLEWARE[-1]), AtomicRequestsMiddleware):
            return []
    why = f"ATOMIC_REQUESTS commits {' and '.join(aliases)} one after the other, so a request can commit in only one."
    hint = 'Add "triumvir.django.AtomicRequestsMiddleware" to the end of MIDDLEWARE.'
    return [checks.Warning(why, hint, id="triumvir.W001")]


checks.register(check_engines)
checks.register(check_middleware)
