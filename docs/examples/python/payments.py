"""A service that takes part in transactions. It needs only Python.

    export TRIUMVIR_SECRET=whsec_$(head -c 32 /dev/urandom | base64)
    python3 payments.py 8080
"""

import base64
import hmac
import json
import os
import sqlite3
import sys
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

SECRET = base64.b64decode(os.environ["TRIUMVIR_SECRET"].removeprefix("whsec_"))
LIMIT = 100  # What each account may spend.


def prepare(database, txn, request):
    """Reserves the money. Whatever can fail must fail here."""
    account, amount = request.get("account"), request.get("amount")
    if not account or not isinstance(amount, int):
        return 409, {"word": "malformed", "text": "account and amount are needed", "retryable": False}
    known = database.execute("select state from payments where txn = ?", [txn]).fetchone()
    if known == ("released",):
        return 409, {"word": "late", "text": "the payment was refused or released", "retryable": False}
    if known:
        return 200, {}  # The call was repeated.
    spent = "select coalesce(sum(amount), 0) from payments where account = ? and state != 'released'"
    left = LIMIT - database.execute(spent, [account]).fetchone()[0]
    if amount > left:
        abort(database, txn, None)  # Stores the refusal, so that a delayed copy of this request is refused, too.
        return 409, {"word": "no-money", "text": f"{account} has only {left}", "retryable": False}
    database.execute("insert into payments values (?, ?, ?, 'reserved')", [txn, account, amount])
    return 200, {"left": left - amount}


def commit(database, txn, _):
    """Makes the reservation real. This may not be refused."""
    paid = database.execute("update payments set state = 'paid' where txn = ?", [txn]).rowcount
    return (200, {}) if paid else (500, {"text": "the reservation is lost"})


def abort(database, txn, _):
    """Releases the reservation, if there is one. The row stays, so that a late `prepare` is refused."""
    database.execute("insert into payments values (?, '', 0, 'released') on conflict do nothing", [txn])
    database.execute("update payments set state = 'released' where txn = ?", [txn])
    return 200, {}


CALLS = {"prepare": prepare, "commit": commit, "abort": abort}


def is_signed(headers, body):
    """Checks that the request comes from Triumvir, and is not an old one that somebody has recorded."""
    sent_at = headers.get("webhook-timestamp", "0")
    signed = f"{headers.get('webhook-id')}.{sent_at}.".encode() + body
    expected = "v1," + base64.b64encode(hmac.digest(SECRET, signed, "sha256")).decode()
    is_recent = abs(time.time() - int(sent_at)) < 300
    # While the secret is rotated, there are two.
    signatures = headers.get("webhook-signature", "").split()
    return is_recent and any(hmac.compare_digest(expected, one) for one in signatures)


def connect():
    # Writes are on disk when a transaction ends, and each begins with a lock.
    database = sqlite3.connect("payments.db", isolation_level=None)
    database.execute("pragma synchronous = full")
    return closing(database)


class Payments(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        if not is_signed(self.headers, body):
            return self.answer(401, {"text": "wrong signature"})
        call = json.loads(body)
        with connect() as database:
            database.execute("begin immediate")
            run = CALLS[call["call"]]
            reservation = f"{call['transaction']}/{call['participant']}"
            status, answer = run(database, reservation, call.get("request"))
            database.execute("commit")
        self.answer(status, answer)

    def do_GET(self):
        """What an account has paid: GET /accounts/NAME"""
        paid = "select coalesce(sum(amount), 0) from payments where account = ? and state = 'paid'"
        with connect() as database:
            self.answer(200, database.execute(paid, [self.path.split("/")[-1]]).fetchone()[0])

    def answer(self, status, answer):
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode() + b"\n")


if __name__ == "__main__":
    with connect() as database:
        database.execute(
            "create table if not exists payments (txn text primary key, account text, amount int, state text)"
        )
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Payments).serve_forever()
