"""Databases that are registered with the client. test_contract.py has the cases that all blocks share."""

import asyncio
import contextvars
import os
import re
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, closing, contextmanager, nullcontext, suppress
from copy import copy
from dataclasses import replace
from functools import partial
from pathlib import Path

import psycopg
import pytest
import servers
import stacks
from gateway import post
from interpreter import together
from servers import IS_MYSQL, numbers
from test_contract import Order, OutOfStock, every, having, is_session, registered

from triumvir import Conflict, NotPrepared, Triumvir, steps
from triumvir.borrowed.snapshot import warned
from triumvir.cluster.exchange import Cluster
from triumvir.registered import held, independent, sources

one = having(stacks.REGISTERED[:1])
BARE = [stack for stack in stacks.REGISTERED if not isinstance(stack, stacks.Alchemy)]
SESSIONS = [stack for stack in stacks.REGISTERED if is_session(stack)]


def write(stack, database, number):
    async def work(transaction):
        async with stack.at(transaction, database) as handle:
            await stack.write(handle, number)

    return work


def before_commit(monkeypatch, look):
    """Looks before the first request of each commit. With carried votes, that is the one for the record."""

    def looking(usual):
        def request(cluster, work, *more):
            if work._id not in seen:
                seen.add(work._id)
                look(work)
            return usual(cluster, work, *more)

        return request

    seen = set()
    for name in ("record", "commit"):
        monkeypatch.setattr(Cluster, name, looking(getattr(Cluster, name)))


@registered
def test_a_database_is_entered_many_times_and_prepared_at_the_end(stack):
    async def program(transaction):
        await order(transaction)
        async with stack.at(transaction, "orders") as orders:
            await stack.transact(write(stack, "orders", order.second))
            assert await stack.execute(orders, f"select count(*) from t where n >= {order.number}") == 2
        assert servers.prepared() == []

    order = Order(stack)
    order.place(program)
    assert order.rows() == {"orders": {order.number, order.second}, "stock": {order.number}}


@having([*stacks.REGISTERED[:1], *stacks.DJANGO])
def test_a_late_commit_request_is_retried_with_ordinary_work(stack, monkeypatch, real_promise, offers):
    def be_late(work):
        parts.append("carried" if work._state.commit.voters else work.parts["orders"])
        if len(parts) == 1:
            assert servers.left_prepared() == []

    order, parts = Order(stack), []
    before_commit(monkeypatch, be_late)
    order.place()
    is_carried = stack.is_registered and servers.can_carry()
    assert parts == ["carried" if is_carried else {"prepared": IS_MYSQL or ["commit-follows"]}, {"prepared": True}]
    assert order.is_placed()


@pytest.mark.skipif(IS_MYSQL or bool(os.environ.get("WITHHOLD_OFFERS")), reason="it needs PostgreSQL's reason")
@having(stacks.REGISTERED[:1])
def test_the_votes_of_postgres_are_not_carried(stack, triumvir_cluster):
    async def program(transaction):
        await write(stack, "orders", next(numbers))(transaction)
        await write(stack, "stock", next(numbers))(transaction)
        return transaction.id

    def has_reason():
        # A new cluster may give another answer at first, and a client keeps that for a while.
        with closing(stack.new_client()) as client:
            txn = stack.run(stack.transact(program, client))
        _, described = post(triumvir_cluster.replicas[0], f"/v1/transactions/{txn}", None, "GET")
        assert not described["carried"]
        return "only in MariaDB" in (described["not_carried"] or "")

    assert servers.until(has_reason)


KILLED = """
import os, signal, sys
from functools import partial
import servers
from triumvir import Triumvir
from triumvir.cluster.exchange import Cluster

Cluster.record = Cluster.commit = lambda _, work, *__: work.prepared() and os.kill(os.getpid(), signal.SIGKILL)
with Triumvir(databases={one: partial(servers.connect, one) for one in servers.DATABASES}).begin() as transaction:
    for database in servers.DATABASES:
        with transaction.at(database) as handle:
            handle.cursor().execute(f"insert into t values ({sys.argv[1]})")
"""


def test_the_work_of_a_killed_application_is_rolled_back(triumvir_cluster):
    order = Order(None)
    killed = subprocess.run([sys.executable, "-c", KILLED, str(order.number)], cwd=Path(__file__).parent, check=False)
    assert killed.returncode == -signal.SIGKILL
    assert order.is_nowhere()


