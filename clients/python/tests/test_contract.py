"""The cases of docs/use/contract.md, by their numbers, with each driver.

Those that do not depend on the driver run with all only in the long run, which sets TRIUMVIR_PROGRAMS.
"""

import asyncio
import datetime
import os
import signal
import sys
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from copy import copy
from decimal import Decimal
from functools import partial

import pytest
import servers
import stacks
from conftest import away, stopped
from django.core.handlers.base import BaseHandler
from django.db.backends.base.base import BaseDatabaseWrapper
from gateway import gateway, post
from servers import IS_MYSQL, numbers
from stacks import done

from triumvir import AsyncTriumvir, Conflict, NotPrepared, Refused, Triumvir, Unavailable, sql
from triumvir.borrowed.branch import Loan


def having(chosen):
    return pytest.mark.parametrize("stack", chosen, ids=lambda stack: stack.name, indirect=True)


def sample(chosen):
    """Of these, two libraries, of which one has asyncio if the server has such a one."""
    usual = stacks.REGISTERED[:2]
    return [stack for stack in chosen if stack in usual or "TRIUMVIR_PROGRAMS" in os.environ]


every = having(stacks.ALL)
few = having(sample(stacks.ALL))
# Django has its own code for nested calls, and for the end of a transaction.
few_and_django = having([one for one in stacks.ALL if one in sample(stacks.ALL) or isinstance(one, stacks.Django)])
# Django has no blocks for single databases. test_django.py has its forms.
with_blocks = having(stacks.DRIVERS)
few_with_blocks = having(sample(stacks.DRIVERS))
registered = having(stacks.REGISTERED)
ALCHEMY = [stack for stack in stacks.DRIVERS if isinstance(stack, stacks.Alchemy)]
SESSIONS = [stack for stack in ALCHEMY if stack.with_session]


def is_session(stack):
    return getattr(stack, "with_session", False)


@pytest.fixture(scope="module", autouse=True)
def stopped_early(triumvir_cluster):
    """The cluster takes long to call a participant away. Other tests run meanwhile."""
    with stopped(triumvir_cluster, "spare"):
        yield


class OutOfStock(Exception):
    pass


class Order:
    """A row in each database, and what the test does after the first one."""

    def __init__(self, stack, careless=None):
        self.stack, self.careless, self.number, self.calls = stack, careless, next(numbers), 0
        self.second = next(numbers)

    async def __call__(self, transaction):
        self.calls += 1
        async with self.stack.at(transaction, "orders") as orders:
            await self.stack.write(orders, self.number)
            if self.careless:
                await self.careless(orders)
        await self.take(transaction)

    async def take(self, transaction):
        async with self.stack.at(transaction, "stock") as stock:
            await self.stack.write(stock, self.number)

    def place(self, program=None, client=None):
        return self.stack.run(self.stack.transact(program or self.__call__, client))

    def rows(self):
        assert servers.left_prepared() == []
        return servers.rows(self.number, self.second)

    def is_placed(self):
        return self.rows() == {"orders": {self.number}, "stock": {self.number}}

    def is_nowhere(self):
        return self.rows() == {"orders": set(), "stock": set()}


@every
@pytest.mark.parametrize("form", ["method", "text"])
def test_01_a_commit_in_the_block(stack, form):
    order = Order(stack, lambda c: stack.call(c, "commit") if form == "method" else stack.execute(c, "commit"))
    if is_session(stack) and form == "method":
        order.place()
        assert order.is_placed()
        return
    with pytest.raises(NotPrepared, match=r"orders.*: .*(COMMIT|commit)"):
        order.place()
    assert order.is_nowhere()


