"""The little of HTTP/1.1 that the clients need. `http.client` is slower, and has no asyncio."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from .exchange import Answer, Request
from .steps import Steps

# How long a replica may take to accept a connection, and to answer: it gives up after 10 seconds itself.
CONNECT_TIMEOUT = 3.0
ANSWER_TIMEOUT = 15.0
LINE_MAX = 65536
HEADERS_MAX = 100


def address(replica: str) -> tuple[str, int]:
    host, _, port = replica.rpartition(":")
    return host.strip("[]"), int(port)


def encode(request: Request) -> bytes:
    fields = {"Host": request.replica, "Content-Length": len(request.body), **request.headers}
    # A trace context comes from outside.
    lines = (f"{name}: {value}" for name, value in fields.items())
    head = "\r\n".join([f"{request.method} {request.path} HTTP/1.1", *filter(str.isprintable, lines), "\r\n"])
    return head.encode() + request.body


def decode(
    line: Callable[[], Any], exactly: Callable[[int], Any], rest: Callable[[], Any]
) -> Steps[tuple[Answer, bool]]:
    """Reads an answer with these functions. Also returns whether the connection can be used again."""
    status = re.match(rb"HTTP/1\.(\d) (\d+)", (yield line()))
    if not status:
        raise ConnectionError("the connection has ended, or the answer is not HTTP")
    headers = yield from read_headers(line)
    is_kept = status[1] != b"0" and headers.get(b"connection") != b"close"
    if headers.get(b"transfer-encoding") == b"chunked":
        # A proxy may send an answer in chunks.
        body = b""
        while size := int((yield line()).split(b";")[0], 16):
            body += (yield exactly(size + 2))[:-2]
        yield from read_headers(line)
    elif b"content-length" in headers:
        body = yield exactly(int(headers[b"content-length"]))
    else:
        body, is_kept = (yield rest()), False
    return Answer(int(status[2]), body), is_kept


def read_headers(line: Callable[[], Any]) -> Steps[dict[bytes, bytes]]:
    headers: dict[bytes, bytes] = {}
    for _ in range(HEADERS_MAX):
        text = yield line()
        if text in (b"\r\n", b"\n"):
            return headers
        name, colon, value = text.lower().partition(b":")
        if not colon:
            break
        headers[name] = value.strip()
    raise ConnectionError("the headers of the answer do not end")
