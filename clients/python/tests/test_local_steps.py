"""Local steps, with PostgreSQL, MariaDB and MySQL. The long run, which sets TRIUMVIR_PROGRAMS, has all crashes."""

import asyncio
import itertools
import os
import re
import signal
import subprocess
import sys
import threading
import time
import uuid
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from types import SimpleNamespace

import local_worker
import psycopg
import pymysql
import pytest
import servers
import stacks
from django.db import connections, transaction
from gateway import gateway
from sagas import LONG, Flow, create_tables, fail, insertion, nest, scenario, written_locally
from servers import IS_MYSQL
from stacks import done
from test_contract import having

import triumvir.django
from triumvir import AsyncTriumvir, Driver, NotPrepared, Refused, Triumvir
from triumvir.sql import standby

DAY = 86_400_000
PAGE = (Path(__file__).parents[3] / "docs/use/local-steps.md").read_text(encoding="utf-8")
LIBRARIES = [*stacks.REGISTERED, *stacks.POOLS]
THREADS = stacks.REGISTERED[0]
ASYNC = [stack for stack in LIBRARIES if stack.name == "asyncpg"]


def using(chosen):
    return lambda test: having(chosen)(scenario(test))


@pytest.fixture(scope="module", autouse=True)
def markers(triumvir_cluster):
    """In `stock`, the table is that of the manual's migration."""
    create_tables()
    servers.query("stock", "drop table if exists triumvir_step")
    for statement in re.search("```sql\n(.*?)```", PAGE, re.S)[1].split("\n\n")[IS_MYSQL].split(";")[:-1]:
        servers.query("stock", statement)
    if IS_MYSQL:
        servers.query("stock", "grant delete on stock.triumvir_step to shop")


@pytest.fixture(autouse=True)
def quick_stop(monkeypatch):
    monkeypatch.setattr("triumvir.sagas.worker.CLAIM_WAIT", 0.05)


@pytest.fixture
def flow(stack):
    return Flow(stack)


def without_commits(lost):
    """For a gateway: the cluster never hears these many reports of a result."""
    return lambda path, asked: path.endswith("/commit") and lost and lost.pop() and (400, {"retry": "no"})


@using(LIBRARIES)
async def test_each_library_commits_once_or_is_undone(flow):
    stack, hooks, text = flow.stack, [], "%s ' \\ \0 ? :a ä 😀"

    async def first(step, stock):
        step.on_commit(lambda: hooks.append(step.failures))
        with suppress(OSError):
            async with stack.inner(stock):
                await stack.execute(stock, insertion(step, "inner"))
                raise OSError
        if not step.failures:
            with suppress(NotPrepared):
                await stack.execute(stock, "commit")
        elif step.failures == 1:
            with suppress(Exception):
                await stack.execute(stock, "select missing")
        return text

    flow.local("a", first, pause=0.001)
    flow.local("b", lambda step, stock: step.input or fail(Refused(step.result_of("a"))))
    async with flow.working():
        good, bad = await flow.start("'ä\\%😀", 1), await flow.start(2)
        assert (await flow.reaches(good, "done")).results == {"a": text, "b": 1}
        assert (await flow.reaches(bad, "undone")).cause == text.replace("\0", " ")
    assert (written_locally(good), written_locally(bad), hooks) == (["a", "b"], ["a", "-a"], [2, 2])
    query = f"select saga, refused from triumvir_step where kind = '{flow.kind}' and step = 'b' order by refused"
    assert servers.query("stock", query) == [(good.name, False), (bad.name, True)]


