"""Runs the cases of carried votes that all packages share. The file explains itself."""

import asyncio
import json
import re
import threading
from concurrent.futures import Future
from functools import partial
from pathlib import Path

import pytest

from triumvir import AsyncTriumvir, Refused, Triumvir, Unknown
from triumvir.cluster import offers
from triumvir.cluster.connections import Answer, NoAnswer
from triumvir.ids import new_id, now_millis
from triumvir.registered import carried
from triumvir.registered.driver import Carrier
from triumvir.steps import run

CASES = json.loads((Path(__file__).parents[3] / "carried.json").read_text())["cases"]
STATEMENT = re.compile(r"\b(vote|commit) (\S+) of (\d+)")
COMMITTED = {"outcome": "committed", "results": {}, "applying": []}
ANSWERS = {
    "recorded": (200, {**COMMITTED, "outcome": "recorded"}),
    "committed": (200, COMMITTED),
    "aborted": (409, {"retry": "new-transaction", "applied": "not-applied", "cause": {"participant": "db-0"}}),
    "unknown": (504, {"retry": "same-request", "applied": "unknown"}),
    "ended-otherwise": (500, {"retry": "no", "applied": "unknown", "code": "TV0047"}),
}


class ServerError(Exception):
    """An error of MariaDB. Its first argument is the number."""

    __module__ = "pymysql.err"

    def __init__(self, is_unproved):
        self.args = (1231 if is_unproved else 1142, "no")


class Script:
    """The cluster, in place of the connections to it."""

    def __init__(self, databases, answers, patience=-1):
        """Without patience, each request is sent only once."""
        self.patience = patience
        self.kinds = {f"db-{place}": kind for place, kind in enumerate(databases)}
        self.answers, self.sent, self.requests, self.failures = answers, [], [], []
        self.lent, self.hooks, self.txn = set(), [], None
        self.voters = "".join(sorted(self.voter(name) for name in self.kinds))
        self.before = lambda step: None

    def voter(self, name):
        return f"{9 - int(name[3:]):03}"

    def describe(self, name):
        known = {"name": name, "kind": self.kinds[name], "first": ["BEGIN"]}
        if answer := self.answers.get(f"offer {name[3:]}"):
            return {**known, "not_carried": "it has a standby"} if answer == "lacks" else known
        offer = {step: [f"{step} {{txn}} of {{voters}}"] for step in ("vote", "commit")}
        return {**known, "carried": {**offer, "voter": self.voter(name), "lock": name, "unproved": "1231"}}

    def is_connected(self, replica):
        return True

    def start(self, request, wait):
        future, asked = Future(), json.loads(request.body)
        if request.path.endswith(("/commit", "/abort")):
            reply = self.decide(request.path, asked)
        else:
            assert request.path.endswith("?carries=true") or not asked["participants"]
            reply = 200, {"id": new_id(now_millis()), "participants": [*map(self.describe, asked["participants"])]}
        if isinstance(reply, Exception):
            future.set_exception(reply)
        elif reply:
            future.set_result(Answer(reply[0], json.dumps(reply[1]).encode()))
        return future

    def decide(self, path, asked):
        if path.endswith("/abort"):
            self.sent.append("abort")
            return 200, {"outcome": "aborted"}
        if votes := asked.get("carried"):
            assert votes["voters"] == self.voters
            assert asked["parts"] == [{"at": name, "prepared": True} for name in self.kinds]
        step = "request" if not votes else "ask" if not votes["proved"] else "hand over"
        if "wait" in asked:
            assert (step, asked["wait"]) == ("hand over", "recorded")
            step = "record"
        else:
            assert not self.lent or "hangs" in self.answers.values()
        self.requests.append(asked)
        if step not in self.sent:
            self.sent.append(step)
        answer = self.answers.get(step, "recorded" if step == "record" else "committed")
        return {**ANSWERS, "silent": None, "gone": NoAnswer("gone", was_sent=False)}[answer]

    def work(self, transaction):
        self.txn = transaction.id
        transaction.on_commit(lambda: self.hooks.append([*self.sent]))
        return [transaction.at(name) for name in self.kinds]

    def client(self, kind):
        client = kind(["a:1"], databases={name: partial(Database, self, name) for name in self.kinds})
        client._cluster.connections, client._cluster.patience = self, self.patience
        return client


