"""Ids of transactions and names of databases. Both end up in SQL and in URLs."""

import os
import re
import time
import uuid

from .errors import Malformed

ID = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}")
NAME = re.compile(r"[a-z0-9-]{1,40}")
# The id of a one-phase commit: its database and its key.
ONE_PHASE_ID = re.compile(rf"({NAME.pattern})/({ID.pattern.replace('-7', '-8')})")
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


def one_phase_id(txn: object) -> tuple[str, str] | None:
    """The database and the key, if the id has that form."""
    found = ONE_PHASE_ID.fullmatch(txn.strip()) if isinstance(txn, str) else None
    return (found[1], found[2]) if found else None


def now_millis() -> int:
    return int(time.time() * 1000)


def millis_of(txn: str) -> int:
    return int(txn[:8] + txn[9:13], 16)


def new_key() -> str:
    """That of a one-phase commit. The cluster refuses its version, so it can never call such a commit aborted."""
    return new_id(now_millis(), version=8)


def new_id(millis: int, version: int = 7) -> str:
    """A UUID for this time."""
    head, random = f"{millis:012x}", os.urandom(10).hex()
    variant = "89ab"[int(random[0], 16) % 4]
    return f"{head[:8]}-{head[8:]}-{version}{random[1:4]}-{variant}{random[4:7]}-{random[7:19]}"


class Clock:
    """The cluster's time, read from an id that it has drawn. The clock of this machine may be wrong."""

    def __init__(self, txn: str) -> None:
        self._millis = millis_of(txn)
        self._monotonic, self._wall = time.monotonic(), time.time()

    def now(self) -> int:
        """In milliseconds, however old the reading is."""
        return self._millis + int((time.monotonic() - self._monotonic) * 1000)

    def draw(self) -> str | None:
        """A new id, or `None` if the reading is too old."""
        elapsed = time.monotonic() - self._monotonic
        # The monotonic clock stands still while the machine is suspended.
        if max(elapsed, time.time() - self._wall) > CLOCK_AGE_MAX:
            return None
        return new_id(self.now())
