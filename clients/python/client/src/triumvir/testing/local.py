"""A test's database of local steps. It keeps the markers in memory, so any database will do."""

from collections.abc import Callable
from typing import Any

from ..errors import Conflict
from ..registered import sources
from ..registered.held import Held
from ..sagas.attempt import Attempt
from ..sagas.markers import TAKEN, Database, Marker
from ..steps import Steps
from ..transactions.terms import Terms
from .held import KeptHeld


class KeptDatabase(Database):
    writes_markers = False

    def __init__(self, markers: dict[str, Marker], *fields: Any) -> None:
        super().__init__(*fields)
        self._markers = markers
        self.branch: Callable[..., KeptHeld] = KeptHeld

    def hold(self, terms: Terms) -> Held:
        held = self.branch(terms, self.source, lambda _: None, lambda _: None)
        if self.connect is not sources.connect:
            held.connect = self.connect
        return held

    def set_up(self, attempt: Attempt) -> Steps[str]:
        yield from ()
        return ""

    def commit(self, held: Held, attempt: Attempt, marker: Marker) -> Steps[None]:
        assert isinstance(held, KeptHeld)
        self._insert(attempt, marker)
        try:
            yield from held.prepare()
            yield from held.end(None)
        except BaseException:
            del self._markers[attempt.claim["key"]]
            raise
        held.state.phase = "committed"

    def refuse(self, attempt: Attempt, reason: str) -> Steps[None]:
        yield from ()
        self._insert(attempt, Marker(True, reason))

    def read(self, attempt: Attempt) -> Steps[Marker | None]:
        yield from ()
        return self._markers.get(attempt.claim["key"])

    def delete_expired(self, attempt: Attempt) -> Steps[bool]:
        yield from ()
        return False

    def _insert(self, attempt: Attempt, marker: Marker) -> None:
        if self._markers.setdefault(attempt.claim["key"], marker) is not marker:
            raise Conflict(f"{self.name}: {TAKEN}")
