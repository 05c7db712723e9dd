"""What earlier releases had in place of the middleware."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

from asgiref.sync import iscoroutinefunction
from django.apps import AppConfig
from django.core.exceptions import ImproperlyConfigured
from django.core.handlers.base import BaseHandler
from django.db import transaction

from .atomic import atomic
from .middleware import answered, atomic_aliases
from .settings import participants


class AtomicRequests(AppConfig):  # type: ignore[misc]
    """Add `"triumvir.django.AtomicRequests"` to INSTALLED_APPS. A view is never called twice."""

    name = "triumvir.django"
    label = "triumvir"

    def ready(self) -> None:
        if not hasattr(BaseHandler, "make_view_atomic"):
            raise ImproperlyConfigured('this version of Django needs "triumvir.django.AtomicRequestsMiddleware"')
        BaseHandler.make_view_atomic = make_view_atomic


def answering(view: Callable[..., Any]) -> Callable[..., Any]:
    return functools.wraps(view)(lambda *args, **kwargs: answered(view(*args, **kwargs)))


def make_view_atomic(self: object, view: Callable[..., Any]) -> Callable[..., Any]:
    aliases = atomic_aliases(view)
    if aliases and iscoroutinefunction(view):
        raise RuntimeError("You cannot use ATOMIC_REQUESTS with async views.")
    if shared := [alias for alias in aliases if alias in participants()]:
        view = atomic(*shared, retry=False)(answering(view))
    for alias in aliases:
        if alias not in shared:
            view = transaction.atomic(using=alias)(view)
    return view
