"""Kept connections, with a server that closes them."""

import asyncio
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from triumvir.connections import Connections
from triumvir.credentials import Credentials
from triumvir.exchange import NoAnswer, Request
from triumvir.streams import Streams


class Handler(BaseHTTPRequestHandler):
    """Does what the path says."""

    protocol_version = "HTTP/1.1"

    def do_POST(self):
        self.server.paths.append(self.path)
        if self.path != "/lose":
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()
        self.close_connection = self.path != "/keep"


class Server(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.paths, self.closed = [], threading.Event()

    def shutdown_request(self, request):
        super().shutdown_request(request)
        self.closed.set()

    def request(self, path):
        return Request(f"127.0.0.1:{self.server_port}", path, b"", {})


@pytest.fixture
def server():
    with Server() as server:
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


@pytest.fixture(params=["threads", "asyncio"])
def send(request, monkeypatch):
    monkeypatch.delenv("CREDENTIALS", raising=False)
    if request.param == "threads":
        connections = Connections(Credentials(None))
        yield connections.send
        connections.close()
        return
    streams, loop = Streams(Credentials(None)), asyncio.new_event_loop()

    def send(request):
        # The loop of an application runs all the time, and so sees the end of a connection.
        loop.run_until_complete(asyncio.sleep(0))
        return loop.run_until_complete(streams.send(request))

    yield send
    streams.close()
    loop.run_until_complete(asyncio.sleep(0))
    loop.close()


def test_a_lost_answer_is_reported(server, send):
    send(server.request("/keep"))
    with pytest.raises(NoAnswer):
        send(server.request("/lose"))
    assert server.paths == ["/keep", "/lose"]


def test_a_connection_that_was_closed_meanwhile_is_replaced(server, send):
    send(server.request("/close"))
    server.closed.wait()
    assert send(server.request("/keep")).status == 200