@using([THREADS, *ASYNC])
async def test_what_a_local_step_may_not_do(flow):
    stack = flow.stack

    async def nested(step, database="stock"):
        async def work(transaction):
            async with stack.at(transaction, database) as handle:
                await stack.execute(handle, insertion(step, "nested"))

        await stack.transact(work)

    async def stray(step):
        async with stack.stray("stock"):
            pass

    cases = {
        "the work at orders": ("running", lambda step: nested(step, "orders")),
        "the work at keys": ("running", lambda step: step.add("keys", operations=[])),
        "the start of a saga": ("running", lambda step: flow.start("child")),
        "outside the transaction": ("running", stray),
        "no JSON": ("stuck", lambda step: b"bytes"),
        "32 levels": ("stuck", lambda step: nest(33)),
        "input and results": ("stuck", lambda step: step.input),
    }
    flow.local("a", lambda step, stock: cases.get(step.saga_key, (0, nested))[1](step), pause=LONG)
    async with flow.working():
        for text, (state, _) in cases.items():
            saga = await flow.start(text, "x" * 9000)
            found = await flow.until(saga, lambda found: found.error or found.state == "done")
            assert (found.state, text in found.error) == (state, True), found.error
            if state == "stuck":
                await done(saga.cancel())
                await flow.until(saga, lambda found: found.state == "undone")
            assert written_locally(saga) == []
        await flow.reaches(saga := await flow.start("joins"), "done")
    assert written_locally(saga) == ["a", "nested"]


@using([THREADS])
async def test_a_local_step_that_is_given_up_is_closed(flow):
    flow.local("a")
    flow.local("b", lambda step, stock: fail(OSError("broken")), attempts=2, pause=0.001)
    async with flow.working():
        found = await flow.reaches(saga := await flow.start(), "undone")
    assert (written_locally(saga), [one.number for one in found.failed][:2]) == (["a", "-a"], [1, 2])


@using([THREADS, *ASYNC])
async def test_a_result_whose_report_is_lost_is_found(flow, triumvir_cluster):
    hooks = []
    with gateway(triumvir_cluster.replicas[0], instead=without_commits([True])) as (address, _):
        flow.stack.client = flow.stack.new_client([address])
        behind = Flow(flow.stack, flow.kind)
        behind.local("a", lambda step, stock: step.on_commit(lambda: hooks.append(1)) or step.failures, attempts=1)
        async with behind.working(1):
            found = await flow.reaches(saga := await flow.start(), "done")
    assert (found.results, len(found.failed), written_locally(saga), hooks) == ({"a": 0}, 1, ["a"], [1])


@using([THREADS, *ASYNC])
async def test_a_marker_that_the_cluster_refuses_is_stuck_and_has_taken_effect(flow, monkeypatch):
    key = "😀" * 500
    monkeypatch.setattr("triumvir.sagas.attempt.written", lambda what, value: f'{{"{key}":1,"{key}":2}}')
    flow.local("a", pause=LONG)
    async with flow.working():
        found = await flow.until(saga := await flow.start(), lambda found: found.error)
    assert found.took_effect and "duplicate key" in found.stuck, found.error
    assert written_locally(saga) == ["a"]


@using([THREADS])
async def test_the_cluster_hands_out_the_sql_once(flow, triumvir_cluster):
    def change(path, answer):
        status, document = answer
        if path == "/v1/markers":
            for statements in document["postgres"], document["mariadb"]:
                statements["insert"] = statements["insert"].replace("{step}", "upper({step})")
        return status, document

    with gateway(triumvir_cluster.replicas[0], change) as (address, paths):
        flow.saga = flow.stack.new_client([address]).saga(flow.kind)
        flow.local("a")
        async with flow.working(1):
            for key in 1, 2:
                await flow.reaches(await flow.start(key), "done")
    assert paths.count("/v1/markers") == 1
    assert servers.query("stock", f"select step from triumvir_step where kind = '{flow.kind}'") == [("A",)] * 2


@pytest.mark.skipif(not IS_MYSQL, reason="PostgreSQL needs no new transaction for it")
@using(LIBRARIES)
async def test_the_first_statement_can_choose_the_isolation_level(flow):
    @flow.saga.local("stock", timeout=LONG, pause=LONG)
    def a(step, stock):
        for statement in "set transaction isolation level serializable", insertion(step, "a"):
            stacks.at_once(flow.stack.execute(stock, statement))

    async with flow.working(1):
        found = await flow.until(saga := await flow.start(), lambda found: found.error or found.state == "done")
    assert (found.error, written_locally(saga)) == (None, ["a"])


