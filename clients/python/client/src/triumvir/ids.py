"""Ids of transactions and names of databases. Both end up in SQL and in URLs."""

from __future__ import annotations

import os
import re
import time
import uuid

from .errors import Malformed

ID = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}")
NAME = re.compile(r"[a-z0-9-]{1,40}")
# For how many seconds a reading of the cluster's clock is used.
CLOCK_AGE_MAX = 60.0


def checked_id(txn: object) -> str:
    """The id in the cluster's spelling."""
    if isinstance(txn, str) and ID.fullmatch(txn):
        return txn
    try:
        text = str(uuid.UUID(str(txn).strip()))
    except ValueError:
        text = ""
    if not ID.fullmatch(text):
        raise Malformed(f"{txn!r:.80} is not the id of a transaction, which is a UUID of version 7")
    return text


def checked_name(participant: object) -> str:
    if not isinstance(participant, str) or not NAME.fullmatch(participant):
        raise Malformed(
            f"{participant!r:.80} is not the name of a database participant, which has 1 to 40 lowercase letters, "
            "digits and hyphens"
        )
    # The value, also of a member of an enumeration.
    return "".join(participant)


def new_id(millis: int) -> str:
    """A UUID of version 7 for this time."""
    head, random = f"{millis:012x}", os.urandom(10).hex()
    variant = "89ab"[int(random[0], 16) % 4]
    return f"{head[:8]}-{head[8:]}-7{random[1:4]}-{variant}{random[4:7]}-{random[7:19]}"


class Clock:
    """The cluster's time, read from an id that it has drawn. The clock of this machine may be wrong."""

    def __init__(self, txn: str) -> None:
        self._millis = int(txn[:8] + txn[9:13], 16)
        self._monotonic, self._wall = time.monotonic(), time.time()

    def draw(self) -> str | None:
        """A new id, or `None` if the reading is too old."""
        elapsed = time.monotonic() - self._monotonic
        # The monotonic clock stands still while the machine is suspended.
        if max(elapsed, time.time() - self._wall) > CLOCK_AGE_MAX:
            return None
        return new_id(self._millis + int(elapsed * 1000))
