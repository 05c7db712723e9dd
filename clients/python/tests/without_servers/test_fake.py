"""The fake, with SQLite and mocks: without processes."""

import asyncio
import json
import sqlite3
from contextlib import nullcontext
from unittest.mock import AsyncMock, MagicMock

import pytest
from libraries import need

from triumvir import AlreadyDone, AsyncTriumvir, Conflict, NotPrepared, Refused, Triumvir, Unavailable, Unknown
from triumvir.values import document

triumvir = Triumvir()


@pytest.fixture
def orders(tmp_path):
    path = tmp_path / "orders"
    sqlite3.connect(path).execute("create table placed (number int)").connection.commit()
    return path


def client_for(path):
    return Triumvir(databases={"orders": lambda: sqlite3.connect(path), "stock": MagicMock()})


def place_order(path, number):
    client_for(path).transact(write_order, number)


def write_order(transaction, number):
    with transaction.at("orders") as orders:
        orders.execute("insert into placed values (?)", [number])
    with transaction.at("stock") as stock:
        stock.execute("update items …")
    transaction.add("events", publish=[{"to": "orders.created", "data": number}])


def placed(path):
    return [row[0] for row in sqlite3.connect(path).execute("select number from placed")]


def test_the_test_sees_what_was_committed(orders, triumvir_fake):
    place_order(orders, 1)
    assert placed(orders) == [1]
    assert triumvir_fake.committed[0].parts["events"] == {"publish": [{"to": "orders.created", "data": 1}]}


@pytest.mark.parametrize(
    ("step", "error", "rows"),
    [
        ("begin", Unavailable("no replica"), []),
        ("prepare", ValueError("a constraint"), []),
        ("commit", Refused("no money"), []),
        ("answer", Unknown("no answer"), [1]),
    ],
)
def test_each_step_can_fail(orders, triumvir_fake, step, error, rows):
    triumvir_fake.fail(step, error)
    with pytest.raises(type(error)):
        place_order(orders, 1)
    assert placed(orders) == rows


@pytest.mark.parametrize(("step", "outcome"), [("commit", "aborted"), ("answer", "committed")])
def test_an_unknown_outcome_has_its_id_and_is_never_done_again(triumvir_fake, step, outcome):
    ids = []
    triumvir_fake.fail(step, Unknown("no answer"))
    with pytest.raises(Unknown) as raised:
        Triumvir(retry_on=[Exception]).transact(lambda transaction: ids.append(transaction.id))
    assert (ids, triumvir.abort(raised.value.id)) == ([raised.value.id], outcome)


def test_the_work_is_done_again_as_with_a_cluster(orders, triumvir_fake):
    triumvir_fake.fail("commit", Conflict("a lock"))
    triumvir_fake.fail("prepare", ConnectionError("lost"), at="stock")
    place_order(orders, 1)
    assert placed(orders) == [1]
    [committed] = triumvir_fake.committed
    assert committed.first_attempt != committed.id
    assert (triumvir.abort(committed.id), triumvir.abort(committed.first_attempt)) == ("committed", "aborted")


def test_asyncio(triumvir_fake):
    connection = AsyncMock()
    client = AsyncTriumvir(databases={"orders": connection})

    async def work(transaction):
        async with transaction.at("orders") as orders:
            await orders.execute("insert …")

    triumvir_fake.fail("commit", Conflict("a lock"))
    asyncio.run(client.transact(work))
    assert (connection.execute.await_count, connection.commit.await_count) == (2, 1)
    assert asyncio.run(client.abort(triumvir_fake.committed[0].id)) == "committed"


@pytest.mark.parametrize("method", ["commit", "rollback"])
def test_the_end_of_a_transaction_in_a_block_is_refused(orders, triumvir_fake, method):
    with pytest.raises(NotPrepared, match=f"(?i){method}"), client_for(orders).begin() as transaction:
        with transaction.at("orders") as connection:
            connection.execute("insert into placed values (1)")
            getattr(connection, method)()
            connection.execute("insert into placed values (2)")
    assert (placed(orders), triumvir_fake.committed) == ([], [])


@pytest.mark.parametrize(
    ("part", "error"),
    [
        ({"pubish": [{"to": "a", "data": 1}]}, Refused),
        ({"publish": [{"to": "a", "dta": 1}]}, Refused),
        ({"publish": {"to": "a", "data": 1}}, Refused),
        ({"publish": [{"to": "a"}]}, Refused),
        ({"publish": [{"to": "a", "data": 1, "key": "k", "tombstone": True}]}, Refused),
        ({"publish": [{"to": "a", "tombstone": True}]}, Refused),
        ({"publish": [{"to": "a", "base64": "*"}]}, Refused),
        ({"publish": [{"to": "a", "data": 1, "key": 42}]}, Refused),
        ({"publish": [{"to": "a", "data": 1, "partition": -1}]}, Refused),
        ({"publish": [{"to": "a", "data": 1, "headers": {"h": {"hex": "0"}}}]}, Refused),
        ({"publish": [{"to": "a", "data": b"", "base64": ""}]}, TypeError),
        ({"request": {1, 2}}, TypeError),
    ],
)
def test_wrong_parts_are_refused(orders, triumvir_fake, part, error):
    with pytest.raises(error), triumvir.begin() as transaction:
        place_order(orders, 1)
        transaction.add("other", **part)
    assert (placed(orders), triumvir_fake.committed) == ([], [])


