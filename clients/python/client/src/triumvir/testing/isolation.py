"""A savepoint cannot have its own isolation level. So under a test's transaction, the choice of one has no effect."""

from collections.abc import Callable
from typing import Any

from ..registered.handles import Connection
from ..registered.watch import Watch
from ..sql.scanner import classify
from ..steps import Steps, result_of


def without_level(text: str, is_mysql: bool) -> str:
    if not classify(text, is_mysql).isolates:
        return text
    rest = (part for part in text.split(";") if not classify(part, is_mysql).isolates)
    return ";".join(rest).strip() or "SELECT 1"


def skipping_level(execute: Callable[..., Any], sql: object, *more: Any) -> Any:
    """Wraps the statements of Django."""
    return execute(without_level(sql, more[-1]["connection"].vendor == "mysql") if isinstance(sql, str) else sql, *more)


class SkippingWatch(Watch):
    def follow(self, text: str, block: object, values: Any) -> Steps[str]:
        """A choice that comes too late fails, as in production."""
        return super().follow(
            without_level(text, self.held.kind == "mariadb") if self.is_unused else text, block, values
        )

    def check_isolation(self, level: str | None) -> Steps[None]:
        return super().check_isolation(None if str(level).upper() == self.held.terms.isolation else level)


class SkippingHandle(Connection):
    """psycopg would refuse these members, and psycopg2 would roll back the test's transaction."""

    __slots__ = ()

    def __setattr__(self, name: str, value: object) -> None:
        if name != "isolation_level":
            super().__setattr__(name, value)

    def _method(self, name: str, method: Callable[..., Any]) -> Callable[..., Any]:
        if name in ("set_isolation_level", "set_session"):
            return lambda *_, **__: self._block._run(result_of(None))
        return super()._method(name, method)
