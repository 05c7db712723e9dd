"""The fake's relay of outboxes. The rows are in the application's table, so a rollback takes them back."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any
from unittest.mock import NonCallableMock

from ...cluster.data import ENCODER, Signal, signal_id
from ...outbox import BaseOutbox, execute
from ...steps import Steps
from .sagas import Sagas

Row = tuple[str, dict[str, Any]]
Insert = Callable[[BaseOutbox, str, str], Steps[None]]


class Relay:
    def __init__(self, sagas: Sagas) -> None:
        self._sagas = sagas
        self._mocked: dict[NonCallableMock, list[tuple[str, str]]] = {}

    def beside(self, usual: Insert) -> Insert:
        """A mock has no table, so its rows are kept here."""

        def insert(outbox: BaseOutbox, at: str, part: str) -> Steps[None]:
            if isinstance(outbox._connection, NonCallableMock):
                self._mocked.setdefault(outbox._connection, []).append((at, part))
            else:
                yield from usual(outbox, at, part)

        return insert

    def deliver(self, connection: Any) -> Steps[list[Row]]:
        delivered = []
        if isinstance(connection, NonCallableMock):
            for at, part in self._mocked.pop(connection, []):
                delivered.append((yield from self._deliver(at, part)))
            return delivered
        for row in (yield from execute(connection, "SELECT id, at, part FROM triumvir_outbox ORDER BY id")):
            number, at, part = row.values() if isinstance(row, Mapping) else row
            delivered.append((yield from self._deliver(at, part)))
            yield from execute(connection, "DELETE FROM triumvir_outbox WHERE id = {}", number)
        return delivered

    def _deliver(self, at: str, text: str) -> Steps[Row]:
        part, kind = json.loads(text), at.removeprefix("saga.")
        if start := part.get("start"):
            yield from self._sagas.start(f"{kind}/{start['key']}", ENCODER.encode(start.get("input")), None)
        elif signal := part.get("signal"):
            value, id = ENCODER.encode(signal.get("value")), signal_id(signal.get("id"))
            input = None if signal.get("start") is None else ENCODER.encode(signal["start"].get("input"))
            yield from self._sagas.signal(Signal(f"{kind}/{signal['key']}", signal["name"], value, id, input), None)
        return at, part