def test_a_message_can_have_bytes(triumvir_fake):
    binary = {"to": "a", "data": b"\0\xff", "key": b"\0*", "partition": 3, "headers": {"h": b"\xff", "t": b"text"}}
    with triumvir.begin() as transaction:
        transaction.add("events", publish=[binary, {"to": "a", "key": bytearray(b"41"), "tombstone": True}])
    part = triumvir_fake.committed[0].parts["events"]
    assert part["publish"][0] == binary
    assert json.loads(document("events", part))["publish"] == [
        {
            "to": "a",
            "base64": "AP8=",
            "key": {"hex": "002a"},
            "partition": 3,
            "headers": {"h": {"hex": "ff"}, "t": "text"},
        },
        {"to": "a", "key": "41", "tombstone": True},
    ]


def test_a_message_counts_only_when_its_transaction_has_committed(triumvir_fake):
    triumvir = Triumvir(databases={"orders": MagicMock()})

    def receive(transaction):
        with transaction.at("orders", once=("shipper", 1)):
            pass

    with pytest.raises(Conflict, match="still works"), triumvir.begin() as transaction:
        receive(transaction)
        with triumvir.independent():
            Triumvir(databases={"orders": MagicMock()}, patience=0).transact(receive)
    triumvir_fake.fail("commit", Conflict("a lock"))
    triumvir_fake.fail("answer", Unknown("no answer"))
    with pytest.raises(Unknown) as raised:
        triumvir.transact(receive)
    with pytest.raises(AlreadyDone):
        triumvir.transact(receive)
    assert triumvir_fake.received == {("shipper", "1"): raised.value.id}


def test_a_service_can_join(orders, triumvir_fake):
    def insert(txn, number):
        with client_for(orders).join(txn).at("orders") as connection:
            connection.execute("insert into placed values (?)", [number])

    with pytest.raises(Refused, match="lacks add"), triumvir.begin() as transaction:
        insert(transaction.id, 1)
    with triumvir.begin() as transaction:
        transaction.add("orders", prepared=True)
        insert(transaction.id, 2)
        assert placed(orders) == []
    assert placed(orders) == [2]


@pytest.mark.parametrize("library", ["sqlite3", "sqlalchemy"])
@pytest.mark.parametrize("fails", [False, True])
def test_registered_databases(orders, triumvir_fake, library, fails):
    source, text, stock = lambda: sqlite3.connect(orders), str, MagicMock()
    if library == "sqlalchemy":
        alchemy, orm = need("sqlalchemy"), need("sqlalchemy.orm")
        source, text = orm.sessionmaker(alchemy.create_engine(f"sqlite:///{orders}")), alchemy.text

    @Triumvir(databases={"orders": source, "stock": stock}).transaction
    def place(transaction):
        for number in (1, 2):
            with transaction.at("orders") as handle:
                handle.execute(text(f"insert into placed values ({number})"))
        with transaction.at("stock") as handle:
            handle.execute("update items …")

    triumvir_fake.fail("commit", Refused("no money") if fails else Conflict("a lock"))
    with pytest.raises(Refused) if fails else nullcontext():
        place()
    assert (placed(orders), stock.commit.call_count) == (([], 0) if fails else ([1, 2], 1))


def test_none_is_not_published(triumvir_fake):
    with pytest.raises(TypeError, match="`data` is None"), triumvir.begin() as transaction:
        transaction.add("events", publish=[{"to": "a", "data": None}])


def test_sagas_are_recorded_with_their_transaction(triumvir_fake):
    def work(transaction):
        order.start(2, {"item": "book"})
        order.signal_or_start(3, "add", 5, input="new", transaction=transaction)

    order = triumvir.saga("order")
    order.start(1).signal("paid", 20)
    triumvir_fake.fail("commit", Conflict("a lock"))
    triumvir.transact(work)
    assert triumvir_fake.started == [("order/1", None), ("order/2", {"item": "book"}), ("order/3", "new")]
    assert triumvir_fake.signals == [("order/1", "paid", 20), ("order/3", "add", 5)]


def test_all_else_about_sagas_needs_the_test_server(triumvir_fake):
    order = triumvir.saga("order")
    for use in order.start(1).describe, order.find, lambda: order.schedule("daily", "0 0 * * *"):
        with pytest.raises(NotImplementedError, match="triumvir_server"):
            use()


def test_a_missing_table_is_not_retried(tmp_path, triumvir_fake, caplog):
    with pytest.raises(sqlite3.OperationalError, match="no such table"):
        place_order(tmp_path / "empty", 1)
    assert "again" not in caplog.text
