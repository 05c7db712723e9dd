"""Runs the scripted answers that all packages share. The file explains itself."""

import asyncio
import json
import threading
from contextlib import ExitStack, closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from triumvir import AsyncTriumvir, Error, Triumvir, Unknown
from triumvir.cluster import sending
from triumvir.ids import new_id

SHARED = json.loads((Path(__file__).parents[3] / "answers.json").read_text())
BEGIN = ("/v1/transactions", "/v1/transactions?carries=true")


class Script:
    def __init__(self, case):
        self.steps = [step.split() for step in case["steps"] if "+java" not in step]
        self.part = {"prepared": True} if case.get("prepared") else {"request": 1}
        self.runs, self.faults, self.commits, self.server = [], [], {}, None
        self.lock, self.has_ended = threading.Lock(), threading.Event()

    def work(self, transaction):
        assert not self.faults
        self.runs.append(transaction.id)
        transaction.add("stock", **self.part)

    def kind(self, path, body):
        if path in BEGIN:
            return "begin"
        if path == f"/v1/transactions/{self.runs[-1]}/abort":
            assert json.loads(body) == {"participants": ["stock"]}
            return "abort"
        assert path == f"/v1/transactions/{self.runs[-1]}/commit"
        if path in self.commits:
            assert body == self.commits[path]
            return "resend"
        assert json.loads(body) == {"parts": [{"at": "stock", **self.part}], "first_attempt": self.runs[0]}
        self.commits[path] = body
        return "commit"

    def answer(self, server, path, body):
        kind, before, self.server = self.kind(path, body), self.server, server
        while self.steps and "any" in self.steps[0] and self.steps[0][0] != kind:
            self.steps.pop(0)
        expected, answer, *flags = self.steps[0] if self.steps else ("nothing", "")
        if kind == "begin" and expected != "begin":
            return "begun"
        assert kind == expected
        assert "elsewhere" not in flags or server is not before
        if "any" not in flags:
            self.steps.pop(0)
        return answer


@contextmanager
def replica(script):
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            try:
                with script.lock:
                    name = script.answer(self.server, self.path, body)
            except Exception as fault:
                script.faults.append(fault)
                name = "forbidden"
            answer = SHARED["answers"][name]
            if "silent" in answer:
                script.has_ended.wait()
            self.close_connection = "status" not in answer or "cut" in answer
            if "status" in answer:
                text = answer["body"] if isinstance(answer["body"], str) else json.dumps(answer["body"])
                body = text.replace("$ID", new_id(1) if self.path in BEGIN else script.runs[-1]).encode()
                self.send_response_only(answer["status"])
                self.send_header("Content-Length", str(len(body) + ("cut" in answer)))
                if "location" in answer:
                    self.send_header("Location", answer["location"])
                self.end_headers()
                self.wfile.write(body)

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.002]).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def with_threads(script, replicas, patience):
    with closing(Triumvir(replicas, patience=patience)) as client:
        client.transact(script.work)


def with_asyncio(script, replicas, patience):
    async def work(transaction):
        script.work(transaction)

    async def main():
        with closing(AsyncTriumvir(replicas, patience=patience)) as client:
            await client.transact(work)

    asyncio.run(main())


@pytest.mark.parametrize("transact", [with_threads, with_asyncio])
@pytest.mark.parametrize("case", SHARED["cases"], ids=lambda case: case["name"])
def test_the_client_follows_the_script(case, transact, monkeypatch):
    monkeypatch.setattr(sending, "HEDGE", case.get("hedge", 3600))
    script, result = Script(case), "committed"
    with ExitStack() as servers:
        try:
            transact(script, [servers.enter_context(replica(script)) for _ in range(3)], case.get("patience", 180))
        except Error as error:
            result = type(error).__name__.lower()
            assert not isinstance(error, Unknown) or error.id == script.runs[-1]
        finally:
            script.has_ended.set()
    assert script.faults == []
    assert [step for step in script.steps if "any" not in step] == []
    assert (result, len(script.runs)) == (case["result"], case["runs"])
