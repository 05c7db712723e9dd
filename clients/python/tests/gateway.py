"""A gateway in front of a cluster, which a test can make fail."""

import json
import threading
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def post(replica, path, body, method="POST"):
    with closing(HTTPConnection(replica)) as connection:
        connection.request(
            method, path, json.dumps(body) if method in ("POST", "PUT") else None, {"Content-Type": "application/json"}
        )
        answer = connection.getresponse()
        return answer.status, json.load(answer)


@contextmanager
def gateway(replica, change=lambda path, answer: answer, instead=lambda path, asked: None):
    """Yields its address, and the paths that it has seen. `change` gets each status and document, and returns both.

    `instead` gets each request, which it may change, and can answer it in place of the replica.
    """
    paths = []

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def do_POST(self):
            paths.append(self.path)
            asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])) or "{}")
            status, document = instead(self.path, asked) or change(
                self.path, post(replica, self.path, asked, self.command)
            )
            body = json.dumps(document).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_PUT = do_DELETE = do_POST

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"127.0.0.1:{server.server_port}", paths
        finally:
            server.shutdown()