@every
def test_a_connection_to_another_database_is_refused_before_any_work(stack, monkeypatch):
    def swapped(cluster, participant, **options):
        return usual(cluster, {"orders": "stock", "stock": "orders"}[participant], **options)

    order, usual = Order(stack, pytest.fail), Cluster.check
    monkeypatch.setattr(Cluster, "check", swapped)
    with pytest.raises(NotPrepared, match=r"leads to another database.*database orders.*database stock.*URL"):
        order.place()
    assert order.calls <= 1
    assert servers.prepared() == []


@pytest.mark.skipif(not IS_MYSQL, reason="PostgreSQL has no markers")
def test_the_error_about_a_missing_table_of_markers_names_the_grant(triumvir_cluster):
    def work(transaction):
        with transaction.at("orders"):
            pytest.fail("the block has begun")

    client = Triumvir(databases={"orders": lambda: servers.connect("information_schema")})
    with pytest.raises(NotPrepared, match="may insert into triumvir_branch"):
        client.transact(work)
    client.close()


@pytest.mark.skipif(not IS_MYSQL, reason="PostgreSQL has no such setting")
def test_a_new_connection_whose_rollback_begins_a_transaction(triumvir_cluster):
    def connect():
        connection = servers.connect("orders")
        connection.query("SET completion_type = CHAIN")
        return connection

    def work(transaction):
        with transaction.at("orders") as orders:
            orders.cursor().execute(f"insert into t values ({number})")

    number, client = next(numbers), Triumvir(databases={"orders": connect})
    client.transact(work)
    client.close()
    assert (number,) in servers.query("orders", "select * from t")


def test_an_absent_identity_is_asked_for_again(triumvir_cluster, monkeypatch):
    def without_identity(cluster, participants):
        answer = yield from usual(cluster, participants)
        answer["participants"][0].pop("identity", None)
        return answer

    client, usual = Triumvir(), Cluster._begin
    with monkeypatch.context() as patch:
        patch.setattr(Cluster, "_begin", without_identity)
        assert not steps.run(client._cluster.check("orders")).identity
    assert servers.until(lambda: steps.run(client._cluster.check("orders")).identity)


@having([*stacks.REGISTERED[:1], *stacks.DJANGO])
@pytest.mark.parametrize("change", ["moved", "absent"])
def test_an_identity_that_is_old_or_absent_stops_nothing(stack, monkeypatch, change):
    def changed(cluster, participant, again=False):
        database = yield from usual(cluster, participant, again=again)
        if change == "moved":
            return database if again else replace(database, identity="the old one")
        return replace(database, query=None)

    order, usual = Order(stack), Cluster.check
    monkeypatch.setattr(Cluster, "check", changed)
    order.place()
    assert order.is_placed()


@pytest.fixture
def narrow(triumvir_cluster):
    """Connects as a user who may not read the server's identifier."""
    if IS_MYSQL:
        pytest.skip("the query needs no right there")

    def change(statements):
        for database in servers.DATABASES:
            with psycopg.connect(dbname=database, user="postgres") as connection:
                connection.execute(statements)

    right = "execute on function pg_control_system"
    change(f"grant {right} to app; revoke {right} from public; grant insert on t to narrow")
    yield lambda database: psycopg.connect(dbname=database, user="narrow")
    change(f"grant {right} to public; revoke insert on t from narrow")


@pytest.mark.parametrize("is_registered", [False, True])
def test_the_identity_is_checked_without_the_right_to_the_servers_identifier(narrow, monkeypatch, is_registered):
    @contextmanager
    def lent(transaction):
        with narrow(database) as orders, stacks.borrowed(transaction, "orders", orders):
            yield orders

    def block(transaction):
        return transaction.at("orders") if is_registered else lent(transaction)

    def from_before_the_revoke(cluster, participants):
        answer = yield from usual(cluster, participants)
        answer["participants"][0]["identity"]["query"] = "SELECT system_identifier::text FROM pg_control_system()"
        return answer

    def work(transaction):
        with block(transaction) as orders:
            reached.append(database)
            orders.execute(f"insert into t values ({number})")

    number, reached, usual, database = next(numbers), [], Cluster._begin, "orders"
    with closing(Triumvir(databases={"orders": lambda: narrow(database)} if is_registered else None)) as client:
        with monkeypatch.context() as patch:
            patch.setattr(Cluster, "_begin", from_before_the_revoke)
            steps.run(client._cluster.check("orders"))
        with pytest.raises(NotPrepared, match=r"orders: this user may not check.*pg_control_system"):
            client.transact(work)
        client.transact(work)
        database = "stock"
        with pytest.raises(NotPrepared, match="another database"):
            client.transact(work)
    assert servers.left_prepared() == []
    assert (reached, servers.rows(number, number)) == (["orders"], {"orders": {number}, "stock": set()})


