"""Sends requests to replicas with asyncio, and keeps the connections."""

from __future__ import annotations

import asyncio
import os
from asyncio import AbstractEventLoop, StreamReader, StreamWriter
from contextlib import suppress

from .credentials import Credentials
from .exchange import Answer, NoAnswer, Request
from .messages import ANSWER_TIMEOUT, CONNECT_TIMEOUT, address, decode, encode
from .steps import run_async

Stream = tuple[StreamReader, StreamWriter]
# What a broken connection raises.
FAILURES = (OSError, EOFError, asyncio.TimeoutError, asyncio.LimitOverrunError, ValueError)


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
        opening = asyncio.open_connection(*address(replica), ssl=self._credentials.context())
        return await asyncio.wait_for(opening, CONNECT_TIMEOUT)

    async def _ask(self, stream: Stream, request: Request) -> Answer:
        reader, writer = stream
        try:
            writer.write(encode(request))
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
    return await run_async(decode(reader.readline, reader.readexactly, reader.read))
