"""`once`, with each driver. tests/brokers/receiving.rs kills consumers of real brokers."""

import re
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import psycopg
import psycopg.rows
import psycopg2.extras
import pymysql
import pytest
import servers
import stacks
from django.db.transaction import TransactionManagementError
from servers import IS_MYSQL, numbers
from test_contract import Order, OutOfStock, every, few_and_django, few_with_blocks

import triumvir.django
from triumvir import AlreadyDone, Conflict, NotPrepared, Triumvir
from triumvir.ids import new_id
from triumvir.sql import inbox, standby

pytestmark = pytest.mark.usefixtures("triumvir_cluster", "table")

TABLE = inbox.MYSQL_TABLE if IS_MYSQL else inbox.POSTGRES_TABLE
MANUAL = (Path(__file__).parents[3] / "docs/use/receiving.md").read_text()


@pytest.fixture
def table(monkeypatch):
    monkeypatch.setattr(inbox, "GRACE", 0.1)
    servers.query("orders", TABLE)


def drop_table():
    assert servers.left_prepared() == []
    servers.query("orders", "drop table triumvir_received")
    inbox.with_table.clear()


def new_key():
    return ("shipper", uuid.uuid4())


class Delivery(Order):
    """Each has its own rows, so they show which delivery has committed."""

    def __init__(self, stack, key, careless=None):
        super().__init__(stack, careless)
        self.key = key

    async def __call__(self, transaction):
        self.calls += 1
        async with self.stack.at(transaction, "orders", once=self.key) as orders:
            await self.stack.write(orders, self.number)
            if self.careless:
                await self.careless(orders)
        await self.take(transaction)

    def place(self, program=None, client=None):
        if not isinstance(self.stack, stacks.Django):
            return super().place(program, client)
        atomic = triumvir.django.atomic(*servers.DATABASES, once=lambda key: key)
        return atomic(lambda _: stacks.at_once(Order.__call__(self, None)))(self.key)


def connect(database, **options):
    if IS_MYSQL:
        return pymysql.connect(**{**servers.PYMYSQL, **options}, database=database)
    return psycopg.connect(dbname=database, **options)


def new_client(patience=60, **options):
    """`options` are those of its connections."""
    return Triumvir(
        databases={name: partial(connect, name, **options) for name in servers.DATABASES}, patience=patience
    )


def announced(transaction):
    """The transaction of a service that joins this one at `orders`, and prepares at the end of its block."""
    transaction.add("orders", prepared=True)
    return new_client().join(transaction.id)


def write(transaction, database, number, **options):
    with transaction.at(database, **options) as connection:
        connection.cursor().execute(f"insert into t values ({number})")


def receive(key, client=None, **options):
    """Whether this delivery commits."""

    def work(transaction):
        with transaction.at("orders", once=key):
            pass

    with suppress(AlreadyDone):
        (client or new_client(**options)).transact(work)
        return True
    return False


def abandoned():
    """A transaction that nobody will commit or abort."""
    return new_client().join(new_id(int(time.time() * 1000)))


@every
@pytest.mark.parametrize("fake", [False, True])
def test_only_the_first_delivery_that_commits_counts(stack, request, fake):
    async def refuse(_):
        raise OutOfStock

    if fake:
        request.getfixturevalue("triumvir_fake")
    key = new_key()
    failed, first, second = Delivery(stack, key, refuse), Delivery(stack, key), Delivery(stack, key)
    with pytest.raises(OutOfStock):
        failed.place()
    first.place()
    with pytest.raises(AlreadyDone, match=str(key[1])):
        second.place(client=stack.new_client(retry_on=[Exception]))
    other = Delivery(stack, ("biller", key[1]))
    other.place()
    assert failed.is_nowhere() and first.is_placed() and second.is_nowhere() and other.is_placed()
    assert second.calls <= 1


@every
def test_with_a_standby_a_message_is_done_only_after_a_clean_write(stack, monkeypatch):
    def confirm(*arguments):
        verdicts.append((yield from usual(*arguments)))
        return len(verdicts) > 1

    usual, verdicts, key = standby.Standby.confirm, [], new_key()
    monkeypatch.setattr(standby, "EXISTS", dict.fromkeys(standby.EXISTS, "SELECT 1"))
    monkeypatch.setattr(standby.Standby, "confirm", confirm)
    first, second, other = Delivery(stack, key), Delivery(stack, key), Delivery(stack, new_key())
    first.place()
    with pytest.raises(AlreadyDone):
        second.place()
    other.place()
    assert verdicts == [True, True] and first.is_placed() and second.is_nowhere() and other.is_placed()


@few_with_blocks
def test_a_program_that_catches_the_duplicate_commits_nothing(stack):
    async def careless(transaction):
        with suppress(Exception):
            await second(transaction)
        await second.take(transaction)
        transaction.add("keys", operations=[{"put": {"key": "twice", "value": 1}}])

    key = new_key()
    Delivery(stack, key).place()
    second = Delivery(stack, key)
    with pytest.raises(AlreadyDone):
        second.place(careless)
    assert second.is_nowhere()


