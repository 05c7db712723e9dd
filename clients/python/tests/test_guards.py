"""Connections and sessions that another library has changed are guarded or refused."""

import asyncio
import functools

import asyncpg
import psycopg
import pytest
from sqlalchemy.orm import Session, sessionmaker
from stacks import borrowed
from test_sqlalchemy import Item, Order, engines  # noqa: F401

from triumvir import AsyncTriumvir, NotPrepared, Triumvir, guarded

pytestmark = pytest.mark.usefixtures("triumvir_cluster")
STRAY = ["rollback", "insert into placed_orders values (1, 'book')", "commit"]


def test_a_session_that_chooses_another_engine_only_reads_there(shop, engines):  # noqa: F811
    class Routing(Session):
        def get_bind(self, mapper=None, **_):
            return engines["stock"] if mapper is Item.__mapper__ else self.bind

    @Triumvir(databases={"orders": sessionmaker(engines["orders"], class_=Routing)}).transaction
    def order(transaction, number, taken):
        with transaction.at("orders") as session:
            session.add(Order(number=number, item="book"))
            session.get(Item, "book").in_stock -= taken

    order(1, 0)
    with pytest.raises(NotPrepared, match="get_bind"):
        order(2, 1)
    assert (shop.orders(), shop.books()) == ([1], 10)


def test_the_cursors_of_a_function_are_guarded(shop):
    connection = psycopg.connect(dbname="orders", cursor_factory=functools.partial(psycopg.Cursor))
    connection.execute("select 1")
    with pytest.raises(NotPrepared), Triumvir().begin() as transaction, borrowed(transaction, "orders", connection):
        for statement in STRAY:
            connection.execute(statement)
    assert shop.orders() == []


def test_asyncpg_is_guarded_behind_the_proxy_of_a_tracer(shop):
    class Traced:
        __class__ = asyncpg.Connection

        def __getattr__(self, name):
            return getattr(self.__wrapped__, name)

        async def connect(self):
            self.__wrapped__ = await asyncpg.connect(database="orders")
            return self

    async def work(transaction):
        async with transaction.at("orders") as orders:
            for statement in STRAY:
                await orders.execute(statement)

    with pytest.raises(NotPrepared):
        asyncio.run(AsyncTriumvir(databases={"orders": Traced().connect}).transact(work))
    assert shop.orders() == []


@pytest.mark.parametrize("is_pooled", [True, False])
def test_an_earlier_connection_of_asyncpg_does_not_write_in_a_transaction(shop, is_pooled):
    async def main():
        async with asyncpg.create_pool(database="orders", min_size=1, max_size=1) as pool:
            earlier = await (guarded(pool).acquire() if is_pooled else guarded(asyncpg.connect)(database="orders"))
            try:
                for write in (
                    lambda _: earlier.executemany(command=STRAY[1], args=[()]),
                    lambda _: earlier.copy_records_to_table("placed_orders", records=[(2, "book")]),
                ):
                    with pytest.raises(NotPrepared, match="would commit outside"):
                        await AsyncTriumvir().transact(write)
                await earlier.execute(STRAY[1])
            finally:
                await (pool.release(earlier) if is_pooled else earlier.close())

    asyncio.run(main())
    assert shop.orders() == [1]


def test_a_guarded_pool_does_not_take_a_row_for_a_connection():
    class Row(asyncpg.Record):
        def __getattr__(self, name):
            return self[name]

    async def main():
        async with guarded(asyncpg.create_pool(database="orders", min_size=1, record_class=Row)) as pool:
            return (await pool.fetchrow("select 1 as n")).n

    assert asyncio.run(main()) == 1