def doubt_each_commit(monkeypatch):
    def commit(self, session, steps):
        yield from steps
        return False

    monkeypatch.setattr("triumvir.sql.standby.Standby.commit", commit)


@contextmanager
def at_each_commit(code):
    """Runs PL/pgSQL in each COMMIT that follows an insert into the table of markers."""
    servers.query(
        "stock",
        f"create function noted() returns trigger language plpgsql as $$ begin {code}; return null; end $$; "
        "create constraint trigger noted after insert on triumvir_step initially deferred "
        "for each row execute function noted()",
    )
    try:
        yield
    finally:
        servers.query("stock", "drop function noted cascade")


@pytest.mark.skipif(IS_MYSQL, reason="only PostgreSQL warns")
@using(LIBRARIES)
async def test_a_marker_is_not_believed_while_commits_warn(flow):
    """A cancelled wait for the standby server ends with the same SQLSTATE."""
    hooks = []
    flow.local("a", lambda step, stock: step.on_commit(lambda: hooks.append(1)) if step.input else fail(Refused("no")))
    with at_each_commit("raise warning 'cancelled'"):
        async with flow.working():
            good, bad = await flow.start(1, True), await flow.start(2)
            for saga in good, bad:
                found = await flow.until(saga, lambda found: len(found.failed) > 1 or found.state in ("done", "undone"))
                assert (found.state, hooks) == ("running", [])
                assert "the standby server may lack" in found.failed[1].error
    async with flow.working():
        await flow.reaches(good, "done")
        await flow.reaches(bad, "undone")
    assert (written_locally(good), written_locally(bad)) == (["a"], [])


@pytest.mark.skipif(IS_MYSQL, reason="it is a setting of PostgreSQL")
@using([THREADS])
async def test_a_marker_and_its_confirmation_wait_for_the_standby(flow, monkeypatch):
    doubt_each_commit(monkeypatch)
    monkeypatch.setenv("PGOPTIONS", "-c synchronous_commit=local -c default_transaction_isolation=serializable")
    flow.local("a")
    settings = "current_setting('synchronous_commit') || ', ' || current_setting('transaction_isolation')"
    with at_each_commit(f"insert into steps (saga, step) values (new.kind, {settings})"):
        async with flow.working():
            await flow.reaches(await flow.start(), "done")
    found = servers.query("stock", f"select step from steps where saga = '{flow.kind}' order by n")
    assert found == [("on, serializable",), ("on, read committed",)]


@using(LIBRARIES)
async def test_a_doubtful_commit_is_confirmed_and_leaves_no_trace(flow, monkeypatch):
    doubt_each_commit(monkeypatch)
    hooks, session = [], "select concat(@@sql_mode, @@autocommit)" if IS_MYSQL else "show client_min_messages"

    async def work(step, stock):
        step.on_commit(lambda: hooks.append(1))
        return await flow.stack.execute(stock, session)

    for name in "abc":
        flow.local(name, work)
    async with flow.working(1):
        found = await flow.reaches(saga := await flow.start(), "done")
    assert (written_locally(saga), len(found.failed), len(hooks), len({*found.results.values()})) == ([*"abc"], 0, 3, 1)
    assert servers.query("stock", f"select count(*) from triumvir_step where kind = '{flow.kind}'") == [(3,)]


def lose_first_answer(monkeypatch, error, *, commits=True):
    def commit(self, session, steps):
        monkeypatch.setattr(standby.Standby, "commit", usual)
        if commits:
            yield from steps
        raise error

    usual = standby.Standby.commit
    monkeypatch.setattr(standby.Standby, "commit", commit)