@every
@pytest.mark.parametrize("form", ["method", "text"])
@pytest.mark.parametrize("then", ["nothing", "write", "write and commit"])
def test_02_a_rollback_in_the_block(stack, form, then):
    async def get_or_create(orders):
        await (stack.call(orders, "rollback") if form == "method" else stack.execute(orders, "rollback"))
        if "write" in then:
            await stack.write(orders, order.second)
        if "commit" in then:
            await stack.call(orders, "commit")

    order = Order(stack, get_or_create)
    if is_session(stack) and form == "method":
        order.place()
        assert order.rows() == {"orders": {order.second} if "write" in then else set(), "stock": {order.number}}
        return
    with pytest.raises(NotPrepared, match=r"orders.*: .*(ROLLBACK|rollback|COMMIT)"):
        order.place()
    assert order.is_nowhere()


@every
def test_02_a_rollback_before_an_error_of_the_application_keeps_that_error(stack):
    async def refuse(orders):
        await stack.call(orders, "rollback")
        raise OutOfStock

    order = Order(stack, refuse)
    with pytest.raises(OutOfStock):
        order.place()
    assert order.is_nowhere()


if not IS_MYSQL:  # Only there does a block adopt the open transaction of Django.

    @having(stacks.BORROWED)
    @pytest.mark.parametrize("form", ["method", "text"])
    def test_02_a_connection_that_has_read_before_the_block(stack, form):
        async def program(transaction):
            async with stack.alone("orders") as orders:
                await stack.begin(orders)
                with stacks.borrowed(transaction, "orders", orders):
                    await stack.write(orders, order.number)
                    await send(orders, "rollback")
                    await stack.write(orders, order.second)
                    await send(orders, "commit")

        order, send = Order(stack), stack.call if form == "method" else stack.execute
        with pytest.raises(NotPrepared, match="rollback"):
            order.place(program)
        assert order.is_nowhere()

    @having(stacks.BORROWED)
    def test_03_a_connection_is_in_one_block_at_a_time(stack):
        async def program(transaction):
            async with stack.at(transaction, "orders") as orders:
                await stack.write(orders, order.number)
                with stacks.borrowed(transaction, "stock", orders):
                    pass

        order = Order(stack)
        with pytest.raises(NotPrepared, match="same connection"):
            order.place(program)
        assert order.is_nowhere()


@having(ALCHEMY)
def test_03_a_connection_that_is_closed_in_its_block_serves_nobody_else(stack):
    other = next(numbers)

    async def program(transaction):
        async with stack.alone("orders") as bystander:
            with pytest.raises(NotPrepared, match="close"):
                async with stack.at(transaction, "orders") as orders:
                    await stack.write(orders, order.number)
                    await stack.call(orders, "close")
            with stack.client.independent():
                # It would get the block's connection if that were back in the pool.
                async with stack.alone("orders") as taker:
                    await stack.write(taker, other)
                    await stack.call(taker, "commit")
                await stack.execute(bystander, "select 1")

    order = Order(stack)
    with pytest.raises(NotPrepared):
        order.place(program)
    assert order.is_nowhere()
    assert servers.rows(other, other)["orders"] == {other}


@every
@pytest.mark.parametrize("before", ["success", "failure", "mistake"])
def test_04_and_06_the_connection_goes_back_as_it_came(stack, before):
    async def fail(orders):
        if before == "mistake":
            await stack.execute(orders, "rollback")
        if before != "success":
            raise OutOfStock

    async def use():
        async with stack.alone("orders") as orders:
            await stack.write(orders, number)
            timeout = await stack.execute(
                orders, "select @@innodb_lock_wait_timeout" if IS_MYSQL else "show lock_timeout"
            )
            if not stack.autocommit:
                await stack.call(orders, "rollback")
            return str(timeout)

    order, number = Order(stack, fail), next(numbers)
    with suppress(OutOfStock, NotPrepared):
        order.place()
    assert order.is_placed() if before == "success" else order.is_nowhere()
    assert stack.run(use()) == ("50" if IS_MYSQL else "0")
    assert servers.rows(number, number)["orders"] == ({number} if stack.autocommit else set())


