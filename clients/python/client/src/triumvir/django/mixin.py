"""What makes a database backend one of ours: a block can override some of its methods, and see its statements."""

import functools
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from contextvars import ContextVar
from types import MappingProxyType, SimpleNamespace
from typing import Any
from weakref import WeakSet

from ..borrowed.subclasses import checking
from . import demoted

inherited: ContextVar[Mapping[str, Callable[..., Any]]] = ContextVar("triumvir_wrappers", default=MappingProxyType({}))
"""By alias, a further wrapper for the statements of all threads that have this context."""


class Extension:
    """What the package keeps with a connection."""

    def __init__(self) -> None:
        self.overrides = SimpleNamespace()
        """The methods that the open block has put in place of Django's."""
        self.wrappers: list[Callable[..., Any]] = []
        """Like those of `execute_wrapper`, which would remove one that a tracer has added meanwhile."""
        self.ended: WeakSet[Any] = WeakSet()
        """The connections to MariaDB whose sessions a PREPARE has ended."""
        self.lifetime = ExitStack()

    def execute(self, execute: Callable[..., Any], *args: Any) -> Any:
        for wrapper in filter(None, (*self.wrappers, inherited.get().get(args[-1]["connection"].alias))):
            execute = functools.partial(wrapper, execute)
        return execute(*args)


def overridable(name: str) -> Callable[..., Any]:
    return lambda self, *args, **kwargs: self._triumvir_method(name)(*args, **kwargs)


class BackendMixin:
    """Makes an engine from any backend for PostgreSQL, MariaDB or MySQL. Outside a block, that behaves as before.

    class DatabaseWrapper(BackendMixin, postgis.base.DatabaseWrapper):
        pass
    """

    def __init__(self: Any, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._triumvir = Extension()
        self._triumvir.lifetime.enter_context(self.execute_wrapper(self._triumvir.execute))

    def get_connection_params(self) -> dict[str, Any]:
        params: dict[str, Any] = super().get_connection_params()  # type: ignore[misc]
        if isinstance(usual := params.get("cursor_factory"), type):
            params["cursor_factory"] = checking(usual)
        return params

    def get_new_connection(self: Any, conn_params: dict[str, Any]) -> Any:
        connection = super().get_new_connection(conn_params)  # type: ignore[misc]
        return Proxy(connection) if self.vendor == "mysql" else connection

    def create_cursor(self: Any, name: str | None = None) -> Any:
        create = functools.partial(super().create_cursor, name)  # type: ignore[misc]
        return Cursor(self, create) if self.vendor == "mysql" else create()

    def set_autocommit(self, autocommit: bool, *args: Any, **kwargs: Any) -> None:
        self._triumvir_method("set_autocommit")(autocommit, *args, **kwargs)
        if autocommit:
            # That is the last act of Django's own outermost block.
            demoted.leave(self)

    def savepoint(self) -> Any:
        return self._triumvir_method("savepoint")()

    savepoint_commit = overridable("savepoint_commit")
    savepoint_rollback = overridable("savepoint_rollback")
    get_rollback = overridable("get_rollback")
    set_rollback = overridable("set_rollback")
    validate_no_broken_transaction = overridable("validate_no_broken_transaction")
    on_commit = overridable("on_commit")
    commit = overridable("commit")
    rollback = overridable("rollback")
    connect = overridable("connect")
    init_connection_state = overridable("init_connection_state")
    is_usable = overridable("is_usable")
    close = overridable("close")

    def _triumvir_method(self: Any, name: str) -> Any:
        return getattr(self._triumvir.overrides, name, None) or getattr(super(), name)


class Cursor:
    """A cursor for MariaDB or MySQL. If a block ends its session, it keeps its rows, and goes on in the next one."""

    def __init__(self, database: Any, create: Callable[[], Any]) -> None:
        self._database, self._create = database, create
        self._session, self._cursor = database.connection, create()

    def __getattr__(self, name: str) -> Any:
        if name in ("execute", "executemany", "callproc") and self._session in self._database._triumvir.ended:
            self._database.ensure_connection()
            self._session, self._cursor = self._database.connection, self._create()
        return getattr(object.__getattribute__(self, "_cursor"), name)

    def __iter__(self) -> Any:
        return iter(self._cursor)

    def close(self) -> None:
        if self._session not in self._database._triumvir.ended:
            self._cursor.close()


class Proxy:
    """Stands for a connection to MariaDB or MySQL. A branch overrides its methods, and leaves the driver's alone."""

    def __init__(self, connection: Any) -> None:
        vars(self)["__wrapped__"] = connection

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "__wrapped__"), name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self.__wrapped__, name, value)