@pytest.mark.parametrize("commits", [True, False])
@pytest.mark.parametrize("error", [OSError, asyncio.CancelledError])
@using([THREADS, *ASYNC])
async def test_the_hooks_of_a_commit_in_doubt_run_when_its_marker_is_found(flow, monkeypatch, error, commits):
    """After a cancellation, only the next attempt finds it."""
    lose_first_answer(monkeypatch, error)
    if not commits:
        lose_first_answer(monkeypatch, error, commits=False)
    hooks = []
    flow.local("a", lambda step, stock: step.on_commit(lambda: hooks.append(step.failures)), pause=0.001)
    async with flow.working(1):
        await flow.reaches(saga := await flow.start(), "done")
    assert (written_locally(saga), hooks) == (["a"], [0 if commits else 1])


@pytest.mark.skipif(IS_MYSQL, reason="only PostgreSQL warns")
def test_a_driver_that_hides_warnings_is_refused_while_there_is_a_standby(monkeypatch):
    def connect():
        real = psycopg.connect(dbname="stock")
        return SimpleNamespace(cursor=real.cursor, commit=real.commit, rollback=real.rollback, close=real.close)

    order = Triumvir(databases={"stock": connect}).saga(uuid.uuid4().hex)

    @order.local("stock", timeout=LONG, pause=0.05)
    def a(step, stock):
        stock.cursor().execute(insertion(step, "a"))

    with order.working(1, lease=LONG):
        with monkeypatch.context() as patch:
            # The real setting is for the whole server.
            query = standby.EXISTS["postgres"].replace("synchronous_standby_names", "port")
            patch.setitem(standby.EXISTS, "postgres", query)
            saga = order.start(1)
            assert "the driver does not show" in servers.until(lambda: saga.describe().failed)[0].error
            assert written_locally(saga) == []
        assert saga.wait(LONG) == "done"
    assert written_locally(saga) == ["a"]


@pytest.mark.skipif(not IS_MYSQL, reason="PostgreSQL ends a wait that is cancelled")
@pytest.mark.parametrize("waits_in", ["XA COMMIT", "XA PREPARE"])
def test_a_cancelled_commit_keeps_its_connection_until_the_server_answers(waits_in, monkeypatch):
    async def main():
        class Slow(Driver):
            has_waited = False

            def __init__(self):
                self.connection = pymysql.connect(**servers.PYMYSQL, database="stock")

            async def execute(self, statement):
                found = await THREADS.execute(self.connection, statement)
                if waits_in in statement:
                    self.has_waited = True
                    self.caller.cancel()
                    await answer.wait()
                return found

            def handle(self, block):
                self.caller = asyncio.current_task()

            def rollback(self):
                self.connection.rollback()

            def release(self, close):
                self.connection.close()
                if self.has_waited:
                    released.set_result((answer.is_set(), close))

        async def work(transaction):
            async with transaction.at("stock"):
                pass

        answer, released = asyncio.Event(), asyncio.Future()
        client = AsyncTriumvir(databases={"stock": Slow})
        if waits_in == "XA PREPARE":
            await asyncio.wait([asyncio.ensure_future(client.transact(work))])
        else:
            order = client.saga(uuid.uuid4().hex)

            @order.local("stock", timeout=LONG, pause=0.001)
            async def a(step, stock):
                pass

            async with order.working(1, lease=LONG):
                assert await (await order.start(1)).wait(LONG) == "done"
        answer.set()
        assert await asyncio.wait_for(released, LONG) == (True, True)

    monkeypatch.setattr("triumvir.steps.SHIELD_SECONDS", LONG)
    asyncio.run(main())
    assert servers.left_prepared() == []


