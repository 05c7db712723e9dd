"""Flask-SQLAlchemy's `db.session` and `Model.query` in the blocks of registered databases."""

from contextlib import suppress

import pytest
from flask import Flask
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy import event
from sqlalchemy.orm import Mapped, mapped_column

from triumvir import Conflict, NotPrepared, Triumvir
from triumvir.flask import database

db = SQLAlchemy()
triumvir = Triumvir(databases={"orders": database(db), "stock": database(db, "stock")})


class Order(db.Model):
    __tablename__ = "placed_orders"
    number: Mapped[int] = mapped_column(primary_key=True)
    item: Mapped[str] = mapped_column(default="book")


class Item(db.Model):
    __bind_key__, __tablename__ = "stock", "items"
    name: Mapped[str] = mapped_column(primary_key=True)
    in_stock: Mapped[int]


@pytest.fixture(autouse=True)
def app(triumvir_cluster, shop):
    app = Flask(__name__)
    app.config["SQLALCHEMY_DATABASE_URI"] = "postgresql+psycopg:///orders"
    app.config["SQLALCHEMY_BINDS"] = {"stock": "postgresql+psycopg:///stock"}
    db.init_app(app)
    with app.app_context():
        yield app
        db.session.remove()
        for engine in db.engines.values():
            engine.dispose()


def add_order(number):
    db.session.add(Order(number=number))
    db.session.commit()


@triumvir.transaction
def place_order(transaction, number, failures=()):
    with transaction.at("orders"):
        add_order(number)
        with transaction.at("stock"), db.session.begin():
            Item.query.one().in_stock -= 1
        assert db.session.get(Order, number)
    if failures:
        raise failures.pop()


def test_existing_code_commits_in_both_databases_or_in_none(shop):
    before = db.session()
    assert Item.query.one().in_stock == 10
    place_order(1, [Conflict("a lock")])
    with pytest.raises(LookupError):
        place_order(2, [LookupError()])
    assert (shop.orders(), shop.books(), db.session() is before) == ([1], 9, True)
    add_order(3)
    assert shop.orders() == [1, 3]


def test_a_view_commits(shop, app):
    app.post("/<int:number>")(lambda number: place_order(number) or "placed")
    assert [app.test_client().post("/1").status_code for _ in range(2)] == [200, 500]
    assert (shop.orders(), shop.books()) == ([1], 9)


def test_a_block_with_a_savepoint_is_rolled_back_alone(shop):
    with triumvir.begin() as transaction, transaction.at("orders") as session:
        with suppress(LookupError), transaction.at("orders", savepoint=True):
            add_order(1)
            raise LookupError
        assert db.session() is session
        add_order(2)
    assert shop.orders() == [2]


@pytest.mark.parametrize("block", [None, "stock"])
def test_a_write_outside_its_block_is_refused(shop, block):
    with pytest.raises(NotPrepared, match="would commit outside"), triumvir.begin() as transaction:
        with transaction.at(block) if block else transaction.in_context():
            add_order(1)
    assert shop.orders() == []


def test_the_change_of_an_object_from_before_the_block_is_not_lost_silently(shop):
    book = Item.query.one()
    with pytest.raises(NotPrepared, match="loaded or merged there"), triumvir.begin() as transaction:
        place_order(1)
        with transaction.at("stock"):
            book.in_stock -= 1
            db.session.commit()
    assert (shop.orders(), shop.books()) == ([], 10)


def test_the_listeners_of_the_global_session_follow_the_decision(shop):
    def committed(session):
        seen.append(shop.orders())

    seen = []
    event.listen(db.session, "after_commit", committed)
    try:
        with triumvir.begin() as transaction, transaction.at("orders"):
            add_order(1)
    finally:
        event.remove(db.session, "after_commit", committed)
    assert seen and all(one == [1] for one in seen)


def test_a_test_rolls_back_the_work_of_the_global_session(shop, triumvir_server):
    with db.engine.connect() as connection, connection.begin() as outer:
        triumvir_server.use_transaction("orders", connection)
        with triumvir.begin() as transaction, transaction.at("orders"):
            add_order(1)
        assert connection.execute(db.select(Order.number)).all() == [(1,)]
        outer.rollback()
    assert shop.orders() == []
