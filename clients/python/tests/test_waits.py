"""Transactions that enter two databases in both orders all end, although they wait for each other."""

import asyncio
import os
import socket
import subprocess
import tempfile
import threading
from contextlib import ExitStack, nullcontext
from copy import copy
from pathlib import Path
from unittest import mock

import asyncpg
import psycopg
import pytest
import servers
import stacks
from django.db import connections
from gateway import gateway
from interpreter import together
from servers import DATABASES, IS_MYSQL, numbers
from stacks import at_once, done, entered
from test_contract import Order, OutOfStock, having

from triumvir import Conflict, background
from triumvir.django import atomic, client

# This is the default. Without turns, the lock timeouts of the transfers add up to more.
PATIENCE = 60
with_postgres = pytest.mark.skipif(IS_MYSQL, reason="PgBouncer is for PostgreSQL")
POOLER = """
[databases]
* = host={PGHOST} port={PGPORT} user={PGUSER}
[pgbouncer]
unix_socket_dir = {directory}
auth_type = any
pool_mode = transaction
default_pool_size = 3
query_wait_timeout = 0
# Older versions would pass the prepared statements of one client on to the next.
server_reset_query_always = 1
"""


@pytest.fixture
def pooler(triumvir_cluster, monkeypatch):
    """New connections of this process go through PgBouncer."""
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o777)
        (settings := Path(directory, "pgbouncer.ini")).write_text(POOLER.format(**os.environ, directory=directory))
        user = ["--user=nobody"] * (os.getuid() == 0)
        with subprocess.Popen(["/usr/sbin/pgbouncer", "--quiet", *user, settings]) as process:
            try:
                assert servers.until(lambda: is_listening(f"{directory}/.s.PGSQL.6432"))
                monkeypatch.setenv("PGHOST", directory)
                monkeypatch.setenv("PGPORT", "6432")
                monkeypatch.setattr("triumvir.sql.opening.FURTHER_TIMEOUT", 1)
                connections.close_all()
                yield
            finally:
                process.kill()


def is_listening(path):
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(path) == 0


def in_both_orders(stack, callers, holders, statement):
    """No caller enters its second database before `holders` of them are in their first. Returns the attempts."""
    is_django, has_met, inside = isinstance(stack, stacks.Django), threading.Event(), []

    def arrive():
        inside.append(True)
        if len(inside) >= holders:
            has_met.set()

    async def call(caller, first, second):
        async def finish(transaction):
            async with stack.at(transaction, second) as connection:
                await stack.execute(connection, statement(caller, second))

        async def program(transaction):
            async with stack.at(transaction, first) as connection:
                await stack.execute(connection, statement(caller, first))
                arrive()
                while stack.is_async and not has_met.is_set():
                    await asyncio.sleep(0.01)
                assert has_met.wait(PATIENCE)
                with atomic(second) if is_django else nullcontext():
                    await finish(transaction)

        if not is_django:
            return await stack.transact(program)
        try:
            atomic(first)(lambda: at_once(program(None)))()
        finally:
            connections.close_all()

    stack.run(together(stack, [call(one, *DATABASES[:: 1 if one % 2 else -1]) for one in range(callers)]))
    return len(inside)


@pytest.fixture
def stack(request, triumvir_cluster, monkeypatch):
    """A driver whose pools are large, and whose client is new and patient."""
    large = copy(request.param)
    large.size = 24
    large.open()
    for one in large.client, client():
        monkeypatch.setattr(one._cluster, "patience", PATIENCE)
        monkeypatch.setattr(one._cluster, "has_pooler", {})
    yield large
    large.close()
    assert servers.left_prepared() == []


def without_cache(name):
    return asyncpg.connect(database=name, statement_cache_size=0)


ASYNCPG = stacks.Asyncpg("asyncpg", without_cache)


@with_postgres
@having([*(one for one in stacks.REGISTERED if "asyncpg" not in one.name), ASYNCPG, *stacks.DJANGO])
def test_eight_callers_share_three_connections_of_a_pooler(pooler, stack):
    rows = [next(numbers) for _ in range(8)]
    assert in_both_orders(stack, 8, 6, lambda caller, _: f"insert into t values ({rows[caller]})") > 8
    assert servers.rows(rows[0], rows[-1]) == {database: {*rows} for database in DATABASES}