@pytest.mark.skipif(not IS_MYSQL, reason="PostgreSQL has no dirty reads")
def test_a_marker_is_not_believed_before_its_commit():
    def connect():
        dirty = "set session transaction isolation level read uncommitted"
        mode = "ORACLE" if "MariaDB" in other.get_server_info() else "ANSI"
        return pymysql.connect(**servers.PYMYSQL, database="stock", init_command=dirty, sql_mode=mode)

    def mark(step, value):
        other.begin()
        other.cursor().execute(f"insert into triumvir_step values ('{step.key}', 'k', 1, 's', 'a', false, '{value}')")

    order = Triumvir(databases={"stock": connect}).saga(uuid.uuid4().hex)

    @order.local("stock", timeout=LONG, pause=0.001)
    def a(step, stock):
        other.rollback()
        mark(step, step.failures)
        if step.failures:
            other.commit()
        raise OSError

    with closing(servers.connect("stock")) as other, order.working(1, lease=LONG):
        assert (saga := order.start(1)).wait(LONG) == "done"
    assert saga.describe().results == {"a": 1}


@pytest.mark.parametrize("end", [Refused("sold out"), OSError(), None], ids=["refuses", "fails", "returns"])
def test_an_earlier_attempt_has_taken_the_last_item(end):
    """It commits after the second attempt has looked for its marker."""
    kind, has_looked, has_committed = uuid.uuid4().hex, threading.Event(), threading.Event()
    has_paused, ids = threading.Event(), []

    def reach(*points):
        if "marker" in points:
            has_paused.set()
            has_looked.wait(LONG)
        elif "report" in points:
            has_committed.set()

    def second(step, stock):
        has_looked.set()
        has_committed.wait(LONG)
        stock.run(insertion(step, "second"))
        return end and fail(end)

    def slow(step, stock):
        ids.append(step.id)
        stock.run(insertion(step, "a"))

    client = Triumvir(databases={"stock": lambda: local_worker.Plain(reach)})
    first = client.saga(kind)
    other = Triumvir(databases={"stock": lambda: local_worker.Plain(lambda *_: None)}).saga(kind)
    first.local("stock", name="a", timeout=LONG)(slow)
    other.local("stock", name="a", timeout=LONG)(second)
    saga = first.start(1)
    with first.working(1, lease=LONG):
        assert has_paused.wait(LONG)
        client.abort(ids[0])
        with other.working(1, lease=LONG):
            assert saga.wait(LONG) == "done"
    assert (written_locally(saga), len(saga.describe().failed)) == (["a"], 1)


def test_a_worker_is_killed_or_paused_at_each_point():
    cases = list(itertools.product(local_worker.POINTS, ("SIGKILL", "SIGSTOP"), (False, True)))
    if "TRIUMVIR_PROGRAMS" not in os.environ:
        cases = [cases[number] for number in (0, 7, 10, 13, 16)]
    orders = [local_worker.declare(uuid.uuid4().hex) for _ in cases]
    sagas = [order.start(1) for order in orders]
    with ExitStack() as stack:
        victims = []
        for saga, (point, name, _) in zip(sagas, cases):
            command = [sys.executable, local_worker.__file__, saga.name.partition("/")[0], point, name]
            victims.append(stack.enter_context(subprocess.Popen(command)))
            stack.callback(victims[-1].kill)
        for order, saga, victim, (_, name, is_cancelled) in zip(orders, sagas, victims, cases):
            found = os.waitid(os.P_PID, victim.pid, os.WEXITED | os.WSTOPPED | os.WNOWAIT)
            assert found.si_status == signal.Signals[name]
            saga.cancel() if is_cancelled else saga.signal("go")
            stack.enter_context(order.working(1, worker="healthy", lease=LONG))
        for saga, victim, (point, name, _) in zip(sagas, victims, cases):
            if (point, name) == ("commit", "SIGSTOP"):
                # It has the lock on the marker.
                assert servers.until(lambda saga=saga: saga.describe().worker == "healthy")
            else:
                # Long before the step's timeout.
                saga.wait(LONG / 2)
            victim.terminate()
            victim.send_signal(signal.SIGCONT)
        for saga, victim in zip(sagas, victims):
            victim.wait(LONG)
            saga.wait(LONG)
    for saga, case in zip(sagas, cases):
        (point, name, is_cancelled), found = case, saga.describe()
        if point == "refusal":
            expected = "undone", []
            assert is_cancelled or found.cause == "the victim refuses"
        elif is_cancelled:
            expected = "undone", ["a", "-a"] * (point == "report" or (point, name) == ("commit", "SIGSTOP"))
        else:
            expected = "done", ["a"]
        assert (found.state, written_locally(saga)) == expected, case


