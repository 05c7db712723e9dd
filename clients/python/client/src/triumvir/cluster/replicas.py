"""The addresses of the replicas, and which one to ask next."""

import functools
import os
import re
import socket
import time
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import suppress
from typing import Any

# The HTTP addresses of `triumvir dev`.
DEFAULT = "127.0.0.1:7501,127.0.0.1:7502,127.0.0.1:7503"
# By default, the HTTP port of a replica is this far above its gRPC port.
HTTP_ABOVE = 100
# For how many seconds the search for the leader avoids a replica that has not answered.
AVOIDED = 30.0
ADDRESS = re.compile(r"([\w.-]+|\[[\da-fA-F:.]+\]):\d+")
PROXIES = ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY")


class Replicas:
    def __init__(self, given: Sequence[str] | None) -> None:
        self._given = None if given is None else addresses(given if isinstance(given, str) else ",".join(given))
        self._number = 0
        self._silent: dict[str, float] = {}
        self._has_answered = False
        self._above = 0

    def all(self) -> tuple[str, ...]:
        return self._given or addresses(configured(), self._above if self._above and is_shared() else 0)

    def current(self) -> str:
        replicas = self.all()
        return replicas[self._number % len(replicas)]

    def overlap(self, other: Replicas) -> bool:
        """Whether both belong to one cluster."""
        return self is other or not (self._given or other._given) or not set(self.all()).isdisjoint(other.all())

    def resolved(self) -> set[object]:
        """The IP addresses and ports. It can block."""
        found: set[object] = set()
        for host, _, port in (replica.rpartition(":") for replica in self.all()):
            with suppress(OSError, UnicodeError):
                found.update(one[4][:2] for one in socket.getaddrinfo(host.strip("[]"), int(port)))
        return found

    def answered(self, replica: str, is_leader: bool | None) -> None:
        """After the answer of a follower, the next request tries another replica: the leader need not forward it."""
        self._has_answered = True
        self._silent.pop(replica, None)
        if is_leader is not None:
            self._choose(replica if is_leader else self._next(replica) or replica)

    def overtaken(self, answer: Future[Any], replica: str) -> None:
        """Avoids a replica that is slow or silent, until its answer arrives."""
        self._silent[replica] = time.monotonic()
        if self.current() == replica:
            self._choose(self._next(replica) or replica)
        answer.add_done_callback(lambda _: answer.exception() or self._silent.pop(replica, None))

    def failed(self, replica: str, *, is_silent: bool, was_reached: bool) -> None:
        """The next request goes to the replica after this one. Another thread may have moved on already."""
        self._choose(self._next(replica) or next(iter(self.after(replica)), replica))
        if is_silent:
            self._silent[replica] = time.monotonic()
        if is_silent and was_reached and not (self._has_answered or self._given) and is_shared():
            # It may be a gRPC port.
            self._above = HTTP_ABOVE if replica in addresses(configured()) else 0
        elif self._above and not self._has_answered and replica == self.all()[-1]:
            self._above = 0

    def has_left(self, replica: str) -> bool:
        """Whether it was taken for a gRPC port, so that the requests now go to the ports above."""
        return bool(self._above) and replica not in self.all()

    def advice(self) -> str:
        """What to check if no replica answers."""
        variable = next((name for name in os.environ if name.upper() in PROXIES and os.environ[name]), None)
        proxy = f". {variable} is not used: the replicas must be reachable directly" if variable else ""
        if self._has_answered:
            return proxy
        origin = " in TRIUMVIR_REPLICAS" if not self._given and is_shared() else ""
        ports = f". The addresses{origin} must be the HTTP ports, by default {HTTP_ABOVE} above the gRPC ports"
        return ports + proxy

    def after(self, replica: str) -> tuple[str, ...]:
        replicas = self.all()
        at = replicas.index(replica) if replica in replicas else -1
        return replicas[at + 1 :] + replicas[: max(at, 0)]

    def _next(self, replica: str) -> str | None:
        """The first one after it that is not avoided."""
        now = time.monotonic()
        return next((one for one in self.after(replica) if now - self._silent.get(one, -AVOIDED) >= AVOIDED), None)

    def _choose(self, replica: str) -> None:
        replicas = self.all()
        if replica in replicas:
            self._number = replicas.index(replica)


def is_shared() -> bool:
    """Whether the addresses come from the variable that the command line reads, too."""
    return bool(os.environ.get("TRIUMVIR_REPLICAS"))


def configured() -> str:
    if text := os.environ.get("TRIUMVIR_REPLICAS"):
        return text
    # The application may have its own variable of this name, such as a count.
    if all(map(ADDRESS.fullmatch, split(os.environ.get("REPLICAS", "")))):
        raise ValueError("the variable REPLICAS is not read: rename it to TRIUMVIR_REPLICAS")
    return DEFAULT


def in_clear_text(given: Sequence[str] | None) -> str | None:
    """The first address that has `http://`."""
    text = configured() if given is None else given if isinstance(given, str) else ",".join(given)
    return next((one for one in map(str.strip, text.split(",")) if one.startswith("http://")), None)


def split(text: str) -> list[str]:
    return [replica.strip().removeprefix("http://").rstrip("/") for replica in text.split(",")]


@functools.lru_cache(maxsize=16)
def addresses(text: str, above: int = 0) -> tuple[str, ...]:
    """Checks the addresses in a text with commas. `above` is added to the ports."""
    found = split(text)
    wrong = [replica for replica in found if not ADDRESS.fullmatch(replica)]
    if wrong:
        raise ValueError(f"replicas: {', '.join(wrong) or 'none'}: an address is HOST:PORT, such as 127.0.0.1:7501")
    return tuple(f"{host}:{int(port) + above}" for host, _, port in (replica.rpartition(":") for replica in found))
