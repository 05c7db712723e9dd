"""Sends requests to replicas with `http.client`, and keeps the connections.

The caller itself sends a request on a kept connection, and waits a moment for the answer. Anything slower runs in
another thread, so that the caller can ask a second replica meanwhile. That also serves asyncio, for which the standard
library has no HTTP client.
"""

from __future__ import annotations

import os
import select
from collections.abc import Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPSConnection

from . import background
from .credentials import Credentials

# How long a replica may take to accept a connection, and to answer: it gives up after 10 seconds itself.
CONNECT_TIMEOUT = 3.0
ANSWER_TIMEOUT = 15.0
# A body of this size fits into the socket's buffer, also if the replica is silent.
SMALL_BODY = 8192
FAILURES = (OSError, ValueError, HTTPException)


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

    def start(self, request: Request, wait: float = 0.0) -> Future[Answer]:
        """The caller may be blocked for `wait` seconds. That spares the hand-over to another thread."""
        connection = self._take(request.replica) if wait and len(request.body) <= SMALL_BODY else None
        if not connection:
            return background.submit(lambda: self.send(request))
        future: Future[Answer] = Future()
        wait = min(wait, request.timeout / 2)
        try:
            with closed_on_error(connection):
                write(connection, request)
                if not is_readable(connection, wait):
                    connection.sock.settimeout(request.timeout - wait)
                    return background.submit(lambda: self._read(connection, request))
            future.set_result(self._read(connection, request))
        except NoAnswer as error:
            future.set_exception(error)
        return future

    def send(self, request: Request) -> Answer:
        """Raises `NoAnswer` if the answer does not arrive."""
        try:
            connection = self._take(request.replica) or self._open(request.replica)
        except FAILURES as error:
            raise NoAnswer(f"{error!r:.200}", was_sent=False) from error
        with closed_on_error(connection):
            write(connection, request)
        return self._read(connection, request)

    def _read(self, connection: HTTPConnection, request: Request) -> Answer:
        with closed_on_error(connection), connection.getresponse() as response:
            answer = Answer(response.status, response.read())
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
            # Between two requests, the end is all that there can be to read.
            while is_readable(connection := idle.pop(), 0):
                connection.close()
            return connection
        return None


def write(connection: HTTPConnection, request: Request) -> None:
    """Only once: after a failure, the caller must know that the replica may have received the request."""
    connection.sock.settimeout(request.timeout)
    connection.request(request.method, request.path, request.body, request.headers)


@contextmanager
def closed_on_error(connection: HTTPConnection) -> Iterator[None]:
    try:
        yield
    except BaseException as error:
        connection.close()
        if isinstance(error, FAILURES):
            raise NoAnswer(f"{error!r:.200}") from error
        raise


def is_readable(connection: HTTPConnection, seconds: float) -> bool:
    if not hasattr(select, "poll"):
        return bool(select.select([connection.sock], [], [], seconds)[0])
    poll = select.poll()
    poll.register(connection.sock, select.POLLIN)
    return bool(poll.poll(seconds * 1000))