class Database(Carrier):
    def __init__(self, script, name):
        self.script, self.name, self.kind = script, name, script.kinds[name]
        self.keeps_work = False
        script.lent.add(name)

    def obstacle(self):
        return ""

    def execute(self, statement):
        script = self.script
        if found := STATEMENT.search(statement):
            assert found.group(2, 3) == (script.txn, script.voters)
        elif "PREPARE" not in statement:
            assert "XA ROLLBACK" not in statement
            return "MariaDB"
        script.sent.append(step := f"{found[1] if found else 'prepare'} {self.name[3:]}")
        script.before(step)
        answer = script.answers.get(step)
        self.keeps_work = self.kind == "mariadb" and answer != "lost" and bool(answer or "commit" not in step)
        if answer and answer != "hangs":
            script.failures.append(OSError() if answer == "lost" else ServerError(answer == "unproved"))
            raise script.failures[-1]
        return None

    def begin(self):
        pass

    def handle(self, block):
        pass

    def rollback(self):
        pass

    def release(self, close):
        self.script.lent.remove(self.name)
        if close and self.keeps_work:
            self.script.sent.append(f"close {self.name[3:]}")


def with_threads(script, client=None):
    with (client or script.client(Triumvir)).begin() as transaction:
        for block in script.work(transaction):
            with block:
                pass


def with_asyncio(script):
    async def main():
        async with script.client(AsyncTriumvir).begin() as transaction:
            for block in script.work(transaction):
                async with block:
                    pass

    asyncio.run(main())


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    monkeypatch.setattr(carried, "STEP_SECONDS", 180)
    monkeypatch.setattr(carried, "APPLY_SECONDS", 180)


def result_of(transact, script):
    try:
        transact(script)
    except Unknown as error:
        assert error.id == script.txn
        return "unknown"
    except Refused:
        return "aborted"
    except (OSError, ServerError) as error:
        assert error is script.failures[0]
        return "failed"
    return "committed"


@pytest.mark.parametrize("transact", [with_threads, with_asyncio])
@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_the_client_follows_the_case(case, transact):
    script = Script(case["databases"], case["answers"])
    assert result_of(transact, script) == case["result"]
    left = [*script.sent]
    for group in case["sends"]:
        ordered = [step for step in group if not step.startswith("close")]
        for close in set(group) - set(ordered):
            assert {"ask", "hand over", "request", "abort"}.isdisjoint(script.sent[: script.sent.index(close)])
            left.remove(close)
        steps = [step for step in left if not step.startswith("close")][: len(ordered)]
        assert sorted(steps) == sorted(ordered), script.sent
        for step in steps:
            left.remove(step)
    assert (left, script.lent) == ([], set())
    assert script.hooks == [script.sent] * (case["result"] == "committed")
    for asked in script.requests:
        assert bool(asked.get("not_carried")) != asked.get("carried", {}).get("proved", False)
        assert "carried" not in asked or asked["carried"]["locks"] == ",".join(script.kinds)


@pytest.mark.parametrize("transact", [with_threads, with_asyncio])
def test_the_connections_do_not_wait_for_a_silent_cluster(transact, monkeypatch):
    monkeypatch.setattr(carried, "STEP_SECONDS", 0.01)
    script = Script(["mariadb"], {"record": "silent"}, patience=180)
    transact(script)
    assert script.sent == ["vote 0", "record", "close 0", "hand over"]


def test_a_record_leaves_the_outcome_unknown_if_the_cluster_is_gone_afterwards():
    script = Script(["mariadb"], {"commit 0": "lost", "hand over": "gone"})
    with pytest.raises(Unknown):
        with_threads(script)


def test_a_commit_that_hangs_is_handed_over(monkeypatch):
    def hang(step):
        if step == "commit 0":
            has_begun.set()
            may_end.wait()

    def release(database, close):
        usual(database, close)
        closed.set_result(close)

    def beside(steps, _):
        threading.Thread(target=run, args=steps).start()
        has_begun.wait()

    has_begun, may_end, closed, usual = threading.Event(), threading.Event(), Future(), Database.release
    script = Script(["mariadb"], {"commit 0": "hangs"})
    script.before = hang
    monkeypatch.setattr(Database, "release", release)
    # The time passes exactly when the statement is running.
    monkeypatch.setattr(carried, "Beside", beside)
    with_threads(script)
    may_end.set()
    assert closed.result(180)
    assert script.sent == ["vote 0", "record", "commit 0", "hand over", "close 0"]


def test_an_offer_is_renewed_beside_the_transactions(monkeypatch):
    monkeypatch.setattr(offers, "REFUSAL_SECONDS", 0)
    script = Script(["mariadb"], {"offer 0": "lacks"})
    client = script.client(Triumvir)
    with_threads(script, client)
    script.answers = {}
    while "record" not in script.sent:
        with_threads(script, client)