@having(SESSIONS)
def test_05_a_session_that_reaches_two_databases(stack):
    async def elsewhere(session):
        engine = stack.engines["stock"]
        bind = {"bind": getattr(engine, "sync_engine", engine)}
        for _ in range(2):
            with pytest.raises(NotPrepared, match="would commit outside"):
                await done(
                    session.execute(
                        stacks.sqlalchemy.text(f"insert into t values ({order.second})"), None, bind_arguments=bind
                    )
                )

    order = Order(stack, elsewhere)
    with pytest.raises(NotPrepared, match="would commit outside"):
        order.place()
    assert order.is_nowhere()


@with_blocks
def test_07_the_isolation_level(stack):
    async def program(transaction):
        async with stack.at(transaction, "orders", isolation="serializable") as orders:
            if not IS_MYSQL:
                return await stack.execute(orders, "show transaction_isolation")
            # At this level, a plain read locks the row.
            await stack.execute(orders, f"select n from t where n = {order.number}")
            with pytest.raises(Exception, match=r"1205|3572"):
                servers.query("orders", f"select n from t where n = {order.number} for update nowait")
            return "serializable"

    order = Order(stack)
    order.place()
    assert order.place(program) == "serializable"


SERIALIZABLE = "set transaction isolation level serializable"


@every
def test_07_the_first_statement_sets_the_level(stack):
    async def program(transaction):
        async with stack.at(transaction, "orders") as orders:
            await stack.execute(orders, SERIALIZABLE)
            await stack.write(orders, order.second)
            if not IS_MYSQL:
                assert await stack.execute(orders, "show transaction_isolation") == "serializable"
                return
            await stack.execute(orders, f"select n from t where n = {order.number}")
            with pytest.raises(Exception, match=r"1205|3572"):
                servers.query("orders", f"select n from t where n = {order.number} for update nowait")

    order = Order(stack)
    if IS_MYSQL:
        servers.query("orders", f"insert into t values ({order.number})")
    order.place(program)
    assert order.second in order.rows()["orders"]


@having([*sample(stacks.ALL), *stacks.DJANGO])
@pytest.mark.parametrize("is_seen", [True, False])
def test_07_a_level_after_a_write_is_refused(stack, is_seen):
    async def program(transaction):
        async with stack.at(transaction, "orders") as orders:
            # Below Django's connection is the driver's.
            await stack.write(orders if is_seen or stack not in stacks.DJANGO else orders.connection, order.number)
            await stack.execute(orders, SERIALIZABLE)

    order = Order(stack)
    with pytest.raises(NotPrepared, match="option `isolation`"):
        order.place(program)
    assert order.is_nowhere()


@having(stacks.DJANGO)
def test_django_replaces_a_connection_that_was_lost_before_the_block(stack):
    with suppress(Exception), stacks.connections["orders"].cursor() as cursor:
        cursor.execute("kill connection_id()" if IS_MYSQL else "select pg_terminate_backend(pg_backend_pid())")
    order = Order(stack)
    order.place()
    assert order.is_placed()


if IS_MYSQL:  # For PostgreSQL, see test_django_adoption.py.

    @having(stacks.DJANGO)
    def test_an_open_block_of_django_cannot_become_an_xa_transaction(stack):
        number = next(numbers)
        with stacks.plain.atomic("orders"):
            stacks.connections["orders"].cursor().execute(f"insert into t values ({number})")
            with pytest.raises(RuntimeError, match="only PostgreSQL"), stacks.triumvir.django.atomic():
                pass
        assert servers.rows(number, number) == {"orders": {number}, "stock": set()}


@having(stacks.DJANGO)
def test_a_cursor_of_django_outlasts_a_block(stack):
    order = Order(stack)
    with stacks.connections["orders"].cursor() as cursor:
        cursor.execute("select 1 union select 2")
        assert cursor.fetchone() == (1,)
        order.place()
        assert cursor.fetchone() == (2,)
        with stacks.triumvir.django.atomic("orders"):
            cursor.execute(f"insert into t values ({order.second})")
        assert order.second in order.rows()["orders"]