@registered
@pytest.mark.parametrize("failure", ["error", "statement"])
def test_an_inner_transaction_is_a_savepoint(stack, failure):
    async def inner(orders):
        with pytest.raises(Exception, match=r"(?i)duplicate|sold out"):
            async with stack.inner(orders):
                await stack.write(orders, order.second)
                if failure == "error":
                    raise OutOfStock("sold out")
                await stack.write(orders, order.number)
        async with stack.inner(orders):
            await stack.execute(orders, "select 1")

    order = Order(stack, inner)
    order.place()
    assert order.is_placed()


@registered
@pytest.mark.parametrize("gives_up", [False, True])
def test_a_conflict_in_an_inner_transaction_retries_the_whole_work(stack, gives_up):
    async def with_own_retries(orders):
        for _ in range(3 * (order.calls == 1)):
            with suppress(Exception):
                async with stack.inner(orders):
                    tries.append(order.calls)
                    await stack.execute(orders, conflict)
        if gives_up and order.calls == 1:
            raise OutOfStock

    conflict = "do $$ begin raise serialization_failure; end $$"
    conflict = "signal sqlstate '40001' set mysql_errno = 1213" if IS_MYSQL else conflict
    order, tries = Order(stack, with_own_retries), []
    order.place()
    assert (tries, order.calls, order.is_placed()) == ([1], 2, True)


@having(SESSIONS)
def test_a_session_rolls_back_only_to_its_last_commit_and_never_another_block(stack):
    async def undecided(transaction):
        async with stack.at(transaction, "orders") as orders:
            await stack.write(orders, order.second)
            await stack.call(orders, "rollback")

    async def careless(orders):
        await stack.transact(undecided)
        await stack.call(orders, "commit")
        with pytest.raises(Exception, match=r"(?i)duplicate"):
            await stack.write(orders, order.number)
        await stack.call(orders, "rollback")
        await stack.call(orders, "close")

    order = Order(stack, careless)
    order.place()
    assert order.is_placed()


@having(BARE)
def test_a_rollback_that_would_undo_the_write_of_another_block_commits_nothing(stack):
    async def until(event):
        await asyncio.to_thread(event.wait) if stack.is_async else event.wait()

    async def one(transaction):
        async with stack.at(transaction, "orders") as orders:
            with suppress(OutOfStock):
                async with stack.inner(orders):
                    has_begun.set()
                    await until(has_written)
                    raise OutOfStock

    async def other(transaction):
        await until(has_begun)
        await order(transaction)
        has_written.set()

    order, has_begun, has_written = Order(stack), threading.Event(), threading.Event()
    with pytest.raises(NotPrepared, match="work of another thread or task"):
        order.place(lambda transaction: together(stack, [one(transaction), other(transaction)]))
    assert order.is_nowhere()


@having([stack for stack in BARE if not stack.is_async])
def test_a_cursor_is_closed_while_another_thread_runs_a_statement(stack):
    sleep = f"select {'sleep' if IS_MYSQL else 'pg_sleep'}(0.3)"

    async def closes(transaction):
        async with stack.at(transaction, "orders") as orders:
            while not has_slept.wait(0.01):
                orders.cursor().close()

    async def sleeps(transaction):
        try:
            async with stack.at(transaction, "orders") as orders:
                await stack.execute(orders, sleep)
        finally:
            has_slept.set()
        await order(transaction)

    order, has_slept = Order(stack), threading.Event()
    order.place(lambda transaction: together(stack, [closes(transaction), sleeps(transaction)]))
    assert order.is_placed()


@registered
def test_blocks_at_one_database_can_run_concurrently(stack):
    order = Order(stack)
    order.place(lambda t: together(stack, [order(t), write(stack, "orders", order.second)(t)]))
    assert order.rows() == {"orders": {order.number, order.second}, "stock": {order.number}}


@registered
def test_a_query_past_the_handle_is_refused(stack):
    async def stray(_):
        with pytest.raises(NotPrepared, match="would commit outside"):
            async with stack.stray("stock") as stock:
                await stack.write(stock, order.second)

    async def separate(_):
        with stack.client.independent():
            async with stack.stray("stock") as stock:
                await stack.execute(stock, "select 1")
                stack.autocommit or await stack.call(stock, "rollback")

    order = Order(stack, stray)
    with pytest.raises(NotPrepared, match="would commit outside"):
        order.place()
    assert order.is_nowhere()
    Order(stack, separate).place()


