"""Kept connections, with a server that closes them."""

import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from triumvir.connections import Connections, NoAnswer, Request
from triumvir.credentials import Credentials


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


@pytest.fixture
def send():
    with closing(Connections(Credentials(None))) as connections:
        yield connections.send


def test_a_lost_answer_is_reported(server, send):
    send(server.request("/keep"))
    with pytest.raises(NoAnswer):
        send(server.request("/lose"))
    assert server.paths == ["/keep", "/lose"]


def test_a_connection_that_was_closed_meanwhile_is_replaced(server, send):
    send(server.request("/close"))
    server.closed.wait()
    assert send(server.request("/keep")).status == 200