@using([THREADS])
async def test_an_old_attempt_neither_commits_nor_refuses(flow, triumvir_cluster):
    def older(path, answer):
        if "local" in answer[1]:
            answer[1]["local"]["at_millis"] -= DAY + 60_000
        return answer

    with gateway(triumvir_cluster.replicas[0], older) as (address, _):
        flow.stack.client = flow.stack.new_client([address])
        behind = Flow(flow.stack, flow.kind)
        behind.local("a", lambda step, stock: step.input or fail(Refused("no")))
        async with behind.working(1):
            for saga in await flow.start(1, True), await flow.start(2):
                found = await flow.until(saga, lambda found: found.error or found.state in ("done", "undone"))
                assert (found.state, "a day old" in found.error, written_locally(saga)) == ("running", True, [])


@using([THREADS, *ASYNC])
@pytest.mark.parametrize("needs_row_log", [False, True] if IS_MYSQL else [False])
async def test_expired_markers_go_and_needed_ones_stay(flow, monkeypatch, needs_row_log):
    if needs_row_log:
        # The shared server has no binary log.
        monkeypatch.setattr(
            "triumvir.registered.markers.READ_COMMITTED", "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1665"
        )
    now, other = int(time.time() * 1000), uuid.uuid4().hex
    # The expired ones need three batches.
    ages = [*[(flow.kind, 8)] * 1001, (flow.kind, 6), (other, 8)]
    rows = [f"('{uuid.uuid4()}', '{kind}', {now - days * DAY}, 's', 'd{days}', false, 'null')" for kind, days in ages]
    servers.query("stock", f"insert into triumvir_step values {','.join(rows)}")
    left = f"select step from triumvir_step where kind in ('{flow.kind}', '{other}') order by step"
    flow.local("a")
    async with flow.working():
        await flow.reaches(saga := await flow.start(), "done")
        await flow.until(saga, lambda _: len(servers.query("stock", left)) <= 3)
    assert servers.query("stock", left) == [("a",), ("d6",), ("d8",)]


def test_the_first_steps_create_the_table_if_they_may():
    def narrow():
        if IS_MYSQL:
            return pymysql.connect(**servers.PYMYSQL, database="orders")
        return psycopg.connect(dbname="orders", user="narrow")

    def elsewhere(step, orders):
        orders.cursor().execute("use stock" if IS_MYSQL else "set local search_path = ''")

    def declare(connect):
        order = Triumvir(databases={"not-a-participant": connect}).saga(kind)
        order.local("not-a-participant", timeout=LONG, pause_max=0.2)(elsewhere)
        return order

    kind = uuid.uuid4().hex
    servers.query("orders", "drop table if exists triumvir_step")
    if IS_MYSQL:
        # A test of `once` may have granted it.
        servers.query("orders", "grant create on orders.* to shop")
        servers.query("orders", "revoke create on orders.* from shop")
    sagas = [declare(narrow).start(number) for number in range(4)]
    with declare(narrow).working(1, lease=LONG):
        assert "in a migration" in servers.until(lambda: sagas[0].describe().error)
    with declare(lambda: servers.connect("orders")).working(4):
        assert [saga.wait(LONG) for saga in sagas] == ["done"] * 4
    assert servers.query("orders", "select count(*) from triumvir_step") == [(4,)]
    servers.query("orders", f"grant select, insert, delete on triumvir_step to {'shop' if IS_MYSQL else 'narrow'}")
    with (order := declare(narrow)).working(1):
        assert order.start(4).wait(LONG) == "done"


