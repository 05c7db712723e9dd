"""Sends requests to replicas with `http.client`, and keeps the connections.

Each request runs in a thread of its own, so that the caller can ask a second replica meanwhile. That also serves
asyncio, for which the standard library has no HTTP client.
"""

from __future__ import annotations

import os
import select
from collections.abc import Mapping
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPSConnection

from . import background
from .credentials import Credentials

# How long a replica may take to accept a connection, and to answer: it gives up after 10 seconds itself.
CONNECT_TIMEOUT = 3.0
ANSWER_TIMEOUT = 15.0


class NoAnswer(Exception):
    """A replica has sent no answer. It may have received the request, if that `was_sent`."""

    def __init__(self, reason: str, *, was_sent: bool = True) -> None:
        super().__init__(reason)
        self.was_sent = was_sent


@dataclass(frozen=True)
class Request:
    """A request to one replica."""

    replica: str
    path: str
    body: bytes
    headers: Mapping[str, str]
    method: str = "POST"
    timeout: float = ANSWER_TIMEOUT


@dataclass(frozen=True)
class Answer:
    status: int
    body: bytes


class Connections:
    """Connections that all threads, tasks and forked processes may use."""

    def __init__(self, credentials: Credentials) -> None:
        self._credentials = credentials
        self._process = os.getpid()
        self._idle: dict[str, list[HTTPConnection]] = {}

    def start(self, request: Request) -> Future[Answer]:
        return background.submit(lambda: self.send(request))

    def send(self, request: Request) -> Answer:
        """Raises `NoAnswer` if the answer does not arrive."""
        connection = self._take(request.replica)
        try:
            connection = connection or self._open(request.replica)
            connection.sock.settimeout(request.timeout)
            # Only once: after a failure, the caller must know that the replica may have received the request.
            connection.request(request.method, request.path, request.body, request.headers)
            response = connection.getresponse()
            answer = Answer(response.status, response.read())
        except (OSError, ValueError, HTTPException) as error:
            if connection:
                connection.close()
            raise NoAnswer(f"{error!r:.200}", was_sent=connection is not None) from error
        if connection.sock:
            self._kept(request.replica).append(connection)
        return answer

    def is_connected(self, replica: str) -> bool:
        if connection := self._take(replica):
            self._kept(replica).append(connection)
        return connection is not None

    def close(self) -> None:
        for idle in list(self._idle.values()):
            with suppress(IndexError):
                while True:
                    idle.pop().close()

    def _open(self, replica: str) -> HTTPConnection:
        if tls := self._credentials.context():
            connection: HTTPConnection = HTTPSConnection(replica, timeout=CONNECT_TIMEOUT, context=tls)
        else:
            connection = HTTPConnection(replica, timeout=CONNECT_TIMEOUT)
        connection.connect()
        return connection

    def _kept(self, replica: str) -> list[HTTPConnection]:
        if self._process != os.getpid():
            # The connections belong to the process that has forked this one.
            self._idle, self._process = {}, os.getpid()
        return self._idle.setdefault(replica, [])

    def _take(self, replica: str) -> HTTPConnection | None:
        """A kept connection that the replica has not closed."""
        idle = self._kept(replica)
        # Another thread can take the last one at any time.
        with suppress(IndexError):
            while is_closed(connection := idle.pop()):
                connection.close()
            return connection
        return None


def is_closed(connection: HTTPConnection) -> bool:
    """Between two requests, the end is all that there can be to read."""
    if not hasattr(select, "poll"):
        return bool(select.select([connection.sock], [], [], 0)[0])
    poll = select.poll()
    poll.register(connection.sock, select.POLLIN)
    return bool(poll.poll(0))
