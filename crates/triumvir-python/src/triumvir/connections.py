"""Sends requests to replicas, and keeps the connections."""

from __future__ import annotations

import os
import select
from contextlib import suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection

from .credentials import Credentials
from .exchange import Answer, NoAnswer, Request

# How long a replica may take to accept a connection, and to answer: it gives up after 10 seconds itself.
CONNECT_TIMEOUT = 3.0
ANSWER_TIMEOUT = 15.0


class Connections:
    """Connections that several threads may use."""

    def __init__(self, credentials: Credentials) -> None:
        self._credentials = credentials
        self._process = os.getpid()
        self._idle: dict[str, list[HTTPConnection]] = {}

    def send(self, request: Request) -> Answer:
        """Sends a request. Raises `NoAnswer` if the answer does not arrive."""
        connection = self._take(request.replica)
        try:
            connection = connection or self._open(request.replica)
            # Only once: after a failure, the caller must know that the replica may have received the request.
            return self._ask(connection, request)
        except (OSError, HTTPException) as error:
            raise NoAnswer(f"{error!r:.200}", was_sent=connection is not None) from error

    def is_connected(self, replica: str) -> bool:
        if connection := self._take(replica):
            self._idle.setdefault(replica, []).append(connection)
        return connection is not None

    def close(self) -> None:
        for idle in list(self._idle.values()):
            while idle:
                idle.pop().close()

    def _take(self, replica: str) -> HTTPConnection | None:
        """A kept connection that the replica has not closed."""
        if self._process != os.getpid():
            # The connections belong to the process that has forked this one.
            self._idle, self._process = {}, os.getpid()
        idle = self._idle.setdefault(replica, [])
        # Another thread can take the last one at any time.
        with suppress(IndexError):
            while is_closed(connection := idle.pop()):
                connection.close()
            return connection
        return None

    def _open(self, replica: str) -> HTTPConnection:
        tls = self._credentials.context()
        connection = (
            HTTPSConnection(replica, timeout=CONNECT_TIMEOUT, context=tls)
            if tls
            else HTTPConnection(replica, timeout=CONNECT_TIMEOUT)
        )
        connection.connect()
        connection.sock.settimeout(ANSWER_TIMEOUT)
        return connection

    def _ask(self, connection: HTTPConnection, request: Request) -> Answer:
        try:
            connection.request("POST", request.path, request.body, dict(request.headers))
            response = connection.getresponse()
            answer = Answer(response.status, response.read())
        except BaseException:
            connection.close()
            raise
        # After `Connection: close` there is no socket any more.
        if connection.sock:
            self._idle.setdefault(request.replica, []).append(connection)
        return answer


def is_closed(connection: HTTPConnection) -> bool:
    """Between two requests, the end is all that there can be to read."""
    if not hasattr(select, "poll"):
        return bool(select.select([connection.sock], [], [], 0)[0])
    poll = select.poll()
    poll.register(connection.sock, select.POLLIN)
    return bool(poll.poll(0))
