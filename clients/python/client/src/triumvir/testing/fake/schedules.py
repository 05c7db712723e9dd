"""The fake's schedules. It reads no cron expression, so only a test starts their sagas."""

from __future__ import annotations

import json
from datetime import UTC, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from ...cluster.data import ENCODER, EPOCH, MILLISECOND, Document
from .refusals import MALFORMED, refuse


class Schedules:
    def __init__(self) -> None:
        self._all: dict[str, Document] = {}

    def put(self, name: str, cron: str, zone: str, input: str) -> None:
        try:
            zone_of(zone)
        except ZoneInfoNotFoundError, ValueError, OSError:
            refuse(name, f"the zone {zone!r:.80} is not in this machine's IANA database", MALFORMED)
        self._all[name] = {"name": name, "cron": cron, "zone": zone, "input": json.loads(input)}

    def remove(self, name: str) -> None:
        self._all.pop(name, None)

    def of(self, kind: str) -> Document:
        return {"schedules": [one for name, one in sorted(self._all.items()) if name.startswith(f"{kind}/")]}

    def saga_at(self, name: str, now: float) -> tuple[str, str]:
        """The name and the input of its saga for this time."""
        if not (schedule := self._all.get(name)):
            raise LookupError(f"there is no schedule {name}, only {sorted(self._all)}")
        time = (EPOCH + now * MILLISECOND).astimezone(zone_of(schedule["zone"]))
        return f"{name}@{time.isoformat(timespec='seconds')}", ENCODER.encode(schedule["input"])


def zone_of(name: str) -> tzinfo:
    """Not every machine has the database of zones."""
    return UTC if name == "UTC" else ZoneInfo(name)