@having(stacks.DJANGO)
@pytest.mark.parametrize("calls", ["close", "connect", "close connect"])
def test_django_keeps_its_session_in_a_block(stack, calls):
    async def careless(orders):
        for name in calls.split():
            with suppress(NotPrepared):
                getattr(orders, name)()
        if "connect" in calls:
            with suppress(Exception):
                await stack.write(orders, order.second)
            raise OutOfStock

    order = Order(stack, careless)
    with pytest.raises(OutOfStock) if "connect" in calls else pytest.raises(NotPrepared, match="was closed"):
        order.place()
    assert order.is_nowhere()


@few_and_django
def test_08_a_nested_call_joins(stack):
    async def program(transaction):
        await stack.transact(order.take)
        async with stack.at(transaction, "orders") as orders:
            await stack.write(orders, order.number)
        attempts.append(transaction.id)
        if len(attempts) == 1:
            raise Conflict("the first attempt fails")

    order, attempts = Order(stack), []
    order.place(program)
    assert len(attempts) == 2
    assert order.is_placed()


@few_with_blocks
def test_08_an_independent_call_commits_by_itself(stack):
    async def program(transaction):
        with stack.client.independent():
            await stack.transact(order.__call__)
        raise OutOfStock

    order = Order(stack)
    with pytest.raises(OutOfStock):
        order.place(program)
    assert order.is_placed()


@with_blocks
@pytest.mark.parametrize("savepoint", [False, True])
def test_09_the_error_of_a_block_is_caught(stack, savepoint):
    async def program(transaction):
        with suppress(OutOfStock):
            async with stack.at(transaction, "orders", savepoint=savepoint) as orders:
                await stack.write(orders, order.second)
                raise OutOfStock
        await (order(transaction) if savepoint else order.take(transaction))

    order = Order(stack)
    with nullcontext() if savepoint else pytest.raises(NotPrepared, match="block at orders has failed with OutOfStock"):
        order.place(program)
    assert order.is_placed() if savepoint else order.is_nowhere()


@every
@pytest.mark.parametrize("savepoint", [False, True])
def test_09_the_error_of_a_statement_is_caught(stack, savepoint):
    async def duplicate(orders):
        with pytest.raises(Exception, match=r"(?i)duplicate"):
            async with stack.savepoint(orders) if savepoint else nullcontext():
                await stack.write(orders, order.number)

    # In MariaDB and MySQL, each statement on a connection of Django has a savepoint of its own.
    order, goes_on = Order(stack, duplicate), savepoint or (IS_MYSQL and not stack.is_registered)
    with nullcontext() if goes_on else pytest.raises(NotPrepared, match="has failed"):
        order.place()
    assert order.is_placed() if goes_on else order.is_nowhere()


def test_10_functions_of_the_wrong_kind(triumvir_cluster):
    async def coroutine(transaction):
        pass

    def generator(transaction):
        yield

    async def async_generator(transaction):
        yield

    for client, function in [(Triumvir(), coroutine), (Triumvir(), generator), (AsyncTriumvir(), async_generator)]:
        with pytest.raises(TypeError, match="after th"):
            client.transaction(function)
        with pytest.raises(TypeError, match="after th"):
            asyncio.run(done(client.transact(lambda transaction, function=function: function(transaction))))
    with pytest.raises(TypeError, match="no `async def`"):
        asyncio.run(AsyncTriumvir().transact(lambda transaction: None))


def test_10_methods(triumvir_cluster):
    class Shop:
        @Triumvir().transaction
        def place(self, transaction, number):
            return self, transaction.parts, number

        @AsyncTriumvir().transaction
        async def place_soon(self, transaction, work):
            return self, transaction.parts, work

    shop = Shop()
    assert shop.place(1) == asyncio.run(shop.place_soon(work=1)) == (shop, {}, 1)


@few_with_blocks
def test_11_the_transaction_is_used_after_its_end(stack):
    async def leave(transaction):
        return transaction

    async def unfinished(transaction):
        blocks.append(stack.at(transaction, "orders"))
        await stack.write(await blocks[0].__aenter__(), order.number)
        await order.take(transaction)

    order, blocks = Order(stack), []
    ended = order.place(leave)
    with pytest.raises(NotPrepared, match="has ended"):
        stack.run(order(ended))
    with pytest.raises(NotPrepared, match="has ended"):
        ended.add("keys", operations=[])
    with pytest.raises(NotPrepared, match="ends before the block at orders"):
        order.place(unfinished)
    with pytest.raises(NotPrepared, match="has ended"):
        stack.run(blocks[0].__aexit__(None, None, None))
    assert order.is_nowhere()


