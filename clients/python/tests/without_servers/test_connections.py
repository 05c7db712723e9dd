"""Kept connections, with a server that closes them."""

import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from triumvir import background
from triumvir.cluster.connections import Connections, NoAnswer, Request
from triumvir.cluster.credentials import Credentials


class Handler(BaseHTTPRequestHandler):
    """Does what the path says."""

    protocol_version = "HTTP/1.1"

    def do_POST(self):
        self.server.paths.append(self.path)
        if self.path == "/slow":
            self.server.may_answer.wait()
        if self.path != "/lose":
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()
        self.close_connection = self.path not in ("/keep", "/slow")


class Server(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.paths, self.closed, self.may_answer = [], threading.Event(), threading.Event()

    def shutdown_request(self, request):
        super().shutdown_request(request)
        self.closed.set()

    def request(self, path):
        return Request(f"127.0.0.1:{self.server_port}", path, b"", {}, timeout=600)


@pytest.fixture
def server():
    with Server() as server:
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


@pytest.fixture
def connections():
    with closing(Connections(Credentials(None))) as connections:
        yield connections


@pytest.fixture
def send(connections):
    return connections.send


def test_the_caller_sends_on_a_kept_connection_without_a_thread(server, connections, monkeypatch):
    connections.send(server.request("/keep"))
    monkeypatch.setattr(background, "submit", None)
    assert connections.start(server.request("/keep"), 600).result().status == 200
    assert connections.start(server.request("/lose"), 600).exception().was_sent


def test_a_slow_answer_is_left_to_a_thread(server, connections):
    connections.send(server.request("/keep"))
    answer = connections.start(server.request("/slow"), 0.001)
    assert not answer.done()
    server.may_answer.set()
    assert answer.result().status == 200
    assert server.paths == ["/keep", "/slow"]


def test_a_lost_answer_is_reported(server, send):
    send(server.request("/keep"))
    with pytest.raises(NoAnswer):
        send(server.request("/lose"))
    assert server.paths == ["/keep", "/lose"]


def test_a_connection_that_was_closed_meanwhile_is_replaced(server, send):
    send(server.request("/close"))
    server.closed.wait()
    assert send(server.request("/keep")).status == 200