@few_and_django
def test_a_consumer_that_has_died_after_prepare_is_aborted(stack):
    delivery, dead = Delivery(stack, new_key()), abandoned()
    write(dead, "orders", delivery.second, once=delivery.key)
    if stack is stacks.ALL[0]:
        # The delivery needs this lock, too. That database learns of the abort only after a while.
        write(dead, "stock", delivery.number)
    delivery.place()
    assert delivery.is_placed()


@pytest.mark.skipif(IS_MYSQL, reason="the manual names this limit")
def test_so_is_one_that_has_prepared_only_an_inner_block():
    def work(transaction, then=None):
        # Only the blocks of Django are prepared one after the other.
        with connect("orders") as orders, stacks.borrowed(transaction, "orders", orders, once=key):
            with connect("stock") as stock, stacks.borrowed(transaction, "stock", stock):
                stock.execute(f"insert into t values ({number})")
            if then:
                raise then

    key, number = new_key(), next(numbers)
    with pytest.raises(SystemExit):
        work(abandoned(), SystemExit)
    Triumvir().transact(work)
    assert servers.rows(number, number)["stock"] == {number}


def test_a_request_that_arrives_twice_does_not_abort_its_own_transaction():
    key, number = new_key(), next(numbers)
    with Triumvir().begin() as transaction:
        transaction.add("orders", prepared=True)
        write(new_client().join(transaction.id), "orders", number, once=key)
        with pytest.raises(Exception, match=r"XAER_DUPID|has prepared its work"):
            write(new_client().join(transaction.id), "orders", number, once=key)
    assert not receive(key)


@contextmanager
def waiting(monkeypatch, count=1):
    """Yields a pool of threads, and a function that returns when `count` of them have found a holder."""
    kind = inbox.MysqlInbox if IS_MYSQL else inbox.PostgresInbox
    usual, threads = kind.prepared_holder, []

    def prepared_holder(self):
        holder = yield from usual(self)
        threads.append(threading.get_ident())
        return holder

    def wait(times=1):
        assert servers.until(lambda: len({one for one in threads if threads.count(one) >= times}) >= count)

    monkeypatch.setattr(kind, "prepared_holder", prepared_holder)
    with ThreadPoolExecutor(count) as pool:
        yield pool, wait


@pytest.mark.parametrize("commits", [True, False])
def test_duplicates_wait_for_the_outcome_of_a_prepared_holder(monkeypatch, commits):
    monkeypatch.setattr(inbox, "GRACE", 3600)
    key = new_key()
    with waiting(monkeypatch, 3) as (pool, wait):
        with suppress(OutOfStock), Triumvir().begin() as transaction:
            write(announced(transaction), "orders", next(numbers), once=key)
            others = [pool.submit(receive, key) for _ in range(3)]
            wait()
            assert not any(one.done() for one in others)
            if not commits:
                raise OutOfStock
        assert sorted(one.result() for one in others) == [False, False, not commits]


def test_a_holder_that_still_works_is_not_aborted(monkeypatch):
    monkeypatch.setattr(inbox, "GRACE", 0)
    key = new_key()
    with waiting(monkeypatch) as (pool, wait):
        with new_client().begin() as transaction, transaction.at("orders", once=key):
            other = pool.submit(receive, key)
            wait(times=2)
            with pytest.raises(Conflict, match="still works"), Triumvir().independent():
                receive(key, new_client(patience=0))
            # The other one has found no holder so far.
            monkeypatch.setattr(inbox, "GRACE", 3600)
        assert not other.result()


def test_slow_consumers_do_not_abort_each_other_for_ever():
    """Each stays prepared until it is aborted, or for much longer than the first grace."""

    def work(transaction):
        # A block of Django inside a transaction is prepared at its own end.
        with connect("orders") as orders, stacks.borrowed(transaction, "orders", orders, once=key):
            orders.cursor().execute(f"insert into t values ({number})")
        attempts.append(transaction.id)
        until = time.monotonic() + (90 if len(attempts) == 1 else 2)
        while time.monotonic() < until and is_prepared(transaction.id):
            time.sleep(0.05)

    def is_prepared(txn):
        with lock:
            return any(txn in name for name in servers.prepared())

    def consume(_):
        with suppress(AlreadyDone):
            Triumvir(patience=300).transact(work)
            return True
        return False

    key, number, attempts, lock = new_key(), next(numbers), [], threading.Lock()
    with ThreadPoolExecutor(2) as pool:
        assert sorted(pool.map(consume, range(2))) == [False, True]
    assert 1 < len(attempts) < 8


def test_ids_that_differ_stay_different():
    long = "x" * 5000
    ids = ["a", "A", "a ", "a~20", "á", b"\xe1", "\0", "'; --", "%s\\", "?", long, long + "a", long + "A", "€" * 90, 7]
    consumer = f"Ship's {long} {uuid.uuid4()}"
    assert all(receive((consumer, one)) for one in ids)
    assert not any(receive((consumer, one)) for one in [*ids, "7", b"a"])