@few_and_django
def test_12_the_commit_is_interrupted(stack, triumvir_cluster, caplog):
    class Timeout(Exception):
        pass

    def expire(*_):
        raise Timeout

    def interrupt(path, answer):
        if path.endswith("/commit") and not has_asked.is_set():
            if stack.is_async:
                stack.loop.call_soon_threadsafe(tasks[0].cancel)
            else:
                signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
            assert has_asked.wait(90)
        if path.endswith("/abort"):
            has_asked.set()
        return answer

    async def place(client):
        tasks.append(stack.is_async and asyncio.current_task())
        with pytest.raises((Timeout, asyncio.CancelledError)) as raised:
            await stack.transact(order.__call__, client)
        client.close()
        return raised.value

    order, tasks, has_asked = Order(stack), [], threading.Event()
    signal.signal(signal.SIGUSR1, expire)
    with gateway(triumvir_cluster.replicas[0], interrupt) as (address, _):
        error = stack.run(place(stack.new_client([address], retry_on=[Timeout])))
    assert (order.calls, order.is_placed()) == (1, True)
    # A machine that is very slow has no time to find the outcome.
    assert error.triumvir_outcome in ("committed", "unknown")
    assert f"{error.triumvir_id} is {error.triumvir_outcome}" in error.__notes__[0]
    assert error.__notes__[0] in caplog.text


@few_with_blocks
def test_13_ids_and_names_are_checked(stack):
    async def program(transaction):
        transaction.add("stock", prepared=True)
        async with stack.at(transaction, "orders") as orders:
            await stack.write(orders, order.number)
        await order.take(stack.client.join(uuid.UUID(transaction.id)))

    order = Order(stack)
    for text in ["x'; insert into t values (-1); --", "", None, str(uuid.uuid4()), "../holds"]:
        with pytest.raises(ValueError, match="not the id"):
            stack.client.join(text)
        with pytest.raises(Refused, match="not the id"):
            stack.run(done(stack.client.abort(text)))
    with pytest.raises(ValueError, match="not the name"):
        order.place(lambda transaction: done(transaction.at("a'b")))
    order.place(program)
    assert order.is_placed()


@few
@pytest.mark.parametrize("status", [200, 408, 504])
def test_14_a_gateway_loses_the_answer(stack, triumvir_cluster, status):
    def lose(path, answer):
        return (status, {"message": "timeout"}) if path.endswith("/commit") and paths.count(path) == 1 else answer

    order = Order(stack)
    with gateway(triumvir_cluster.replicas[0], lose) as (address, paths):
        order.place(client=stack.new_client([address]))
    assert (order.calls, order.is_placed()) == (1, True)


@few_and_django
def test_15_threads_loops_and_forks_share_a_client(stack):
    def place(order):
        own = order.stack
        own.open()
        try:
            order.place(client=shared)
        finally:
            own.run(own.close_connections())
            own.loop.close()

    orders = [Order(copy(stack)) for _ in range(7)]
    shared = stack.connect and stack.new_client(
        databases={name: partial(stack.connect, name) for name in servers.DATABASES}
    )
    with ThreadPoolExecutor(3) as threads:
        list(threads.map(place, orders[:5]))
    child = os.fork()
    if child == 0:
        try:
            place(orders[5])
        finally:
            os._exit(0)
    place(orders[6])
    os.waitpid(child, 0)
    assert all(order.is_placed() for order in orders)


@every
def test_16_an_error_that_does_not_pass_is_not_retried(stack):
    async def time_out(orders):
        if IS_MYSQL:
            await stack.execute(orders, "select no_column from t")
        await stack.execute(orders, "set local statement_timeout = 1")
        await stack.execute(orders, "select pg_sleep(100)")

    order = Order(stack, time_out)
    with pytest.raises(Exception, match=r"no_column|statement timeout"):
        order.place()
    assert (order.calls, order.is_nowhere()) == (1, True)


