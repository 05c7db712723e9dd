"""Sends requests to replicas, and keeps the connections."""

from __future__ import annotations

import os
import select
import socket
from contextlib import suppress

from .credentials import Credentials
from .exchange import Answer, NoAnswer, Request
from .messages import ANSWER_TIMEOUT, CONNECT_TIMEOUT, LINE_MAX, address, decode, encode
from .steps import run


class Connection:
    def __init__(self, replica: str, credentials: Credentials) -> None:
        tls, (host, port) = credentials.context(), address(replica)
        plain = socket.create_connection((host, port), CONNECT_TIMEOUT)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket = tls.wrap_socket(plain, server_hostname=host) if tls else plain
        self._socket.settimeout(ANSWER_TIMEOUT)
        self._reader = self._socket.makefile("rb")

    def ask(self, request: Request) -> tuple[Answer, bool]:
        self._socket.sendall(encode(request))
        return run(decode(lambda: self._reader.readline(LINE_MAX), self._exactly, self._reader.read))

    def is_closed(self) -> bool:
        """Between two requests, the end is all that there can be to read."""
        if not hasattr(select, "poll"):
            return bool(select.select([self._socket], [], [], 0)[0])
        poll = select.poll()
        poll.register(self._socket, select.POLLIN)
        return bool(poll.poll(0))

    def close(self) -> None:
        self._reader.close()
        self._socket.close()

    def _exactly(self, size: int) -> bytes:
        data = self._reader.read(size)
        if len(data) != size:
            raise ConnectionError("the answer is incomplete")
        return data


class Connections:
    """Connections that several threads may use."""

    def __init__(self, credentials: Credentials) -> None:
        self._credentials = credentials
        self._process = os.getpid()
        self._idle: dict[str, list[Connection]] = {}

    def send(self, request: Request) -> Answer:
        """Sends a request. Raises `NoAnswer` if the answer does not arrive."""
        connection = self._take(request.replica)
        try:
            connection = connection or Connection(request.replica, self._credentials)
            # Only once: after a failure, the caller must know that the replica may have received the request.
            return self._ask(connection, request)
        except (OSError, ValueError) as error:
            raise NoAnswer(f"{error!r:.200}", was_sent=connection is not None) from error

    def is_connected(self, replica: str) -> bool:
        if connection := self._take(replica):
            self._idle.setdefault(replica, []).append(connection)
        return connection is not None

    def close(self) -> None:
        for idle in list(self._idle.values()):
            while idle:
                idle.pop().close()

    def _take(self, replica: str) -> Connection | None:
        """A kept connection that the replica has not closed."""
        if self._process != os.getpid():
            # The connections belong to the process that has forked this one.
            self._idle, self._process = {}, os.getpid()
        idle = self._idle.setdefault(replica, [])
        # Another thread can take the last one at any time.
        with suppress(IndexError):
            while (connection := idle.pop()).is_closed():
                connection.close()
            return connection
        return None

    def _ask(self, connection: Connection, request: Request) -> Answer:
        is_kept = False
        try:
            answer, is_kept = connection.ask(request)
        finally:
            if is_kept:
                self._idle.setdefault(request.replica, []).append(connection)
            else:
                connection.close()
        return answer