@with_postgres
@having(stacks.REGISTERED[:1])
def test_the_wait_for_the_first_database_ends_with_the_patience(pooler, stack):
    with ExitStack() as others:
        for _ in range(3):
            others.enter_context(servers.connect("orders")).execute("begin")
        with pytest.raises(Conflict, match="no free connection"):
            Order(stack).place(client=stack.new_client(patience=1))


@with_postgres
@having(stacks.REGISTERED[:2])
@pytest.mark.parametrize("first", ["set", "copy", "stream", "nothing"])
def test_any_first_use_of_a_connection_has_that_bound(pooler, stack, first):
    async def program(transaction):
        async with stack.at(transaction, "orders") as orders:
            while is_crowded and len(taken) < 3:
                taken.append(others.enter_context(servers.connect("orders")).execute("begin"))
            if first == "set":
                await stack.execute(orders, "set local work_mem = '8MB'")
            elif first == "copy":
                async with entered(orders.cursor().copy("copy t from stdin"), stack.is_async) as rows:
                    await done(rows.write_row([next(numbers)]))
            elif first == "stream":
                rows = orders.cursor().stream("select 1")
                assert ([row async for row in rows] if stack.is_async else [*rows]) == [(1,)]

    taken, is_crowded = [], False
    stack.run(stack.transact(program))
    stack.client._cluster.patience, is_crowded = 0.5, True
    with ExitStack() as others, pytest.raises(Conflict, match="no free connection"):
        stack.run(stack.transact(program))


@with_postgres
@having(stacks.REGISTERED[:3:2])
def test_a_block_sets_the_isolation_attribute_behind_a_pooler(pooler, stack):
    async def program(transaction):
        async with stack.at(transaction, "orders") as orders:
            orders.isolation_level = "SERIALIZABLE" if "psycopg2" in stack.name else psycopg.IsolationLevel.SERIALIZABLE
            return await stack.execute(orders, "show transaction_isolation")

    assert [stack.run(stack.transact(program)) for _ in range(2)] == ["serializable"] * 2


@with_postgres
@having([*stacks.BORROWED[:1], *stacks.REGISTERED[:5:4]])
def test_the_bound_hands_nothing_to_another_thread(pooler, stack):
    async def program(transaction):
        with mock.patch.object(background, "submit", wraps=background.submit) as submit:
            await Order(stack)(transaction)
        return submit.call_count

    assert 0 in [stack.run(stack.transact(program)) for _ in range(5)]


@having([stacks.REGISTERED[1], *stacks.DJANGO])
def test_transfers_in_both_directions_all_succeed(stack):
    for database in DATABASES:
        servers.query(database, "drop table if exists account")
        servers.query(database, "create table account as select 0 as balance")

    def book(caller, database):
        return f"update account set balance = balance {'+' if database == 'orders' else '-'} {2**caller}"

    assert in_both_orders(stack, 24, 2, book) > 24
    assert [servers.query(one, "select balance from account") for one in DATABASES] == [[(2**24 - 1,)], [(1 - 2**24,)]]


@having(stacks.REGISTERED[:2])
@pytest.mark.parametrize("answer", [None, (404, {"retry": "no"}), (502, {})])
def test_each_attempt_after_a_lock_timeout_has_a_turn_if_it_can(stack, triumvir_cluster, answer):
    timeout = "do $$begin raise sqlstate '55P03'; end$$"
    timeout = "signal sqlstate 'HY000' set mysql_errno = 1205" if IS_MYSQL else timeout
    taken, ended = {}, set()

    def note(path, asked):
        if path.startswith("/v1/turns/"):
            taken.update({path: (order.calls, asked["participants"])}) if asked else ended.add(path)
            return answer

    async def fail(orders):
        if order.calls == 2:
            await stack.execute(orders, timeout)
        raise Conflict("another reason") if order.calls < 4 else OutOfStock

    order = Order(stack, fail)
    with gateway(triumvir_cluster.replicas[0], instead=note) as (address, _):
        with pytest.raises(OutOfStock):
            order.place(client=stack.new_client([address], patience=PATIENCE))
        assert servers.until(lambda: ended == taken.keys())
    assert [*taken.values()] == [(2, ["orders", "stock"]), (3, ["orders", "stock"])]
