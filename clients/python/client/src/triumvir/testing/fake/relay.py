"""The fake's relay of outboxes. The rows are in the application's table, so a rollback takes them back."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Any
from unittest.mock import NonCallableMock

from ...cluster.data import ENCODER, Signal, signal_id
from ...outbox import BaseOutbox, execute, time_in_sql, vendor_of
from ...steps import Steps
from .sagas import Sagas

Row = tuple[str, dict[str, Any]]
Insert = Callable[[BaseOutbox, str, str, datetime | None], Steps[None]]

# If the table has no column `not_before`, the inner query finds that of `absent`. An error would end the transaction.
DUE = """SELECT id, at, part FROM triumvir_outbox one, (SELECT %s AS not_before) absent
WHERE NOT EXISTS (SELECT 1 FROM triumvir_outbox same WHERE same.id = one.id AND %s) ORDER BY id"""


class Relay:
    def __init__(self, sagas: Sagas) -> None:
        self._sagas = sagas
        self._mocked: dict[NonCallableMock, list[tuple[str, str, datetime | None]]] = {}

    def beside(self, usual: Insert) -> Insert:
        """A mock has no table, so its rows are kept here."""

        def insert(outbox: BaseOutbox, at: str, part: str, not_before: datetime | None) -> Steps[None]:
            if isinstance(outbox._connection, NonCallableMock):
                self._mocked.setdefault(outbox._connection, []).append((at, part, not_before))
            else:
                yield from usual(outbox, at, part, not_before)

        return insert

    def deliver(self, connection: Any) -> Steps[list[Row]]:
        delivered, now = [], datetime.fromtimestamp(self._sagas.present() / 1000, UTC)
        if isinstance(connection, NonCallableMock):
            for at, part, not_before in self._mocked.pop(connection, []):
                if not_before and not_before > now:
                    self._mocked.setdefault(connection, []).append((at, part, not_before))
                else:
                    delivered.append((yield from self._deliver(at, part)))
            return delivered
        vendor = vendor_of(connection)
        expression, value = time_in_sql(vendor, now)
        # In MariaDB and MySQL, that expression can be late, and the present must be exact.
        is_later = "UNIX_TIMESTAMP(not_before) > {}" if vendor == "mysql" else f"not_before > {expression}"
        null = "CAST(NULL AS timestamptz)" if vendor == "postgresql" else "NULL"
        for row in (yield from execute(connection, DUE % (null, is_later), value)):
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
