"""A TCP proxy in front of the database server, which a test can make fail at a one-phase commit."""

import re
import socket
import struct
import threading
from contextlib import suppress

from servers import IS_MYSQL

# The ends of the statements that insert them.
MARKER, TOMBSTONE = (re.compile(rb"END, '%d'(?: = '1')?\)" % value) for value in (0, 1))
COMMIT = re.compile(rb"(?:XA )?COMMIT")


class Proxy:
    """`fault` applies to the next marker. Except with `silence`, the client then loses its connection.

    - `answer`: the server commits
    - `request`: the server never gets the COMMIT
    - `late`: the marker, and all that is sent with it, is held back until `deliver`
    - `waiting`: the server gets the marker, and the COMMIT only after a tombstone
    - `silence`: the server commits, and the client keeps waiting
    """

    def __init__(self, host, port):
        self.fault = None
        self.stays_away = self.is_away = False
        """Whether the fault begins an outage, and whether that lasts."""
        self.has_struck = threading.Event()
        self.before_marker = self.before_tombstone = lambda: None
        self.sent = []
        self._server, self._sockets, self._held = (host, port), [], None
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        start(self._accept)

    def close(self):
        for one in self._listener, *self._sockets:
            cut(one)
            one.close()

    def deliver(self):
        """Sends what was held back. Returns when the server has ended that session."""
        (server, data, reader), self._held = self._held, None
        server.sendall(data)
        server.shutdown(socket.SHUT_WR)
        reader.join()

    def cut_silent(self):
        cut(self._held[0])

    def _accept(self):
        with suppress(OSError):
            while True:
                client = self._listener.accept()[0]
                if self.is_away:
                    client.close()
                    continue
                server = socket.create_connection(self._server)
                for one in client, server:
                    one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    self._sockets.append(one)
                start(self._relay, client, server)

    def _relay(self, client, server):
        is_muted, has_answered = threading.Event(), threading.Event()

        def answer():
            with suppress(OSError):
                while data := server.recv(1 << 16):
                    has_answered.set() if is_muted.is_set() else client.sendall(data)
            cut(client)

        reader, fault, is_parsed = start(answer), None, False
        with suppress(OSError):
            while data := client.recv(1 << 16):
                self.sent.append(data)
                if TOMBSTONE.search(data):
                    self.before_tombstone()
                if marker := MARKER.search(data):
                    self.before_marker()
                    fault, self.fault = self.fault, None
                commit = fault and COMMIT.search(data, marker.end() if marker else 0)
                # asyncpg sends a statement, and runs it with its next message.
                is_due, is_parsed = is_parsed or (commit and data[:1] != b"P"), commit and data[:1] == b"P"
                if not (is_due or fault == "late" or (commit and IS_MYSQL)):
                    server.sendall(data)
                    continue
                is_muted.set()
                if fault == "waiting" and marker:
                    first, data = split(data, commit.start())
                    server.sendall(first)
                    has_answered.wait()
                if fault in ("answer", "silence"):
                    server.sendall(data)
                    has_answered.wait()
                if fault == "waiting":
                    self.before_tombstone = self._deliver_soon
                self._held, self.is_away = (server, data, reader), self.stays_away
                self.has_struck.set()
                if fault == "silence":
                    continue
                for one in self._sockets if self.is_away else [client]:
                    cut(one)
                if fault in ("late", "waiting"):
                    return
        cut(server)

    def _deliver_soon(self):
        self.before_tombstone = lambda: None
        threading.Timer(0.1, self.deliver).start()


def split(data, place):
    """Makes two queries from one that has the marker and the COMMIT. Both protocols have a header of five bytes."""
    first, second = data[5:place], data[place:]
    if IS_MYSQL:
        texts = first + b"END", second.removesuffix(b"; END")
        return [struct.pack("<I", len(text) + 1) + b"\3" + text for text in texts]
    return [b"Q" + struct.pack(">I", len(text) + 4) + text for text in (first + b"\0", second)]


def start(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


def cut(one):
    with suppress(OSError):
        one.shutdown(socket.SHUT_RDWR)
