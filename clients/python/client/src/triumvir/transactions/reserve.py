"""The connections that an attempt takes in advance, after a pool has run dry.

Transactions that enter databases in opposite orders wait for each other's connections. Those that take them in the
order of their names cannot.
"""

import threading
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from ..steps import Steps, result_of

if TYPE_CHECKING:
    from ..registered.driver import Driver


class Reserve:
    def __init__(self) -> None:
        self.wanted: dict[str, Any] = {}
        """The sources that this attempt and the earlier ones have asked, by participant."""
        self.has_run_dry = False
        self.missing: dict[str, Any] = {}
        """Those whose connections are still to be taken in advance."""
        self.spare: dict[str, Driver] = {}
        self.mutex = threading.Lock()

    def follow(self, earlier: Reserve) -> None:
        self.wanted, self.has_run_dry = {**earlier.wanted}, earlier.has_run_dry
        self.missing = {**self.wanted} if self.has_run_dry else {}

    def give_back(self) -> Steps[None]:
        while self.spare:
            with suppress(Exception):
                yield from result_of(self.spare.popitem()[1].release(False))
