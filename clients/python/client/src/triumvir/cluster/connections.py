"""Sends requests to replicas with `http.client`, and keeps the connections.

The caller itself sends a request on a kept connection, and waits a moment for the answer. Anything slower runs in
another thread, so that the caller can ask a second replica meanwhile. That also serves asyncio, for which the standard
library has no HTTP client.
"""

import json
import os
import select
from collections.abc import Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPSConnection

from .. import background
from .credentials import Access, Credentials

# How long a replica may take to accept a connection, and to answer: it gives up after 10 seconds itself.
CONNECT_TIMEOUT = 3.0
ANSWER_TIMEOUT = 15.0
# A body of this size fits into the socket's buffer, also if the replica is silent.
SMALL_BODY = 8192
FAILURES = (OSError, ValueError, HTTPException)
# With these statuses, a server refuses the caller.
DENIALS = (401, 403)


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


@dataclass(frozen=True, repr=False)
class Kept:
    """An idle connection, and the access of its last request."""

    connection: HTTPConnection
    access: Access


class Connections:
    """Connections that all threads, tasks and forked processes may use."""

    def __init__(self, credentials: Credentials) -> None:
        self.credentials = credentials
        self._process = os.getpid()
        self._idle: dict[str, list[Kept]] = {}

    def start(self, request: Request, wait: float = 0.0) -> Future[Answer]:
        """The caller may be blocked for `wait` seconds. That spares the hand-over to another thread."""
        if not wait or len(request.body) > SMALL_BODY:
            return background.submit(lambda: self.send(request))
        access = self.credentials.current()
        if not (connection := self._reuse(request.replica, access)):
            return background.submit(lambda: self.send(request))
        future: Future[Answer] = Future()
        wait = min(wait, request.timeout / 2)
        try:
            with closed_on_error(connection):
                write(connection, request, access)
                if not is_readable(connection, wait):
                    connection.sock.settimeout(request.timeout - wait)
                    return background.submit(
                        lambda: self._finish(self._read(connection, request, access), request, access)
                    )
            answer = self._read(connection, request, access)
            if answer.status in DENIALS:
                return background.submit(lambda: self._finish(answer, request, access))
            future.set_result(answer)
        except NoAnswer as error:
            future.set_exception(error)
        return future

    def send(self, request: Request) -> Answer:
        """Raises `NoAnswer` if the answer does not arrive."""
        access = self.credentials.current()
        return self._finish(self._send_once(request, access), request, access)

    def _finish(self, answer: Answer, request: Request, used: Access) -> Answer:
        """After a refusal of the caller, it sends the request once more if the files have changed."""
        if answer.status not in DENIALS:
            return answer
        access = self.credentials.current(at_once=True)
        return self._send_once(request, access) if access != used and is_not_applied(answer) else answer

    def _send_once(self, request: Request, access: Access) -> Answer:
        try:
            connection = self._reuse(request.replica, access) or connect(request.replica, access)
        except FAILURES as error:
            raise NoAnswer(f"{error!r:.200}", was_sent=False) from error
        with closed_on_error(connection):
            write(connection, request, access)
        return self._read(connection, request, access)

    def _read(self, connection: HTTPConnection, request: Request, access: Access) -> Answer:
        with closed_on_error(connection), connection.getresponse() as response:
            answer = Answer(response.status, response.read())
        if answer.status in DENIALS:
            # The replica may close it, because it has not read the body. That would put the next request in doubt.
            connection.close()
        elif connection.sock:
            self._kept(request.replica).append(Kept(connection, access))
        return answer

    def is_connected(self, replica: str) -> bool:
        if kept := self._take(replica):
            self._kept(replica).append(kept)
        return kept is not None

    def close(self) -> None:
        for idle in list(self._idle.values()):
            with suppress(IndexError):
                while True:
                    idle.pop().connection.close()

    def _reuse(self, replica: str, access: Access) -> HTTPConnection | None:
        """Closes those that were made with other certificates, or without any."""
        while (kept := self._take(replica)) and kept.access.files != access.files:
            kept.connection.close()
        return kept.connection if kept else None

    def _kept(self, replica: str) -> list[Kept]:
        if self._process != os.getpid():
            # The connections belong to the process that has forked this one.
            self._idle, self._process = {}, os.getpid()
        if replica not in self._idle:
            # Each test may have a server of its own. This closes the connections to those that have ended.
            for other in [*self._idle]:
                self.is_connected(other)
        return self._idle.setdefault(replica, [])

    def _take(self, replica: str) -> Kept | None:
        """A kept connection that the replica has not closed."""
        idle = self._kept(replica)
        # Another thread can take the last one at any time.
        with suppress(IndexError):
            # Between two requests, the end is all that there can be to read.
            while is_readable((kept := idle.pop()).connection, 0):
                kept.connection.close()
            return kept
        return None


def connect(replica: str, access: Access) -> HTTPConnection:
    if access.tls:
        connection: HTTPConnection = HTTPSConnection(replica, timeout=CONNECT_TIMEOUT, context=access.tls)
    else:
        connection = HTTPConnection(replica, timeout=CONNECT_TIMEOUT)
    connection.connect()
    return connection


def is_not_applied(answer: Answer) -> bool:
    """Only a replica says so. A gateway may have forwarded the request that it refuses."""
    try:
        return bool(json.loads(answer.body)["applied"] == "not-applied")
    except ValueError, LookupError, TypeError:
        return False


def write(connection: HTTPConnection, request: Request, access: Access) -> None:
    """Only once: after a failure, the caller must know that the replica may have received the request."""
    connection.sock.settimeout(request.timeout)
    headers = {**request.headers, "Authorization": f"Bearer {access.token}"} if access.token else request.headers
    connection.request(request.method, request.path, request.body, headers)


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