@having(stacks.REGISTERED + stacks.POOLS)
def test_a_write_on_a_connection_from_before_is_refused(stack):
    async def program():
        async with stack.stray("orders") as earlier:

            async def stray(transaction):
                async with stack.at(transaction, "orders"):
                    if not isinstance(stack, stacks.Alchemy):
                        reads.append(await stack.execute(earlier, "select 'a; delete b'"))
                    await stack.execute(earlier, f"/* mine */ insert into t values ({order.second})")

            reads = [await stack.execute(earlier, "select 1")]
            with pytest.raises(NotPrepared, match="would commit outside"):
                await stack.transact(stray)
            assert len(reads) == (1 if isinstance(stack, stacks.Alchemy) else 2)
            await stack.call(earlier, "commit")

    order = Order(stack)
    stack.run(program())
    assert order.is_nowhere()
    # A branch can use that connection.
    order.place()


@having(stacks.REGISTERED[:2])
@pytest.mark.parametrize("is_passed", [False, True])
def test_another_thread_or_task_joins_only_if_it_is_given_the_transaction(stack, is_passed):
    async def program(transaction):
        take = (lambda: stack.transact(order.take)) if stack.is_async else lambda: stack.run(stack.transact(order.take))
        call = (lambda: transaction.run(take)) if is_passed else take
        await write(stack, "orders", order.number)(transaction)
        if stack.is_async:
            return await asyncio.create_task(call())
        with ThreadPoolExecutor(1) as threads:
            threads.submit(contextvars.copy_context().run, call).result()

    order = Order(stack)
    with nullcontext() if is_passed else pytest.raises(NotPrepared, match="only inherited"):
        order.place(program)
    assert order.is_placed() if is_passed else order.is_nowhere()


@one
def test_a_transaction_can_name_its_databases(stack):
    order = Order(stack)
    decorate = stack.client.transaction(databases=["orders", "stock"])
    with pytest.raises(NotPrepared, match="names orders"):
        decorate(lambda transaction: stack.run(order.take(transaction)))()
    with pytest.raises(NotPrepared, match="names orders, stock"), stack.client.begin(databases=servers.DATABASES):
        pass
    decorate(lambda transaction: stack.run(order(transaction)))()
    assert order.is_placed()


@one
def test_a_later_block_cannot_change_the_terms_of_the_first(stack):
    for second in ({"isolation": "serializable"}, {"once": ("a", "b")}):
        with pytest.raises(ValueError, match="orders"), stack.client.begin() as transaction:
            with transaction.at("orders"):
                transaction.at("orders", **second)
    with pytest.raises(ValueError, match="not registered"), stack.client.begin() as transaction:
        transaction.at("keys")


@having([*stacks.REGISTERED[2:], *stacks.POOLS])
def test_pools_that_run_dry_cost_one_retry(stack, monkeypatch):
    def opposite(first, second, number):
        async def program(transaction):
            attempts.append(first)
            await write(small, first, number)(transaction)
            if first == "stock" and number in have_one:
                assert list(transaction._state.databases.reserve.spare) == ["orders"]
            if number not in have_one:
                have_one.append(number)
                await asyncio.to_thread(both.wait) if small.is_async else both.wait()
            await write(small, second, number)(transaction)

        return small.transact(program, client)

    monkeypatch.setattr(sources, "BRIEF_TIMEOUT", 0.1)
    small, order, both, have_one = copy(stack), Order(stack), threading.Barrier(2, timeout=90), []
    small.size, attempts = 1, []
    small.open()
    client = small.new_client(patience=600)
    small.run(together(small, [opposite("orders", "stock", order.number), opposite("stock", "orders", order.second)]))
    small.close()
    assert order.rows() == {database: {order.number, order.second} for database in servers.DATABASES}
    # The pools of psycopg2 never wait.
    assert isinstance(stack, stacks.Psycopg2Pool) or sorted(attempts) == ["orders", "stock", "stock"]


@having(stacks.REGISTERED[-2:])
@pytest.mark.parametrize("fails", [False, True])
def test_a_connection_that_was_taken_in_advance_goes_back_unused(stack, monkeypatch, fails):
    async def program(transaction):
        attempts.append(transaction)
        await order.take(transaction)
        if len(attempts) == 1:
            async with stack.alone("orders") as other:
                with stack.client.independent():
                    await stack.execute(other, "select 1")
                await write(stack, "orders", order.number)(transaction)
        if fails:
            raise OutOfStock

    monkeypatch.setattr(sources, "BRIEF_TIMEOUT", 0.01)
    stack = copy(stack)
    stack.size = 1
    stack.open()
    order, attempts = Order(stack), []
    with pytest.raises(OutOfStock) if fails else nullcontext():
        order.place(program, stack.new_client(patience=600))
    assert (len(attempts), list(attempts[1].parts)) == (2, [] if fails else ["stock"])
    assert servers.until(lambda: not stack.engines["orders"].pool.checkedout())
    stack.close()