if not IS_MYSQL:

    @having([stacks.DRIVERS[0]])
    def test_16_a_missing_parameter_is_not_retried(stack):
        async def forget_one(orders):
            if order.calls == 1:
                orders.execute("select %s::int, $2::int", [1])

        order = Order(stack, forget_one)
        with pytest.raises(Exception, match="supplies 1 parameters"):
            order.place()
        assert order.is_nowhere()


@every
@pytest.mark.parametrize("nowait", [False, True])
def test_16_a_lock_timeout_is_retried(stack, nowait):
    async def lock(orders):
        if order.calls == 1:
            if not (nowait or IS_MYSQL):
                await stack.execute(orders, "set local lock_timeout = 1")
            elif not nowait:
                await stack.execute(orders, "set innodb_lock_wait_timeout = 0")
            await stack.execute(orders, f"select n from t where n = {locked.number} for update {'nowait' * nowait}")

    locked, order = Order(stack), Order(stack, lock)
    locked.place()
    with servers.connect("orders") as holder, holder.cursor() as cursor:
        cursor.execute("begin")
        cursor.execute(f"select n from t where n = {locked.number} for update")
        is_refused = nowait and stack.is_registered
        with pytest.raises(Exception, match=r"(?i)lock") if is_refused else nullcontext():
            order.place()
    assert (
        (order.calls, order.is_nowhere()) == (1, True) if is_refused else (order.calls, order.is_placed()) == (2, True)
    )


@few
def test_16_the_lost_connection_of_another_socket_is_not_retried(stack):
    async def charge(orders):
        if order.calls == 1:
            raise ConnectionResetError

    order = Order(stack, charge)
    with pytest.raises(ConnectionResetError):
        order.place()
    assert order.is_nowhere()


@every
def test_16_the_lost_connection_of_a_block_is_retried(stack):
    async def lose(orders):
        if order.calls == 1 and IS_MYSQL:
            session = await stack.execute(orders, "select connection_id()")
            with stacks.pymysql.connect(**servers.PYMYSQL) as other:
                other.cursor().execute(f"kill {session}")
            while True:
                await stack.execute(orders, "select 1")
        if order.calls == 1:
            await stack.execute(orders, "select pg_terminate_backend(pg_backend_pid()), pg_sleep(100)")

    order = Order(stack, lose)
    order.place()
    assert (order.calls, order.is_placed()) == (2, True)


def test_17_a_participant_is_away(triumvir_cluster):
    def with_key(order):
        async def program(transaction):
            await order(transaction)
            transaction.add("spare", operations=[{"put": {"key": "away", "value": order.number}}])

        return program

    waiting = Order(copy(stacks.DRIVERS[0]))
    waiting.stack.open()
    with ThreadPoolExecutor(1) as threads:
        with away(triumvir_cluster, "spare"):
            for stack in sample(stacks.ALL):
                stack.open()
                order = Order(stack)
                with pytest.raises(Unavailable, match="spare has been down"):
                    order.place(with_key(order), stack.new_client(patience=0.1))
                assert (order.calls, order.is_nowhere()) == (1, True)
                stack.close()
            placed = threads.submit(waiting.place, with_key(waiting), waiting.stack.new_client(patience=600))
            assert servers.until(lambda: waiting.calls)
            assert not placed.done()
        placed.result()
    assert waiting.is_placed()
    waiting.stack.close()


if not IS_MYSQL:  # These servers defer no constraints.

    @every
    def test_18_a_deferred_constraint(stack):
        order = Order(stack, lambda orders: stack.execute(orders, "insert into late values (1), (1)"))
        with pytest.raises(Exception, match="duplicate key") as raised:
            order.place()
        library = stack.name.split("-")[0]
        assert type(raised.value).__module__.split(".")[0] == library
        assert any("Integrity" in base.__name__ for base in type(raised.value).__mro__)
        assert order.is_nowhere()


