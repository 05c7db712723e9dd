"""payments.py with a record of all calls: GET /calls.

With the argument `slow`, each call is first answered with 202. With the names of calls, these are answered with 500. With
`once`, the first `prepare` is answered with 500, and the next one hangs. With `zip`, answers are compressed if the client
does not refuse that. With `user`, only calls of ann with the password `p@ss` are accepted. With `bearer`, only those
with the token `open-sesame` are. With `gateway`, the first `prepare` is answered with 504, and with `problem`, it gets a
409 with a problem document.

Fails if a repeated call has another key than before, or two calls have the same.
"""

import base64
import gzip
import sys
import threading
import time

import payments

IS_SLOW = sys.argv[2:] == ["slow"]
USER = "Basic " + base64.b64encode(b"ann:p@ss").decode()
FAILING = sys.argv[2:]
PROBLEM = {"title": "A request is outstanding for this Idempotency-Key"}
FIRST = {"gateway": (504, {}), "problem": (409, PROBLEM)}.get("".join(FAILING))
REQUEST = threading.local()


def observed(name, run):
    def call(database, txn, request):
        database.execute("insert into keys values (?, ?, ?) on conflict (txn, call) do nothing", [txn, name, REQUEST.key])
        (key,) = database.execute("select key from keys where txn = ? and call = ?", [txn, name]).fetchone()
        assert key == REQUEST.key, f"{name} {txn}: {key}, then {REQUEST.key}"
        before = "select 1 from calls where txn = ? and call = ?"
        if IS_SLOW and not database.execute(before, [txn, name]).fetchone():
            status, answer = 202, {}
        elif name in FAILING:
            status, answer = 500, {}
        elif name == "prepare" and FIRST and not database.execute(before, [txn, name]).fetchone():
            status, answer = FIRST
        elif name == "prepare" and "once" in FAILING:
            if database.execute(before, [txn, name]).fetchone():
                time.sleep(60)
            status, answer = 500, {"text": "the disk is full"}
        else:
            status, answer = run(database, txn, request)
        database.execute("insert into calls values (?, ?, ?)", [txn, name, status])
        return status, answer

    return call


class Observed(payments.Payments):
    def do_POST(self):
        REQUEST.key = self.headers["Idempotency-Key"]
        if "user" in FAILING and self.headers["Authorization"] != USER:
            return self.answer(401, {"text": "who are you?"})
        if "bearer" in FAILING and self.headers["Authorization"] != "Bearer open-sesame":
            return self.answer(401, {"text": "who are you?"})
        super().do_POST()

    def answer(self, status, answer):
        if answer is PROBLEM:
            self.send_response(status)
            self.send_header("content-type", "application/problem+json; charset=utf-8")
            self.end_headers()
            return self.wfile.write(payments.json.dumps(answer).encode())
        if "zip" not in FAILING or self.command == "GET" or self.headers["Accept-Encoding"] == "identity":
            return super().answer(status, answer)
        self.send_response(status)
        self.send_header("content-encoding", "gzip")
        self.end_headers()
        self.wfile.write(gzip.compress(payments.json.dumps(answer).encode()))

    def do_GET(self):
        if self.path != "/calls":
            return super().do_GET()
        with payments.connect() as database:
            self.answer(200, database.execute("select * from calls order by rowid").fetchall())


if __name__ == "__main__":
    with payments.connect() as database:
        database.execute("create table if not exists calls (txn text, call text, status int)")
        database.execute("create table if not exists keys (txn text, call text, key text not null unique, primary key (txn, call))")
        database.execute("create table if not exists payments (txn text primary key, account text, amount int, state text)")
    payments.CALLS = {name: observed(name, run) for name, run in payments.CALLS.items()}
    payments.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Observed).serve_forever()
