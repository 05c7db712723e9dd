"""A test's branch at a registered database, which is committed directly."""

from collections.abc import Callable
from typing import Any
from unittest.mock import NonCallableMock

from .. import sql
from ..registered import sources
from ..registered.block import Block
from ..registered.driver import Driver
from ..registered.held import Held
from ..steps import Steps, result_of
from ..transactions.terms import Terms


class KeptHeld(Held):
    def __init__(
        self, terms: Terms, source: Any, take_message: Callable[[Terms], None], keep: Callable[[KeptHeld], None]
    ) -> None:
        super().__init__(terms, source, connect)
        terms.is_in_test, terms.is_prompt = True, False
        self._take_message, self._keep, self._is_kept = take_message, keep, False

    def start(self) -> Steps[None]:
        self.driver = yield from self.connect(self)
        self.kind = getattr(self.driver, "kind", None)
        yield from result_of(self.driver.begin())
        self._take_message(self.terms)

    def prepare(self) -> Steps[None]:
        self.watch.check_whole()
        self.has_ended = True
        self.terms.preparing()
        if self.kind == "postgres" and self.watch.is_guarded:
            with self.own_errors(is_ending=True):
                yield from self.ask(f"CLOSE {sql.guard_name(self.terms)}")
        self._keep(self)
        self._is_kept = True

    def abandon(self) -> Steps[None]:
        """Once it is kept, only an abort rolls it back."""
        if not self._is_kept:
            yield from super().abandon()

    def end(self, error: Exception | None) -> Steps[None]:
        assert self.driver
        driver, self.driver = self.driver, None
        try:
            yield from result_of(driver.rollback() if error else driver.commit())
        finally:
            yield from result_of(driver.release(self.watch.has_changed_session))


def connect(held: Held) -> Steps[Driver]:
    if isinstance(held.source, NonCallableMock):
        return Mocked(held.source)
    driver = yield from sources.connect(held)
    return Mocked(driver.connection) if isinstance(driver.connection, NonCallableMock) else driver


class Mocked(Driver):
    """Hands out the mock itself."""

    def __init__(self, mock: Any) -> None:
        self.mock = mock

    def begin(self) -> None:
        pass

    def execute(self, statement: str) -> None:
        pass

    def handle(self, block: Block) -> Any:
        return self.mock

    def rollback(self) -> Any:
        return self.mock.rollback()

    def commit(self) -> Any:
        return self.mock.commit()

    def release(self, close: bool) -> None:
        pass