@having([*stacks.REGISTERED[3:], *stacks.POOLS])
@pytest.mark.parametrize("how", ["transaction", "query"])
def test_independent_work_that_waits_for_the_connection_around_it_ends_with_an_error(stack, monkeypatch, caplog, how):
    async def audit(_):
        # Only now, because the patience also limits other waits.
        client._cluster.patience = 0
        with client.independent():
            if how == "transaction":
                return await stack.transact(write(stack, "orders", order.second), stack.new_client(patience=600))
            async with stack.alone("orders") as orders:
                await stack.write(orders, order.second)
                stack.autocommit or await stack.call(orders, "commit")

    async def attempt():
        async with stacks.entered(client.begin(), stack.is_async) as transaction:
            await order(transaction)

    monkeypatch.setattr(independent, "WARN_AFTER", 0.01)
    stack = copy(stack)
    stack.size = 1
    stack.open()
    client = stack.new_client()
    order = Order(stack, audit)
    with pytest.raises(Conflict, match="a pool of its own"):
        stack.run(attempt())
    assert "a pool of its own" in caplog.text
    assert order.rows() == {"orders": {order.second}, "stock": set()}
    stack.close()


@having([*stacks.REGISTERED, *stacks.POOLS])
def test_a_setting_does_not_survive_in_the_pool(stack):
    async def zone():
        async with stack.alone("orders") as orders:
            return await stack.execute(orders, "select @@time_zone" if IS_MYSQL else "show time zone")

    change = "set time_zone = '+03:00'" if IS_MYSQL else "set time zone 'Asia/Tokyo'"
    Order(stack, lambda orders: stack.execute(orders, change)).place()
    assert stack.run(zone()) not in ("+03:00", "Asia/Tokyo")


def test_a_connection_to_a_read_only_server_is_closed(triumvir_cluster):
    # The server is shared, so only this statement gets its error.
    write = "signal sqlstate 'HY000' set mysql_errno = 1290" if IS_MYSQL else "do $$begin raise sqlstate '25006'; end$$"
    orders = servers.connect("orders")
    client = Triumvir(databases={"orders": lambda: nullcontext(orders)})
    with pytest.raises(orders.Error), client.begin() as transaction, transaction.at("orders") as handle:
        handle.cursor().execute(write)
    assert not orders.open if IS_MYSQL else orders.closed


# The pool of asyncpg would reset the setting.
@having([stack for stack in stacks.REGISTERED + stacks.DJANGO if not isinstance(stack, stacks.AsyncpgPool)])
def test_a_session_that_has_become_read_only_is_replaced(stack):
    async def demote():
        async with stack.alone("orders") as orders:
            await stack.execute(orders, f"set session {'' if IS_MYSQL else 'characteristics as'} transaction read only")
            await stack.execute(orders, "commit")

    order = Order(stack)
    stack.run(demote())
    with pytest.raises(Exception, match=r"(?i)read.only"):
        order.place()
    order.place()
    assert order.is_placed()


@having(stacks.REGISTERED[:2])
def test_a_lender_ends_in_the_thread_or_task_that_has_entered_it(stack):
    @contextmanager
    def lent(database):
        token = lending.set(database)
        with stack.source(database) as connection:
            yield connection
        lending.reset(token)
        returned.append(database)

    @asynccontextmanager
    async def async_lent(database):
        token = lending.set(database)
        async with stack.source(database) as connection:
            yield connection
        lending.reset(token)
        returned.append(database)

    lending, returned, lend = contextvars.ContextVar("lending"), [], async_lent if stack.is_async else lent
    Order(stack).place(client=stack.new_client(databases={one: partial(lend, one) for one in servers.DATABASES}))
    assert returned == list(servers.DATABASES)


@one
def test_a_step_of_a_saga_enters_a_database_twice(stack):
    order, sagas = Order(stack), stack.client.saga(f"registered-{next(numbers)}")

    @sagas.step
    def place(step):
        stack.run(order(step))
        stack.run(write(stack, "orders", order.second)(step))

    with stack.client.begin() as transaction, transaction.at("stock"):
        saga = sagas.start(1)
    with sagas.working(1):
        assert saga.wait() == "done"
    assert order.rows() == {"orders": {order.number, order.second}, "stock": {order.number}}


