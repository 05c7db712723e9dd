"""What the setting `one_phase` does without a database server."""

import sqlite3
from contextlib import closing, nullcontext
from pathlib import Path

import pytest

from triumvir import Triumvir, Unavailable
from triumvir.errors import Malformed
from triumvir.ids import checked_id, new_key
from triumvir.one_phase import table


def test_the_statements_are_a_copy_of_the_shared_ones():
    original = Path(__file__).parents[3] / "one-phase.json"
    assert Path(table.__file__).with_name("one-phase.json").read_bytes() == original.read_bytes()


def test_a_transaction_without_a_writer_has_an_id_that_the_cluster_would_refuse(nobody):
    client = Triumvir([nobody], one_phase=True, patience=0)
    with client.begin() as transaction:
        assert repr(transaction) == "Transaction(parts={}, results={})"
    for txn in transaction.id, transaction.first_attempt:
        with pytest.raises(Malformed):
            client.abort(txn)


def test_a_first_attempt_from_the_program_needs_the_cluster(nobody):
    with pytest.raises(Unavailable), Triumvir([nobody], one_phase=True, patience=0).begin(f"orders/{new_key()}"):
        pass


def test_an_id_is_settled_only_at_a_registered_database(nobody):
    client = Triumvir([nobody], databases={"orders": lambda: pytest.fail("it has connected")})
    with pytest.raises(ValueError, match="stock is not registered"):
        client.abort(f"stock/{new_key()}")
    with pytest.raises(Malformed):
        client.abort(f"orders/{new_key()}'; drop table t")


def test_the_fake_ignores_the_setting(triumvir_fake):
    with closing(sqlite3.connect(":memory:")) as connection:
        client = Triumvir(databases={"orders": lambda: nullcontext(connection)}, one_phase=True)
        with client.begin() as transaction, transaction.at("orders") as orders:
            orders.execute("create table t (n int)")
        assert connection.execute("select name from sqlite_master").fetchall() == [("t",)]
    assert [one.id for one in triumvir_fake.committed] == [checked_id(transaction.id)]
