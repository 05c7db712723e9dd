"""Runs the transcripts for workers that all packages share. The file explains itself."""

import asyncio
import json
import threading
import time
from contextlib import closing, contextmanager, nullcontext, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from triumvir import AsyncTriumvir, Error, Later, Refused, Triumvir
from triumvir.ids import new_id
from triumvir.steps import Pause, run, run_async

SHARED = json.loads((Path(__file__).parents[3] / "workers.json").read_text())
USUAL = {"claim": "no-work", "renew": "renewed", "heartbeat": "alive"}


def matches(pattern, value, texts):
    if isinstance(pattern, dict):
        return isinstance(value, dict) and all(
            matches(one, value[name], texts) if name in value else one == "$absent" for name, one in pattern.items()
        )
    if isinstance(pattern, list):
        is_as_long = isinstance(value, list) and len(value) == len(pattern)
        return is_as_long and all(matches(*pair, texts) for pair in zip(pattern, value))
    if pattern in ("$A", "$B", "$C"):
        return texts.setdefault(pattern, value) == value and len({*texts.values()}) == len(texts)
    if str(pattern).startswith("*"):
        return isinstance(value, str) and value != "" and value.endswith(pattern[1:])
    return pattern == value


class Transcript:
    def __init__(self, case):
        text = json.dumps([case["functions"], case["exchanges"], SHARED["answers"]])
        self.functions, self.exchanges, self.answers = json.loads(
            text.replace("$ID1", new_id(1)).replace("$ID2", new_id(1))
        )
        self.place, self.texts, self.earlier, self.runs, self.faults = 0, {}, {}, [], []
        self.lock = threading.Lock()

    def answer(self, path, body):
        *_, txn, kind = path.partition("?")[0].split("/")
        kind = "claim" if kind == "order" else kind
        body = {**body, "id": txn} if kind in ("commit", "abort") else body
        key = kind, json.dumps(body)
        for place, exchange in enumerate(self.exchanges[self.place :], self.place + 1):
            if exchange["request"] == kind and matches(exchange["has"], body, texts := {**self.texts}):
                self.place, self.texts, self.earlier[key] = place, texts, exchange["answer"]
                break
            if not exchange.get("optional"):
                break
        if key not in self.earlier and (kind not in USUAL or "progress" in body):
            self.faults.append(key)
        return self.earlier.get(key) or USUAL.get(kind, "aborted")

    def reach(self, place):
        until = time.monotonic() + 90
        while self.place < place and not self.faults and time.monotonic() < until:
            yield Pause(0.005)

    def perform(self, name, call):
        self.runs.append(name)
        for action, *given in self.functions[name]:
            if action in ("return", "return-letters"):
                return given[0] if action == "return" else "x" * given[0]
            if action == "echo":
                return {"key": call.key, "input": call.input, "progress": call.progress}
            if action in ("refuse", "raise"):
                raise Refused(*given) if action == "refuse" else OSError("failed")
            if action == "later":
                raise Later(given[0] / 1000, **dict(zip(["progress"], given[1:])))
            while action == "until-stopped":
                yield call.heartbeat()
                yield Pause(0.02)
            if action == "sleep":
                yield Pause(given[0] / 1000)
            elif action == "await":
                yield from self.reach(*given)
            else:
                with suppress({"heartbeat": (), "heartbeat-and-go-on": Error}[action]):
                    yield call.heartbeat(*given)

    def declare(self, client):
        def function(name):
            async def awaiting(call):
                return await run_async(self.perform(name, call))

            return awaiting if isinstance(client, AsyncTriumvir) else lambda call: run(self.perform(name, call))

        order = client.saga("order")
        order.call(function("charge"), name="charge").undo(function("refund"))
        order.call(function("ship"), name="ship")
        return order


@contextmanager
def replica(transcript):
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def do_POST(self):
            asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            with transcript.lock:
                name = transcript.answer(self.path, asked)
            time.sleep(0.05 * (name == "no-work"))
            self.close_connection = not (answer := transcript.answers[name])
            if answer:
                body = json.dumps(answer["body"]).encode()
                self.send_response_only(answer["status"])
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.002]).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@pytest.mark.parametrize("kind", [Triumvir, AsyncTriumvir])
@pytest.mark.parametrize("case", SHARED["cases"], ids=lambda case: case["name"])
def test_the_worker_follows_the_transcript(case, kind, monkeypatch):
    async def with_asyncio():
        async with working:
            await run_async(end)

    # Each case would start a second interpreter.
    monkeypatch.setattr("triumvir.sagas.deputy.running", lambda *_: nullcontext(lambda: None))
    transcript = Transcript(case)
    with replica(transcript) as address, closing(kind([address])) as client:
        working, end = transcript.declare(client).working(1), transcript.reach(len(transcript.exchanges))
        if kind is AsyncTriumvir:
            asyncio.run(with_asyncio())
        else:
            with working:
                run(end)
    assert (transcript.faults, transcript.exchanges[transcript.place :]) == ([], [])
    assert sorted(transcript.runs) == sorted(transcript.functions)