@using([stack for stack in LIBRARIES if not stack.is_async and ("session" in stack.name or stack is THREADS)])
async def test_a_thread_that_hangs_loses_its_locks(flow):
    gate, number, began = threading.Event(), next(servers.numbers), []

    async def work(step, stock):
        await flow.stack.write(stock, number)
        began.append(step)
        if len(began) == 1:
            gate.wait(LONG)

    flow.local("a", work, timeout=0.5)
    try:
        async with flow.working(1):
            await flow.reaches(saga := await flow.start(), "done")
    finally:
        gate.set()
        await flow.abandoned_runs_end()
    assert written_locally(saga) == ["a"]


@using([THREADS])
async def test_only_some_threads_that_hang_in_a_database_are_replaced(flow, monkeypatch, caplog):
    monkeypatch.setattr("triumvir.sagas.keeper.ABANDONED_IN_DATABASES", 1)
    gate = threading.Event()

    async def work(step, stock):
        gate.wait(LONG)

    flow.local("a", work, timeout=0.5)
    try:
        async with flow.working(1):
            await flow.until(await flow.start(), lambda _: "keeps its slot, because 1 other" in caplog.text)
    finally:
        gate.set()
        await flow.abandoned_runs_end()


if stacks.HAS_DJANGO:

    def test_the_hooks_of_django_run_after_a_commit_in_doubt(monkeypatch):
        lose_first_answer(monkeypatch, OSError)
        hooks, order = [], triumvir.django.client().saga(uuid.uuid4().hex)

        @order.local("stock", timeout=LONG)
        def a(step, stock):
            transaction.on_commit(lambda: hooks.append(1), using="stock")

        with order.working(1, lease=LONG):
            assert order.start(1).wait(LONG) == "done"
        assert hooks == [1]

    @pytest.mark.parametrize("clean", [True, False])
    def test_a_local_step_with_django(clean, monkeypatch):
        if not clean:
            doubt_each_commit(monkeypatch)
        hooks, order = [], triumvir.django.client().saga(uuid.uuid4().hex)

        def write(step, text, alias="stock"):
            with connections[alias].cursor() as cursor:
                cursor.execute(insertion(step, text))

        def swallow(step):
            with suppress(Exception), connections["stock"].cursor() as cursor:
                cursor.execute("select missing")

        def reconnect(step):
            connections["stock"].connect()
            write(step, "alone")

        def independent(step):
            with triumvir.django.client().independent():
                write(step, "joined")

        mistakes = {
            "was closed": reconnect,
            "one connection": independent,
            "outside the local step": triumvir.django.atomic("orders")(lambda step: write(step, "other", "orders")),
            "set_rollback": lambda step: transaction.set_rollback(True, "stock"),
            "the program went on": swallow,
            "Remove the commit": lambda step: connections["stock"].cursor().execute("commit"),
        }

        @order.local("stock", timeout=LONG, pause=0.001)
        def a(step, stock):
            assert stock is connections["stock"] and not transaction.get_autocommit("stock")
            write(step, "a")
            transaction.on_commit(lambda: hooks.append(written_locally(saga)), "stock")
            for atomic in transaction.atomic("stock"), triumvir.django.atomic():
                with suppress(OSError), atomic:
                    write(step, "inner")
                    transaction.on_commit(lambda: hooks.append("inner"), "stock")
                    raise OSError
            for mistake in [*mistakes.values()][step.failures :][:1]:
                mistake(step)

        a.undo(lambda step, stock: write(step, "-a"))
        order.local("stock", name="b", timeout=LONG)(lambda step, stock: write(step, "b") or fail(Refused("no")))
        saga = order.start(1)
        with order.working(1, lease=LONG):
            assert saga.wait(LONG) == "undone"
        errors = [one.error for one in saga.describe().failed]
        assert len(errors) == len(mistakes) and all(text in error for text, error in zip(mistakes, errors)), errors
        assert (written_locally(saga), hooks) == (["a", "-a"], [["a"]])
