"""ATOMIC_REQUESTS as one transaction over all databases that have this setting."""

from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

from asgiref.sync import iscoroutinefunction
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import connections, transaction
from django.utils.module_loading import import_string

from .atomic import atomic, scope_to_join
from .engines import present, redirect
from .settings import participants


class AtomicRequestsMiddleware:
    """Add `"triumvir.django.AtomicRequestsMiddleware"` to the end of MIDDLEWARE. A view is never called twice.

    Its block is around those that Django opens for the view. As the last middleware, it is the first to see how the
    view has ended: with an exception, with a template that is still to be rendered, or with another response.
    """

    def __init__(self, get_response: Callable[[Any], Any]) -> None:
        if [import_string(path) for path in settings.MIDDLEWARE[-1:]] != [type(self)]:
            raise ImproperlyConfigured("AtomicRequestsMiddleware must be the last entry of MIDDLEWARE")
        self._get_response = get_response
        self._blocks: dict[object, ExitStack] = {}

    def __call__(self, request: Any) -> Any:
        try:
            with self._blocks.setdefault(request, ExitStack()):
                return answered(self._get_response(request))
        finally:
            del self._blocks[request]

    def process_view(self, request: Any, view: Callable[..., Any], *_: object) -> None:
        # Django refuses an async view that needs a block.
        if iscoroutinefunction(view):
            return
        aliases = atomic_aliases(view)
        if not (shared := [alias for alias in aliases if alias in participants()]):
            return
        with ExitStack() as blocks:
            for alias in aliases:
                if alias not in shared:
                    # It commits only after the others have.
                    blocks.enter_context(transaction.atomic(using=alias))
            blocks.enter_context(atomic(*shared))
            for alias in shared:
                skip_savepoint(blocks, connections[alias])
            self._blocks[request].push(blocks.pop_all())

    def process_exception(self, request: Any, error: Exception) -> None:
        self._blocks[request].__exit__(type(error), error, error.__traceback__)

    def process_template_response(self, request: Any, response: Any) -> Any:
        answered(response)
        self._blocks[request].close()
        return response


def answered(response: Any) -> Any:
    """A view that answers with an error does not claim that its work is committed."""
    if (scope := scope_to_join()) and getattr(response, "status_code", 0) >= 400:
        scope.accept_failure()
    return response


def non_atomic_requests[View: Callable[..., Any]](view: View) -> View:
    """Exempts a view from ATOMIC_REQUESTS in all databases. Django's decorator does that for one."""
    for alias in connections:
        view = transaction.non_atomic_requests(alias)(view)
    return view


def skip_savepoint(changes: ExitStack, connection: Any) -> None:
    """The next block is Django's own for the view. Without a savepoint, it has the same fate as ours."""
    savepoint, skipped = present(connection, "savepoint"), [None]
    redirect(changes, connection, savepoint=lambda: skipped.pop() if skipped else savepoint())


def atomic_aliases(view: Callable[..., Any]) -> list[str]:
    return [alias for alias in connections if connections.settings[alias]["ATOMIC_REQUESTS"] and not skips(view, alias)]


def skips(view: Callable[..., Any], alias: str) -> bool:
    """Whether the view has all that `non_atomic_requests` would give it."""
    marks = vars(transaction.non_atomic_requests(alias)(lambda: None))
    return all(mark.issubset(getattr(view, name, ())) for name, mark in marks.items())
