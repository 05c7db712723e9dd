"""How the fake refuses a request about a saga."""

from __future__ import annotations

from typing import NoReturn

from ...cluster.data import DATA_MAX
from ...errors import Refused

TOO_LARGE, MALFORMED, UNKNOWN, CONFLICT, NOT_NOW = "TV0011", "TV0012", "TV0063", "TV0064", "TV0065"
NO_ROOM = f"input, results and signals have {DATA_MAX} bytes together at most"


def refuse_feature(what: str) -> NoReturn:
    raise NotImplementedError(
        f"the fake does not know {what}, and gets no new features: use `triumvir.testing.TestServer`, or the fixture "
        "triumvir_server"
    )


def refuse(name: str, why: str, code: str = CONFLICT) -> NoReturn:
    raise Refused(f"{name}: {why} ({code})", {"code": code, "detail": why, "retry": "no"})
