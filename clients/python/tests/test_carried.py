"""Carried votes with real servers.

On a busy machine, an adapter may take any branch over. So these tests repeat a transaction until it takes the way that
they are about. Each of those transactions must commit.
"""

import json
import re
import socket
import threading
from contextlib import suppress

import pytest
import servers
import stacks
from gateway import gateway, post
from proxy import cut, start
from servers import numbers
from stacks import done
from test_contract import Order, having

pytestmark = [
    pytest.mark.skipif(not servers.can_carry(), reason="votes are carried only in MariaDB"),
    pytest.mark.usefixtures("offers"),
]
ASYNC = [stacks.Alchemy(name, with_session=True, is_async=True) for name in ("aiomysql", "asyncmy")]
STACKS = [*stacks.REGISTERED, *ASYNC]
STEPS = {"vote": b"IS_USED_LOCK", "commit": b"XA COMMIT"}
SESSION = "connection_id(), @@wait_timeout, @@innodb_lock_wait_timeout, @@sql_warnings, @@autocommit"
each, one = having(STACKS), having(STACKS[:1])


def place(stack, client=None, then=None):
    """Commits a row in each database, and returns the transaction. Its hook must run once."""

    async def program(transaction):
        await order(transaction)
        if then:
            await done(then(transaction))
        transaction.on_commit(lambda: hooks.append(transaction))

    order, hooks = Order(stack), []
    order.place(program, client)
    assert order.is_placed() and len(hooks) == 1
    assert hooks[0].results["orders"] is None
    return hooks[0]


def way_of(cluster, transaction):
    """`carried`, or else the reason that the cluster has."""
    _, described = post(cluster.replicas[0], f"/v1/transactions/{transaction.id}", None, "GET")
    return "carried" if described["carried"] else described["not_carried"] or ""


def takes(cluster, stack, pattern, **options):
    def has_way():
        ways.append(way_of(cluster, place(stack, **options)))
        return re.search(pattern, ways[-1])

    ways = []
    assert servers.until(has_way), ways[-3:]


class Cutter:
    """A TCP proxy that loses `count` connections, each at a message that has the text `at`."""

    def __init__(self, address):
        self.at, self.count, self.arrives, self.is_silent, self.sent = b"", 0, False, False, []
        self._address, self._sockets, self._mutex = address, [], threading.Lock()
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        start(self._accept)

    def close(self):
        for one in self._listener, *self._sockets:
            cut(one)
            one.close()

    def _accept(self):
        with suppress(OSError):
            while True:
                pair = self._listener.accept()[0], socket.create_connection(self._address)
                for one in pair:
                    one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    self._sockets.append(one)
                start(self._relay, *pair)

    def _relay(self, client, server):
        def answer():
            with suppress(OSError):
                while (data := server.recv(1 << 16)) and not is_lost.is_set():
                    client.sendall(data)
            cut(client)

        is_lost = threading.Event()
        reader = start(answer)
        with suppress(OSError):
            while data := client.recv(1 << 16):
                self.sent.append(data)
                with self._mutex:
                    if self.count and self.at in data:
                        self.count -= 1
                        is_lost.set()
                if not is_lost.is_set():
                    server.sendall(data)
                elif self.arrives:
                    server.sendall(data)
                    reader.join()
                elif not self.is_silent:
                    break
        cut(server)


@pytest.fixture
def cutter(triumvir_cluster, monkeypatch):
    """It must come before `stack`, whose connections then go through it."""
    made = Cutter(("127.0.0.1", servers.MYSQL["port"]))
    for options in servers.MYSQL, servers.PYMYSQL:
        monkeypatch.setitem(options, "port", made.port)
    yield made
    made.close()


@each
def test_a_carried_commit_leaves_the_connection_as_it_came(triumvir_cluster, stack):
    async def session():
        async with stack.alone("orders") as orders:
            found = await stack.execute(orders, f"select concat_ws('/', {SESSION})")
            await stack.call(orders, "rollback")
            # Only autocommit keeps this row.
            await stack.write(orders, number := next(numbers))
            await stack.call(orders, "rollback")
        return *found.split("/", 1), bool(servers.rows(number, number)["orders"])

    def keeps_session():
        before = stack.run(session())
        is_carried = way_of(triumvir_cluster, place(stack)) == "carried"
        after = stack.run(session())
        assert after[1:] == before[1:]
        return is_carried and after == before

    assert servers.until(keeps_session)


@each
def test_the_vote_is_one_message_and_the_package_commits(triumvir_cluster, cutter, stack):
    def commits_here():
        cutter.sent.clear()
        place(stack)
        return sum(STEPS["commit"] in data for data in cutter.sent) == 2

    assert servers.until(commits_here)
    votes = [data for data in cutter.sent if STEPS["vote"] in data]
    assert len(votes) == 2 and all(re.search(b"PREPARE.*IS_USED_LOCK", data) for data in votes)


@each
def test_a_block_without_a_statement_is_carried(triumvir_cluster, stack):
    async def program(transaction):
        async with stack.at(transaction, "orders"):
            return transaction

    assert servers.until(lambda: way_of(triumvir_cluster, stack.run(stack.transact(program))) == "carried")


@one
def test_votes_that_are_not_carried_have_a_reason(triumvir_cluster, stack):
    async def with_django(transaction):
        with stack.connect("orders") as orders, stacks.borrowed(transaction, "orders", orders):
            return transaction

    takes(triumvir_cluster, stack, "has a part", then=lambda it: it.add("keys", operations=[{"get": {"key": "1"}}]))
    assert "from Django" in way_of(triumvir_cluster, stack.run(stack.transact(with_django)))


@having(STACKS[:1] + ASYNC)
def test_an_outdated_offer_is_replaced(triumvir_cluster, stack):
    def change(_, answer):
        text = re.sub(r"'triumvir:-?\d+", "'triumvir:1", json.dumps(answer[1]))
        return (answer[0], json.loads(text)) if is_outdated else answer

    is_outdated = True
    with gateway(triumvir_cluster.replicas[0], change) as (address, _):
        client = stack.new_client([address])
        takes(triumvir_cluster, stack, "has not found the adapter's lock", client=client)
        is_outdated = False
        takes(triumvir_cluster, stack, "^carried$", client=client)


@having(STACKS[:2] + ASYNC)
@pytest.mark.parametrize("step", STEPS)
def test_a_connection_is_lost_at_each_step(cutter, stack, step):
    def has_lost():
        cutter.count = count
        place(stack)
        return cutter.count < count

    cutter.at = STEPS[step]
    for count, cutter.arrives in (1, False), (1, True), (2, False), (2, True):  # noqa: B007
        assert servers.until(has_lost)


@having(STACKS[:2] + STACKS[-1:])
def test_a_commit_that_hangs_is_left_to_the_adapter(cutter, stack):
    cutter.at, cutter.count, cutter.is_silent = STEPS["commit"], 1, True
    assert servers.until(lambda: place(stack) and not cutter.count)


@one
@pytest.mark.parametrize("arrives", [False, True])
def test_the_request_for_the_record_is_lost(triumvir_cluster, stack, arrives):
    def lose(path, asked):
        if asked.get("wait") != "recorded":
            return None
        lost.append(arrives and post(triumvir_cluster.replicas[0], path, asked))
        return 504, {}

    lost = []
    with gateway(triumvir_cluster.replicas[0], instead=lose) as (address, _):
        client = stack.new_client([address])
        assert servers.until(lambda: place(stack, client) and lost)
