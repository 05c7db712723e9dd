"""Django looks for a backend's class in this module."""

from django.db.backends.mysql import base

from ...mixin import BackendMixin


class DatabaseWrapper(BackendMixin, base.DatabaseWrapper):  # type: ignore[misc]
    pass