def test_19_values_are_exact_or_refused(triumvir_cluster):
    values = [Decimal("12345678901234567890.10"), uuid.uuid4(), datetime.datetime(2026, 1, 2, 3, 4, 5, 6), b"\0\xff'?"]
    if IS_MYSQL:
        columns, places = "a decimal(30, 2), b char(36), c datetime(6), d blob, e text", "?, ?, ?, /* ? */ ?, '?'"
    else:
        columns, places = "a numeric, b uuid, c timestamp, d bytea, e text", "$1, $2, $3, $4, '?'"
    servers.query("orders", "drop table if exists exact")
    servers.query("orders", f"create table exact ({columns})")
    with Triumvir().begin() as transaction:
        transaction.add("orders", sql=[{"text": f"insert into exact values ({places})", "params": values}])
        transaction.add("keys", operations=[{"put": {"key": "exact", "value": values[3]}}])
        transaction.add("keys", operations=[{"get": {"key": "exact"}}])
    [(a, b, c, d, e)] = servers.query("orders", "select * from exact")
    assert [a, uuid.UUID(str(b)), c, d, e] == [*values, "?"]
    assert values[3].hex() in str(transaction.results["keys"])
    for wrong in [object(), {1}, float("nan"), Decimal("nan"), {"a": b"\xff"}]:
        with pytest.raises(NotPrepared, match="add"), Triumvir().begin() as transaction:
            with pytest.raises(TypeError, match="exactly"):
                transaction.add("events", publish=[{"to": "a", "data": wrong}])


def test_the_package_sends_the_statements_that_the_cluster_names(triumvir_cluster):
    _, answer = post(triumvir_cluster.replicas[0], "/v1/transactions", {"participants": ["orders"]})
    terms = Loan(Triumvir().join(answer["id"]), "orders", None, savepoint=False)
    own = (sql.mysql if IS_MYSQL else sql.postgres)(terms)
    for step in ("first", "last", "rollback"):
        assert [one for one in getattr(own, step) if "timeout" not in one and one != sql.CHECK_LOCKS] == answer[
            "participants"
        ][0][step]


@pytest.mark.parametrize("careless", [False, True])
def test_plain_http_has_the_same_guard(triumvir_cluster, careless):
    order, replica = Order(None), triumvir_cluster.replicas[0]
    _, answer = post(replica, "/v1/transactions", {"participants": list(servers.DATABASES)})
    with pytest.raises(Exception, match=r"COMMIT inside|XAER_RMFAIL") if careless else nullcontext():
        for database in answer["participants"]:
            work = [f"insert into t values ({order.number})", *["commit"] * careless]
            with servers.connect(database["name"]) as connection, connection.cursor() as cursor:
                for statement in [*["begin"] * (not IS_MYSQL), *database["first"], *work, *database["last"]]:
                    cursor.execute(statement)
    parts = [{"at": name, "prepared": True} for name in servers.DATABASES]
    status, _ = post(replica, f"/v1/transactions/{answer['id']}/commit", {"parts": parts})
    assert (status == 409 and order.is_nowhere()) if careless else (status < 300 and order.is_placed())


@few_and_django
def test_a_commit_needs_one_request(stack, triumvir_cluster):
    with gateway(triumvir_cluster.replicas[0]) as (address, paths):
        client = stack.new_client([address])
        Order(stack).place(client=client)
        for _ in range(3):
            paths.clear()
            Order(stack).place(client=client)
            # Now and then, it reads the cluster's clock and its offers.
            if not any(path.partition("?")[0] == "/v1/transactions" for path in paths):
                break
    assert {path.rpartition("/")[2] for path in paths} == {"commit"}


