"""Plays a replica whose answers leave the outcome open, and checks what a program reports: unknown.py PROGRAM…"""

import json
import os
import re
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import psycopg

EXPIRED = {"status": 410, "retry": "no", "applied": "unknown"}
TIMEOUT = {"status": 504, "retry": "same-request", "applied": "unknown"}
FORBIDDEN = {"status": 403, "retry": "no", "applied": "not-applied"}
# The database keeps nothing of the work. others.py insists on the command tag of PREPARE TRANSACTION.
PREPARE = "prepare transaction 'unknown'" if sys.argv[-1].endswith(".py") else "rollback"
BEGUN = {"status": 200, "id": "1", "participants": [{"name": "orders", "prepare": PREPARE}]}
answers = []


class Replica(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        answer = answers.pop(0) if self.path.endswith("/commit") else BEGUN
        self.send_response(answer["status"])
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(json.dumps({"detail": "a test", **answer}).encode())


server = HTTPServer(("127.0.0.1", 0), Replica)
threading.Thread(target=server.serve_forever, daemon=True).start()
os.environ["REPLICAS"] = f"127.0.0.1:{server.server_port}"
for case in [EXPIRED], [TIMEOUT, FORBIDDEN]:
    answers.extend(case)
    # Each program has its own row, so none waits for another.
    ran = subprocess.run([*sys.argv[1:], str(-os.getpid()), "stock"], capture_output=True, text=True, check=False)
    assert not answers and re.search("Unknown|the outcome is unknown", ran.stderr), (case, ran)
    if PREPARE != "rollback":
        with psycopg.connect(dbname="orders", autocommit=True) as orders:
            orders.execute("rollback prepared 'unknown'")
