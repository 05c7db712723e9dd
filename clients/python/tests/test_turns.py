"""Work that was blocked takes turns, and so does the same work of other callers while the cluster reports a jam."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial

import servers
import stacks
from django.db import connections
from gateway import gateway
from sagas import LONG, Flow
from servers import DATABASES, IS_MYSQL
from test_contract import having

from triumvir import Triumvir
from triumvir.cluster.exchange import Cluster
from triumvir.django import atomic, client
from triumvir.steps import result_of

TIMEOUT = "signal sqlstate 'HY000' set mysql_errno = 1205" if IS_MYSQL else "do $$begin raise sqlstate '55P03'; end$$"
AT_ORDERS = {"entered": ["stock", "orders"], "in_turn": False}


def new_client(*replicas):
    return closing(Triumvir(*replicas, databases={name: partial(servers.connect, name) for name in DATABASES}))


@contextmanager
def transfers(count):
    """Yields the work. The first two in opposite directions surely collide, and all must commit once."""
    has_lock = {name: threading.Event() for name in DATABASES}

    def transfer(transaction, number):
        for name in DATABASES[:: 1 if number % 2 else -1]:
            with transaction.at(name) as connection:
                connection.cursor().execute("update account set balance = balance + 1")
            has_lock[name].set()
            assert all(one.wait(LONG) for one in has_lock.values())
            time.sleep(0.02)

    for name in DATABASES:
        servers.query(name, "drop table if exists account")
        servers.query(name, "create table account as select 0 as balance")
    yield transfer
    assert servers.left_prepared() == []
    assert [servers.query(name, "select balance from account") for name in DATABASES] == [[(count,)]] * 2


def test_a_steady_load_recovers_from_a_collision(triumvir_cluster):
    with new_client() as triumvir, transfers(64) as transfer, ThreadPoolExecutor(64) as threads:
        calls = []
        for number in range(64):
            time.sleep(0.5 * (number >= 4))
            calls.append(threads.submit(triumvir.transact, transfer, number))
        assert [call.exception() for call in calls] == [None] * 64


def test_steps_that_collide_all_commit(triumvir_cluster):
    with new_client() as triumvir, transfers(24) as transfer:
        kind = triumvir.saga("transfer")
        kind.step(lambda step: transfer(step, step.input), name="book")
        sagas, until = [kind.start(number, number) for number in range(24)], time.monotonic() + LONG
        with kind.working(24, lease=LONG):
            assert [saga.wait(until - time.monotonic()) for saga in sagas] == ["done"] * 24


@contextmanager
def answering(cluster, answer):
    """Yields the replicas, and the path and body of each request for a turn. All turns must end."""
    taken, ended = [], set()

    def instead(path, asked):
        if path.startswith("/v1/turns/"):
            taken.append((path, asked)) if asked else ended.add(path)
            return 200, {"leader": None, **(answer() if asked else {})}

    with gateway(cluster.replicas[0], instead=instead) as (address, _):
        yield [address], taken
        assert servers.until(lambda: ended == {path for path, _ in taken})


def test_a_call_keeps_its_place_and_a_jam_holds_up_only_the_same_work(triumvir_cluster):
    def work(transaction, statements):
        with transaction.at("orders") as orders, transaction.at("stock"):
            orders.cursor().execute(statements.pop() if statements else "select 1")

    def other(transaction):
        triumvir.transact(work, [])
        with triumvir.independent():
            triumvir.transact(work, [TIMEOUT])

    jam = {"granted": True, "jammed_millis": 600_000}
    answers = iter([{"queued": True}, jam, jam, {**jam, "jammed_millis": 0}])
    with answering(triumvir_cluster, answers.__next__) as (replicas, taken), new_client(replicas) as triumvir:
        triumvir.transaction(work)([TIMEOUT] * 2)
        triumvir.transaction(other)()
        assert [asked.get("blocked") for _, asked in taken] == [AT_ORDERS, None, {**AT_ORDERS, "in_turn": True}]
        assert taken[0][0] == taken[1][0] != taken[2][0]
        for _ in range(2):
            triumvir.transact(partial(work, statements=[]))
        assert [asked.get("blocked") for _, asked in taken[3:]] == [None]


@having(stacks.DJANGO)
def test_django_reports_where_it_has_waited_and_tells_functions_apart(stack, monkeypatch):
    def turn(_, id, participants=(), wait=0, blocked=None):
        reports.extend([blocked] * bool(participants))
        return result_of({"jammed_millis": 600_000})

    def work():
        connections["orders"].cursor().execute("select 1" if reports else TIMEOUT)

    reports = []
    monkeypatch.setattr(Cluster, "turn", turn)
    monkeypatch.setattr(client()._cluster, "works", {})
    for function in work, lambda: None, work:
        atomic(*DATABASES)(function)()
    assert reports == [AT_ORDERS, None]


@having(stacks.REGISTERED[:2])
def test_the_stop_of_a_worker_ends_its_wait_for_a_turn(stack, triumvir_cluster):
    async def book(step):
        async with stack.at(step, "orders") as orders, stack.at(step, "stock"):
            await stack.execute(orders, "select 1" if step.failures else TIMEOUT)

    async def main():
        async with flow.working():
            await flow.until(saga := await flow.start(), lambda _: len(taken) > 1)
        await flow.reaches(saga, "done")

    with answering(triumvir_cluster, lambda: time.sleep(0.1) or {"queued": True}) as (replicas, taken):
        stack.client = stack.new_client(replicas)
        (flow := Flow(stack)).add("book", book, timeout=100)
        stack.run(main())
    assert taken[0][1]["blocked"] == AT_ORDERS
    # The second attempt has twice the time of the first.
    assert all(10_000 < asked["wait_millis"] <= 100_000 for _, asked in taken)


@having(stacks.REGISTERED[:2])
def test_a_step_that_misses_its_turn_in_a_jam_does_not_run(stack, triumvir_cluster):
    async def book(step):
        runs.append(step.failures)
        async with stack.at(step, "orders") as orders, stack.at(step, "stock"):
            await stack.execute(orders, "select 1" if step.failures else TIMEOUT)

    def answer():
        time.sleep(0.1)
        return {"queued": True, "jammed_millis": 600_000} if taken[-1][0] == taken[0][0] else {"granted": True}

    async def main():
        async with flow.working():
            await flow.reaches(await flow.start(), "done")

    runs = []
    with answering(triumvir_cluster, answer) as (replicas, taken):
        stack.client = stack.new_client(replicas)
        (flow := Flow(stack)).add("book", book, timeout=10)
        stack.run(main())
    assert runs == [0, 2]
