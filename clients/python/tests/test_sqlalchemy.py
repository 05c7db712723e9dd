"""`Triumvir` with SQLAlchemy."""

from contextlib import suppress

import pytest
from sqlalchemy import create_engine, text, update
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker

from triumvir import Conflict, NotPrepared, Triumvir

pytestmark = pytest.mark.usefixtures("triumvir_cluster")


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "placed_orders"
    number: Mapped[int] = mapped_column(primary_key=True)
    item: Mapped[str]


class Item(Base):
    __tablename__ = "items"
    name: Mapped[str] = mapped_column(primary_key=True)
    in_stock: Mapped[int]


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
@pytest.mark.parametrize("isolation", ["READ COMMITTED", "AUTOCOMMIT"])
def test_sessions_and_connections(shop, driver, isolation):
    orders_engine = create_engine(f"postgresql+{driver}:///orders", isolation_level=isolation)
    stock_engine = create_engine(f"postgresql+{driver}:///stock", isolation_level=isolation)
    triumvir = Triumvir(databases={"orders": sessionmaker(orders_engine), "stock": sessionmaker(stock_engine)})

    @triumvir.transaction
    def place_order(transaction, number):
        # A new object is written at the end of the block, without a call of `flush`.
        with transaction.at("orders") as orders:
            orders.add(Order(number=number, item="book"))
        with transaction.at("stock") as stock:
            stock.execute(update(Item).values(in_stock=Item.in_stock - 1))
        if number == 3:
            raise LookupError

    place_order(1)
    place_order(2)
    with pytest.raises(LookupError):
        place_order(3)
    with Triumvir(databases={"stock": stock_engine}).begin() as transaction, transaction.at("stock") as connection:
        connection.execute(text("update items set in_stock = in_stock + 1"))
    assert (shop.orders(), shop.books()) == ([1, 2], 9)
    orders_engine.dispose()
    stock_engine.dispose()


@pytest.fixture
def engines():
    engines = {name: create_engine(f"postgresql+psycopg:///{name}") for name in ("orders", "stock")}
    yield engines
    for engine in engines.values():
        engine.dispose()


def test_the_commit_of_a_session_expires_its_objects(shop, registered):
    with registered.begin() as transaction, transaction.at("stock") as stock:
        book = stock.get(Item, "book")
        stock.execute(text("update items set in_stock = 1"))
        stock.commit()
        assert book.in_stock == 1


@pytest.fixture
def registered(engines):
    return Triumvir(databases={name: sessionmaker(engine) for name, engine in engines.items()})


def test_existing_functions_share_a_transaction(shop, registered):
    def create(session, number):
        with session.begin():
            session.add(order := Order(number=number, item="book"))
        return order

    def create_if_absent(session, number):
        try:
            session.add(Order(number=number, item="book"))
            session.commit()
        except IntegrityError:
            session.rollback()

    with registered.begin() as transaction:
        with transaction.at("orders") as orders:
            first = create(orders, 1)
        with transaction.at("orders") as orders:
            orders.expunge(first)
            create_if_absent(orders, 1)
            create_if_absent(orders, 2)
            with suppress(LookupError), orders.begin_nested():
                create(orders, 3)
                raise LookupError
        with suppress(LookupError), transaction.at("orders", savepoint=True) as orders:
            create_if_absent(orders, 4)
            raise LookupError
        with transaction.at("stock") as stock:
            book = stock.get(Item, "book")
        book.in_stock -= 1
        assert shop.orders() == []
    assert (shop.orders(), shop.books(), book.in_stock) == ([1, 2], 9, 9)


def test_a_registered_session_refuses_an_object_of_an_earlier_attempt(shop, registered):
    order, failures = Order(number=1, item="book"), [Conflict("a lock")]

    def place_order(transaction):
        with transaction.at("orders") as orders:
            orders.add(order)
        if failures:
            raise failures.pop()

    with pytest.raises(NotPrepared, match="Create or load it inside"):
        registered.transact(place_order)
    assert shop.orders() == []


@pytest.mark.parametrize("mistake", ["close", "flush"])
def test_a_registered_session_loses_no_object_silently(shop, registered, mistake):
    with pytest.raises(NotPrepared), registered.begin() as transaction, transaction.at("orders") as orders:
        orders.add(Order(number=1, item="book" if mistake == "close" else None))
        with suppress(Exception):
            getattr(orders, mistake)()
