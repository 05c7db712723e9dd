"""Sends requests to replicas with asyncio, and keeps the connections."""

from __future__ import annotations

import asyncio
import io
import os
import re
from asyncio import AbstractEventLoop, StreamReader, StreamWriter
from contextlib import suppress
from http.client import HTTPException, HTTPMessage, parse_headers

from .connections import ANSWER_TIMEOUT, CONNECT_TIMEOUT
from .credentials import Credentials
from .exchange import Answer, NoAnswer, Request

Stream = tuple[StreamReader, StreamWriter]
# What a broken connection raises.
FAILURES = (OSError, EOFError, asyncio.TimeoutError, asyncio.LimitOverrunError, ValueError, HTTPException)


class Streams:
    """Connections that all tasks may use, in any thread, event loop and process."""

    def __init__(self, credentials: Credentials) -> None:
        self._credentials = credentials
        self._idle: dict[tuple[int, AbstractEventLoop, str], list[Stream]] = {}

    async def send(self, request: Request) -> Answer:
        """Sends a request. Raises `NoAnswer` if the answer does not arrive."""
        stream = self._take(request.replica)
        try:
            stream = stream or await self._open(request.replica)
            # Only once: after a failure, the caller must know that the replica may have received the request.
            return await self._ask(stream, request)
        except FAILURES as error:
            raise NoAnswer(f"{error!r:.200}", was_sent=stream is not None) from error

    def is_connected(self, replica: str) -> bool:
        if stream := self._take(replica):
            self._kept(replica).append(stream)
        return stream is not None

    def close(self) -> None:
        for (process, loop, _), idle in self._idle.copy().items():
            while idle and process == os.getpid():
                # The loop may be closed.
                with suppress(RuntimeError, IndexError):
                    loop.call_soon_threadsafe(idle.pop()[1].close)

    def _kept(self, replica: str) -> list[Stream]:
        """A connection belongs to the loop and the process that have opened it."""
        key = (os.getpid(), asyncio.get_running_loop(), replica)
        if key not in self._idle:
            for other in self._idle.copy():
                if other[1].is_closed():
                    self._idle.pop(other, None)
        return self._idle.setdefault(key, [])

    def _take(self, replica: str) -> Stream | None:
        """A kept connection that the replica has not closed."""
        idle = self._kept(replica)
        while idle:
            reader, writer = idle.pop()
            if not reader.at_eof() and not writer.is_closing():
                return reader, writer
            writer.close()
        return None

    async def _open(self, replica: str) -> Stream:
        host, _, port = replica.rpartition(":")
        opening = asyncio.open_connection(host.strip("[]"), int(port), ssl=self._credentials.context())
        return await asyncio.wait_for(opening, CONNECT_TIMEOUT)

    async def _ask(self, stream: Stream, request: Request) -> Answer:
        reader, writer = stream
        fields = {"Host": request.replica, "Content-Length": len(request.body), **request.headers}
        head = [f"POST {request.path} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items())]
        try:
            writer.write("\r\n".join([*head, "\r\n"]).encode() + request.body)
            answer, is_kept = await asyncio.wait_for(read(reader), ANSWER_TIMEOUT)
        except BaseException:
            writer.close()
            raise
        if is_kept:
            self._kept(request.replica).append(stream)
        else:
            writer.close()
        return answer


async def read(reader: StreamReader) -> tuple[Answer, bool]:
    """Reads an answer. Also returns whether the connection can be used again."""
    line, _, fields = (await reader.readuntil(b"\r\n\r\n")).partition(b"\r\n")
    status = re.match(rb"HTTP/1\.\d (\d+)", line)
    if not status:
        raise ConnectionError("the answer is not HTTP")
    headers = parse_headers(io.BytesIO(fields))
    body = await read_body(reader, headers)
    is_kept = headers.get("connection", "").lower() != "close"
    return Answer(int(status[1]), body), is_kept


async def read_body(reader: StreamReader, headers: HTTPMessage) -> bytes:
    if headers.get("transfer-encoding", "").lower() != "chunked":
        length = headers.get("content-length")
        return await (reader.readexactly(int(length)) if length else reader.read())
    # A proxy may send an answer in chunks.
    body = b""
    while True:
        size = int((await reader.readuntil(b"\r\n")).split(b";")[0], 16)
        body += (await reader.readexactly(size + 2))[:-2]
        if size == 0:
            return body