@every
@pytest.mark.parametrize("mistake", [None, "commit", "rollback", "raise"])
def test_the_fake_is_as_strict(stack, triumvir_fake, mistake):
    async def careless(orders):
        if mistake == "raise":
            raise OutOfStock
        if mistake:
            await stack.call(orders, mistake)

    order, is_right = Order(stack, careless), not mistake or (mistake == "commit" and is_session(stack))
    if mistake == "rollback" and is_session(stack):
        return
    triumvir_fake.fail("commit", Conflict("a lock"))
    with nullcontext() if is_right else pytest.raises(OutOfStock if mistake == "raise" else NotPrepared):
        order.place()
    assert (order.calls == 2 and order.is_placed()) if is_right else order.is_nowhere()


@with_blocks
def test_13_a_request_that_arrives_twice_leaves_the_first_one_alone(stack):
    async def program(transaction):
        transaction.add("stock", prepared=True)
        await order.take(stack.client.join(transaction.id))
        with pytest.raises(Exception, match=r"XAER_DUPID|already in use"):
            async with stack.at(stack.client.join(transaction.id), "stock") as stock:
                await stack.write(stock, order.second)
        async with stack.at(transaction, "orders") as orders:
            await stack.write(orders, order.number)

    order = Order(stack)
    order.place(program)
    assert order.is_placed()


@few_with_blocks
def test_09_a_savepoint_does_not_keep_the_message_of_its_block(stack):
    async def program(transaction):
        with suppress(OutOfStock):
            async with stack.at(transaction, "orders", savepoint=True):
                transaction.add("keys", operations=[{"put": {"key": "reserved", "value": 1}}])
                raise OutOfStock

    with pytest.raises(NotPrepared, match="cannot take back"):
        Order(stack).place(program)


@having([stack for stack in stacks.DRIVERS if type(stack) in (stacks.Stack, stacks.AsyncPsycopg, stacks.Asyncpg)])
def test_04_the_session_keeps_its_settings(stack):
    async def zone(change=None):
        async with stack.alone("orders") as orders:
            if change:
                await stack.execute(orders, "set time_zone = '+03:00'" if IS_MYSQL else "set time zone 'Asia/Tokyo'")
            found = await stack.execute(orders, "select @@time_zone" if IS_MYSQL else "show time zone")
            if not stack.autocommit:
                await stack.call(orders, "commit")
            return found

    before = stack.run(zone(change=True))
    Order(stack).place()
    assert stack.run(zone()) == before


@having(stacks.DJANGO)
def test_a_block_changes_no_member_of_django_or_its_driver(stack, monkeypatch):
    def members():
        """Those of Django's classes, and the methods and hooks of the connections."""
        modules = [module for name, module in [*sys.modules.items()] if name.startswith("django.")]
        classes = [one for module in modules for one in vars(module).values() if issubclass(type(one), type)]
        found = {(kind, name): id(one) for kind in classes for name, one in vars(kind).items()}
        for alias in stacks.connections:
            wrapper = stacks.connections[alias]
            driver = getattr(wrapper.connection, "__wrapped__", wrapper.connection)
            found[alias, "cursor_factory"] = getattr(driver, "cursor_factory", None)
            for one in filter(None, (wrapper, driver)):
                found.update({(alias, name): 0 for name in vars(one) if callable(getattr(type(one), name, None))})
        return found

    def assign(target, name, value):
        if sys._getframe(1).f_globals["__name__"].startswith("triumvir"):
            changed.add(name)
        object.__setattr__(target, name, value)

    async def look(orders):
        with stacks.plain.atomic("stock"):
            stacks.plain.on_commit(lambda: sent.append(order.is_placed()), using="orders")
            now = members()
        changed.update(key[1] for key in now if now[key] != before.get(key))

    order, changed, sent = Order(stack, look), set(), []
    # Django imports some modules only now.
    Order(stack).place()
    stacks.connections.all()
    for alias in servers.DATABASES:
        stacks.connections[alias].ensure_connection()
    for kind in (BaseDatabaseWrapper, stacks.plain.Atomic):
        monkeypatch.setattr(kind, "__setattr__", assign, raising=False)
    before = members()
    order.place()
    assert sent == [True]
    assert changed == set()
    assert BaseHandler.make_view_atomic.__module__ == BaseHandler.__module__