if not IS_MYSQL:

    @registered
    def test_a_local_setting_ends_with_its_inner_transaction(stack):
        async def switch(orders):
            text = "select set_config({}, 'acme', true)"
            if isinstance(stack, stacks.Alchemy):
                await stacks.done(orders.execute(stacks.sqlalchemy.text(text.format(":a")), {"a": "app.tenant"}))
            elif isinstance(stack, stacks.Asyncpg):
                await orders.execute(text.format("$1"), "app.tenant")
            else:
                await stacks.done(orders.cursor().execute(text.format("%s"), ["app.tenant"]))
            for setting in ("search_path = nowhere", "app.new = 1", "role narrow"):
                await stack.execute(orders, f"set local {setting}")

        def now(orders):
            found = (f"current_setting('{name}', true)" for name in ("app.tenant", "app.new", "search_path"))
            return stack.execute(orders, f"select concat(current_user, {', '.join(found)})")

        async def program(transaction):
            async with stack.at(transaction, "orders") as orders:
                await stack.execute(orders, r"set local app.tenant = 'it''s 100% a\b'")
                before = await now(orders)
                async with stack.inner(orders):
                    async with stack.savepoint(orders):
                        await switch(orders)
                    assert await now(orders) == "narrowacme1nowhere"
                assert await now(orders) == before
            async with stack.at(transaction, "orders") as orders:
                is_session(stack) or await stack.execute(orders, "begin")
                await switch(orders)
                await stack.call(orders, "commit") if is_session(stack) else await stack.execute(orders, "commit")
                assert await now(orders) == before

        Order(stack).place(program)

    @having(stacks.REGISTERED[:2])
    def test_the_databases_are_prepared_in_parallel(stack):
        async def program(transaction):
            for database in servers.DATABASES:
                async with stack.at(transaction, database) as handle:
                    await stack.execute(handle, "set local lock_timeout = '10min'")
                    await stack.execute(handle, f"insert into late values ({number})")

        def both_wait():
            waiting = "select 1 from pg_stat_activity where wait_event_type = 'Lock' and query ~ 'PREPARE TRANS'"
            return len(servers.query("orders", waiting)) == 2

        number = next(numbers)
        with servers.connect("orders") as orders, servers.connect("stock") as stock, ThreadPoolExecutor(1) as threads:
            for holder in (orders, stock):
                holder.execute(f"begin; insert into late values ({number})")
            placed = threads.submit(Order(stack).place, program)
            try:
                assert servers.until(both_wait)
            finally:
                orders.rollback()
                stock.rollback()
            placed.result()

    @having(stacks.REGISTERED[:2])
    def test_a_prepare_that_ends_after_the_abort_is_rolled_back(stack, monkeypatch):
        async def program(transaction):
            tasks.append(stack.is_async and asyncio.current_task())
            await order(transaction)
            async with stack.at(transaction, "stock") as stock:
                await stack.execute(stock, "set local lock_timeout = '10min'")
                await stack.execute(stock, f"insert into late values ({order.number})")

        def expire(*_):
            raise KeyboardInterrupt

        def interrupt():
            waiting = "select 1 from pg_stat_activity where wait_event_type = 'Lock' and query ~ 'PREPARE TRANS'"
            servers.until(lambda: servers.prepared() and servers.query("orders", waiting))
            if stack.is_async:
                stack.loop.call_soon_threadsafe(tasks[0].cancel)
            else:
                signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

        def abort(cluster, txn, *rest):
            aborts.append((yield from usual(cluster, txn, *rest)))

        async def until(probe):
            await asyncio.to_thread(servers.until, probe) if stack.is_async else servers.until(probe)

        order, tasks, aborts, usual = Order(stack), [], [], Cluster.abort
        monkeypatch.setattr(Cluster, "abort", abort)
        monkeypatch.setattr(held, "SHIELD_SECONDS", 0.1)
        monkeypatch.setattr("triumvir.steps.SHIELD_SECONDS", 600)
        monkeypatch.setattr("triumvir.base.ABORT_PATIENCE", 600)
        signal.signal(signal.SIGUSR1, expire)
        with servers.connect("stock") as holder, ThreadPoolExecutor(1) as threads:
            holder.execute(f"begin; insert into late values ({order.number})")
            threads.submit(interrupt)
            with pytest.raises((KeyboardInterrupt, asyncio.CancelledError)):
                order.place(program)
            assert aborts == ["aborted"]
            holder.rollback()
        stack.run(until(lambda: len(aborts) == 2))
        assert aborts == ["aborted", "aborted"]
        assert order.is_nowhere()

    @having([stack for stack in stacks.REGISTERED if stack.is_async])
    @pytest.mark.parametrize("when", ["begin", "statement", "between"])
    def test_an_inner_transaction_that_times_out_is_rolled_back(stack, when, monkeypatch):
        def ask(branch, statement):
            found = yield from usual(branch, statement)
            if when == "begin" and statement.startswith("SAVEPOINT"):
                yield wait()
            return found

        async def wait():
            asyncio.current_task().cancel()
            await asyncio.sleep(600)

        def cancel(task):
            sleeping = f"select 1 from pg_stat_activity where wait_event = 'PgSleep' and query ~ ', {order.number}$'"
            servers.until(lambda: servers.query("orders", sleeping))
            stack.loop.call_soon_threadsafe(task.cancel)

        async def timed(orders):
            with suppress(asyncio.CancelledError):
                async with stack.inner(orders):
                    await stack.write(orders, order.second)
                    if when != "statement":
                        await wait()
                    threading.Thread(target=cancel, args=[asyncio.current_task()]).start()
                    await stack.execute(orders, f"select pg_sleep(80), {order.number}")

        order, usual = Order(stack, timed), held.Held.ask
        monkeypatch.setattr(held.Held, "ask", ask)
        is_lost = when == "statement" and isinstance(stack, stacks.Alchemy)
        with pytest.raises(NotPrepared, match="was interrupted") if is_lost else nullcontext():
            order.place()
        assert order.is_nowhere() if is_lost else order.is_placed()

    @one
    def test_autocommit_cannot_be_switched_on_before_the_first_statement(stack):
        order = Order(stack)
        with pytest.raises(NotPrepared, match="autocommit was"), stack.client.begin() as transaction:
            with transaction.at("orders") as orders:
                orders.autocommit = True
                with orders.cursor().copy("copy t from stdin") as rows:
                    rows.write_row([order.number])
        assert order.is_nowhere()

    @one
    def test_a_cursor_past_the_handle_cannot_commit_after_a_stray_rollback(stack):
        async def careless(orders):
            orders.rollback()
            psycopg.ClientCursor(orders).execute(f"insert into t values ({order.second})")

        order = Order(stack, careless)
        with pytest.raises(NotPrepared, match="by a rollback"):
            order.place()
        assert order.is_nowhere()

    @having(stacks.REGISTERED[:2])
    @pytest.mark.parametrize("texts", ["rollback, write", "rollback, write, commit", "write, commit"])
    @pytest.mark.parametrize("is_first", [False, True])
    def test_a_cursor_that_is_made_by_hand_commits_nothing_alone(stack, texts, is_first):
        async def program(transaction):
            async with stack.at(transaction, "orders") as orders:
                is_first or await stack.write(orders, order.number)
                cursor = (psycopg.AsyncClientCursor if stack.is_async else psycopg.ClientCursor)(orders)
                for text in texts.replace("write", f"insert into t values ({order.second})").split(", "):
                    await stacks.done(cursor.execute(text))

        order = Order(stack)
        with pytest.raises(Exception, match=r"by a rollback|COMMIT inside"):
            order.place(program)
        assert order.is_nowhere()

    @pytest.mark.parametrize("autocommit", [False, True])
    @pytest.mark.parametrize("level", [None, psycopg.IsolationLevel.SERIALIZABLE])
    def test_psycopg_keeps_its_settings_and_has_no_autocommit_in_a_block(triumvir_cluster, autocommit, level):
        with psycopg.connect(dbname="orders", autocommit=autocommit) as orders:
            orders.isolation_level = level
            with Triumvir(databases={"orders": lambda: nullcontext(orders)}).begin() as transaction:
                with transaction.at("orders") as handle:
                    found = handle.execute("select current_setting('transaction_isolation')").fetchone()
                    assert found == ("serializable" if level else "read committed",)
                    assert not orders.autocommit
            assert (orders.autocommit, orders.info.transaction_status.name) == (autocommit, "IDLE")

    LOCK = "lock table t in share mode"

    @having([*stacks.BORROWED, *stacks.REGISTERED])
    @pytest.mark.parametrize("how", ["first", "option", "late"])
    def test_lock_table_never_reads_old_data_silently(stack, how, caplog):
        async def program(transaction):
            options = {"isolation": "repeatable read", "lock": LOCK if how == "option" else ()}
            async with stack.at(transaction, "orders", **options) as orders:
                if how == "late":
                    await stack.execute(orders, "select 1")
                elif isinstance(stack, stacks.Alchemy):
                    # A session begins only with its first statement.
                    await stack.execute(orders, "set local lock_timeout = '77s'")
                async with stack.savepoint(orders):
                    if how != "option":
                        servers.query("orders", f"insert into t values ({number})")
                    await stack.execute(orders, LOCK)
                    return await stack.execute(orders, f"select count(*) from t where n = {number}")

        number = next(numbers)
        is_refused = how == "late" and stack.is_registered
        is_late = how == "late"
        warned.clear()
        with pytest.raises(NotPrepared, match="option `lock`") if is_refused else nullcontext():
            assert Order(stack).place(program) == (how == "first" and not is_late)
        assert ("option `lock`" in caplog.text) == (is_late and not is_refused)

    @having(stacks.BORROWED)
    @pytest.mark.parametrize("then", ["nothing", "commit", "failed lock"])
    def test_a_block_that_begins_with_locks_keeps_its_settings_and_its_guard(stack, then):
        async def program(transaction):
            async with stack.at(transaction, "orders", isolation="repeatable read") as orders:
                await stack.execute(orders, "set local lock_timeout = '77s' -- a comment")
                await stack.execute(orders, "lock table late")
                servers.query("orders", f"insert into t values ({order.second})")
                with suppress(Exception):
                    async with stack.savepoint(orders):
                        await stack.execute(orders, "lock table missing" if then == "failed lock" else LOCK)
                assert await stack.execute(orders, f"select count(*) from t where n = {order.second}") == 1
                assert await stack.execute(orders, "show lock_timeout") == "77s"
                assert await stack.execute(orders, "show transaction_isolation") == "repeatable read"
                await stack.write(orders, order.number)
                if then == "commit":
                    await stack.execute(orders, "commit")

        order = Order(stack)
        with pytest.raises(NotPrepared, match="COMMIT inside") if then == "commit" else nullcontext():
            order.place(program)
        assert (order.number in order.rows()["orders"]) == (then != "commit")

    def test_lock_table_at_the_default_level_of_the_server(triumvir_cluster):
        @contextmanager
        def block(**options):
            orders = psycopg.connect(dbname="orders", options=r"-c default_transaction_isolation=repeatable\ read")
            old = orders.cursor()
            with (
                closing(orders),
                Triumvir().begin() as transaction,
                stacks.borrowed(transaction, "orders", orders, **options),
            ):
                yield orders, old

        first, unseen, ignored = next(numbers), next(numbers), next(numbers)
        with block() as (orders, _):
            servers.query("orders", f"insert into t values ({first})")
            orders.execute(LOCK)
            assert orders.execute("select from t where n = %s", [first]).rowcount == 1
        with block() as (orders, old):
            old.execute("insert into t values (%s)", [unseen])
            orders.execute(LOCK)
        with pytest.raises(NotPrepared, match="has failed"), block() as (orders, _):
            with pytest.raises(psycopg.errors.UndefinedTable):
                orders.execute("lock table missing")
        with pytest.raises(NotPrepared, match="option `lock`"), block() as (orders, _):
            orders.execute(f"{LOCK}; insert into t select {ignored} from t limit 1")
        with pytest.raises(NotPrepared, match="option `lock`"), block(once=("locks", str(ignored))) as (orders, _):
            orders.execute(LOCK)
            orders.execute("select from t")
        assert servers.left_prepared() == []
        assert servers.rows(first, ignored)["orders"] == {first, unseen}

    @having(stacks.DJANGO)
    @pytest.mark.parametrize("how", ["first", "option"])
    def test_django_locks_a_table_before_the_snapshot(stack, how, caplog):
        number, lock = next(numbers), {"orders": LOCK} if how == "option" else {}
        warned.clear()
        with stacks.connections["orders"].cursor() as cursor:
            with stacks.triumvir.django.atomic("orders", isolation="repeatable read", lock=lock):
                if how == "first":
                    servers.query("orders", f"insert into t values ({number})")
                with stacks.plain.atomic("orders"):
                    cursor.execute(LOCK)
                    cursor.execute("select from t where n = %s", [number])
                    assert cursor.rowcount == (how == "first")
        assert "option `lock`" not in caplog.text

    def test_the_driver_of_the_manual(shop, triumvir_cluster):
        page = (Path(__file__).parents[3] / "docs/use/drivers-python.md").read_text()
        exec(re.findall(r"```python\n(.*?)```", page, re.S)[0], {})
        assert (shop.orders(), shop.books()) == ([1], 9)


def test_a_function_can_lend_a_connection_that_stays_open(triumvir_cluster):
    orders = servers.connect("orders")
    with Triumvir(databases={"orders": lambda: nullcontext(orders)}).begin() as transaction:
        with transaction.at("orders") as handle:
            assert isinstance(handle, type(orders))
    # MariaDB requires the end of the session.
    assert IS_MYSQL or not orders.closed


def test_a_connection_cannot_be_registered():
    with pytest.raises(TypeError, match="register a pool"):
        Triumvir(databases={"orders": servers.auditor("orders")})