@every
def test_the_first_delivery_creates_the_table(stack):
    async def check(orders):
        # The settings and the guard of the block are there again.
        if not IS_MYSQL:
            assert await stack.execute(orders, "show lock_timeout") == "5s"
            assert await stack.execute(orders, "select count(*) from pg_cursors where is_holdable") == 1
        else:
            assert await stack.execute(orders, "select @@innodb_lock_wait_timeout") == 5
        raise OutOfStock

    if IS_MYSQL:
        servers.query("orders", "grant create on orders.* to shop")
    drop_table()
    key = new_key()
    with pytest.raises(OutOfStock):
        Delivery(stack, key, check).place()
    assert servers.query("orders", "select * from triumvir_received") == []
    delivery = Delivery(stack, key)
    delivery.place()
    assert delivery.is_placed()


def test_many_consumers_create_the_table_at_once():
    drop_table()
    key = new_key()
    with ThreadPoolExecutor(6) as pool:
        assert sum(pool.map(lambda _: receive(key, user="app"), range(6))) == 1
    # This process has seen the table.
    servers.query("orders", "drop table triumvir_received")
    assert receive(key, user="app")


def test_a_user_with_few_rights():
    drop_table()
    rights = "select, insert on triumvir_received"
    if IS_MYSQL:
        servers.query("orders", "grant insert on triumvir_branch to narrow")
        servers.query("orders", TABLE)
        servers.query("orders", f"grant {rights} to narrow")
        drop_table()
    key = new_key()
    with pytest.raises(NotPrepared, match="may not create it") as raised:
        receive(key, user="narrow")
    servers.query("orders", str(raised.value).partition("on it: ")[2])
    servers.query("orders", f"grant {rights} to narrow")
    write(abandoned(), "orders", next(numbers), once=key)
    assert [receive(key, user="narrow") for _ in range(2)] == [True, False]


@pytest.mark.skipif(IS_MYSQL, reason="XA START refuses an open transaction")
def test_the_table_is_not_committed_with_earlier_work():
    drop_table()
    number = next(numbers)
    with connect("orders") as orders:
        orders.execute(f"insert into t values ({number})")
        with pytest.raises(NotPrepared, match="open transaction"), Triumvir().begin() as transaction:
            with stacks.borrowed(transaction, "orders", orders, once=new_key()):
                pass
    assert servers.rows(number, number)["orders"] == set()


def test_the_block_keeps_its_isolation_level_and_its_kind_of_rows():
    def work(transaction):
        with transaction.at("orders", once=key, isolation="serializable") as orders:
            cursor = orders.cursor()
            if not IS_MYSQL:
                cursor.execute("show transaction_isolation")
                assert cursor.fetchone() == {"transaction_isolation": "serializable"}

    if IS_MYSQL:
        connections = [lambda: connect("orders", user="app", cursorclass=pymysql.cursors.DictCursor)]
    else:
        connections = [
            lambda: connect("orders", row_factory=psycopg.rows.dict_row),
            lambda: psycopg2.connect(dbname="orders", cursor_factory=psycopg2.extras.RealDictCursor),
        ]
    for connection in connections:
        drop_table()
        key = new_key()
        Triumvir(databases={"orders": connection}).transact(work)
        with pytest.raises(AlreadyDone):
            Triumvir(databases={"orders": connection}).transact(work)
        key = new_key()
        write(abandoned(), "orders", next(numbers), once=key)
        Triumvir(databases={"orders": connection}).transact(work)


def test_the_statements_of_the_manual():
    old, new = new_key(), new_key()
    assert receive(old) and receive(new)
    servers.query("orders", f"update triumvir_received set at = '2020-01-01' where id = '{old[1]}'")
    servers.query("orders", re.findall(r"DELETE FROM triumvir_received.*", MANUAL)[0])
    assert (receive(old), receive(new)) == (True, False)
    assert "".join(TABLE.split()) in "".join(MANUAL.split())


@pytest.mark.parametrize("once", ["ab", ("shipper",), ("shipper", None), ("shipper", ""), ("shipper", 1.5), ()])
def test_a_message_without_an_id_is_refused(once):
    with pytest.raises(TypeError, match="once"):
        receive(once)


def test_once_is_never_taken_back_and_never_ambiguous():
    with pytest.raises(ValueError, match="savepoint"), new_client().begin() as transaction:
        transaction.at("orders", once=new_key(), savepoint=True)
    with pytest.raises(ValueError, match="already"), new_client().begin() as transaction:
        write(transaction, "orders", next(numbers), once=new_key())
        transaction.at("stock", once=new_key())
    assert servers.left_prepared() == []


@pytest.mark.parametrize("stack", stacks.DJANGO, indirect=True)
def test_the_forms_of_django(stack):
    atomic, key = triumvir.django.atomic, new_key()
    with atomic(once=key) as transaction:
        pass
    assert list(transaction.parts) == ["orders", "stock"]
    with pytest.raises(AlreadyDone), atomic(once=key):
        pass
    with pytest.raises(TransactionManagementError, match="outermost"), atomic(), atomic(once=new_key()):
        pass
    with pytest.raises(TypeError, match="own message"):
        atomic(once=key)(print)
    with pytest.raises(TypeError, match="once"):
        atomic(once=lambda: None)(print)()
