"""What the cluster offers for carrying the votes of each database."""

import math
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any

# After so many seconds, an offer is asked for again. That also reads the cluster's clock, before a transaction has to.
OFFER_SECONDS = 30.0
# For so many seconds, the reason why there is no offer is used. The time doubles with each refusal.
REFUSAL_SECONDS = 1.0


@dataclass(frozen=True)
class Offer:
    """The cluster's statements with which the vote of a database is carried."""

    voter: str
    lock: str
    """The number of the lock that `vote` looks for."""
    vote: Sequence[str]
    unproved: str
    """The number of the error after which the work is prepared, but the vote is not proved."""
    commit: Sequence[str]


class Standing:
    """What is known about the votes of one database. A race between threads costs at most a request."""

    def __init__(self) -> None:
        self.offer: Offer | str = ""
        """The statements, or why there are none. It is empty until the cluster has answered."""
        self._due = -math.inf
        self._refused = 0.0

    def hear(self, said: Mapping[str, Any]) -> None:
        carried, why = said.get("carried"), said.get("not_carried") or ""
        self.offer = Offer(*(carried[field.name] for field in fields(Offer))) if carried else why
        self._refused = min(2 * self._refused or REFUSAL_SECONDS, OFFER_SECONDS) if why else 0.0
        self._due = time.monotonic() + (self._refused or OFFER_SECONDS)

    def begin_asking(self) -> bool:
        """Returns whether it is time to ask the cluster. If so, the caller must do that."""
        if is_due := time.monotonic() >= self._due:
            self._due = time.monotonic() + REFUSAL_SECONDS
        return is_due

    def spoil(self, offer: Offer, why: str) -> None:
        """Drops an offer that has not held, unless a later one has replaced it."""
        if self.offer is offer:
            self.offer, self._due = why, time.monotonic() + REFUSAL_SECONDS


class Offers:
    def __init__(self) -> None:
        self._standings: dict[str, Standing] = {}

    def of(self, participant: str) -> Standing:
        return self._standings.get(participant) or self._standings.setdefault(participant, Standing())

    def hear(self, participants: Sequence[Mapping[str, Any]]) -> None:
        """Takes the participants in an answer to `Begin`."""
        for said in participants:
            if said["kind"] in ("postgres", "mariadb"):
                self.of(said["name"]).hear(said)
