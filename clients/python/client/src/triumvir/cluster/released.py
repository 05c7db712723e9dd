"""Translates between today's fields and the sentences of released replicas. No other module reads those sentences."""

from __future__ import annotations

import json
import pkgutil
import re
from typing import Any

from .data import FIELDS_LEVEL, LEASE_LEVEL, SAGA_LEVEL, VISIT_LEVEL, Document

# What the `detail` of a problem says in place of each reason.
REASONS = {
    "bad-result": r"^`result`",
    "queue-full": r": its queue is full: it holds 256 signals with 64 KiB at most$",
    "saga-ending": r": it is about to end, and the signal can only then start a new one$",
    "feature-level": r": all replicas must be upgraded, and answer once$|`otherwise` needs `within`",
    "unknown-field": r"unknown field `(?P<field>[^`]*)`",
    "unknown-variant": r"unknown variant `(?P<field>[^`]*)`",
    "unknown-path": r"/v1/\S+ does not exist",
}
# A released replica recognizes these words at the end of a reason.
TOOK_EFFECT = ". The step itself has taken effect"


def problem(answer: Document) -> Document:
    """Adds `reason` and `field`. A problem with a `cause` has the words of a participant, which say nothing here."""
    for reason, pattern in () if "reason" in answer or answer.get("cause") else REASONS.items():
        if found := re.search(pattern, str(answer.get("detail"))):
            return {**answer, "reason": reason, **found.groupdict()}
    return answer


def feature_level(attempt: Document) -> int:
    derived = VISIT_LEVEL if attempt.get("visit") else LEASE_LEVEL if attempt.get("lease_millis") else SAGA_LEVEL
    return attempt.get("feature_level") or derived


def took_effect(level: int, why: str) -> Document:
    """Returns the field `step` of the abort request."""
    return {"took_effect": why} if level >= FIELDS_LEVEL else {"fatal": why + TOOK_EFFECT}


def description(saga: Document) -> Document:
    return {"took_effect": (saga.get("stuck") or "").endswith(TOOK_EFFECT), **saga}


def markers() -> Any:
    """Returns a copy of today's answer to `GET /v1/markers`."""
    return json.loads(pkgutil.get_data(__name__, "markers.json") or b"")
