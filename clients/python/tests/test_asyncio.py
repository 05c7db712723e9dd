"""`AsyncTriumvir` with asyncpg, psycopg and SQLAlchemy."""

import asyncio
from contextlib import suppress
from functools import partial

import asyncpg
import psycopg
import pytest
from sqlalchemy import text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

from triumvir import AsyncTriumvir, NotPrepared, Refused

pytestmark = pytest.mark.usefixtures("triumvir_cluster")
DATABASES = {name: partial(psycopg.AsyncConnection.connect, dbname=name) for name in ("orders", "stock")}
triumvir = AsyncTriumvir(databases=DATABASES)
INSERT = "insert into placed_orders values ({}, 'book')"
TAKE = "update items set in_stock = in_stock - 1"


def test_asyncpg(shop):
    async def main():
        async with asyncpg.create_pool(database="orders") as orders, asyncpg.create_pool(database="stock") as stock:
            triumvir = AsyncTriumvir(databases={"orders": orders, "stock": stock})

            @triumvir.transaction
            async def place_order(transaction, number):
                async with transaction.at("orders") as connection:
                    await connection.execute("insert into placed_orders values ($1, 'book')", number)
                async with transaction.at("stock") as connection:
                    await connection.execute(TAKE)

            await asyncio.gather(*map(place_order, range(1, 9)))
            with pytest.raises(asyncpg.UniqueViolationError):
                await place_order(1)

    asyncio.run(main())
    assert (shop.orders(), shop.books()) == (list(range(1, 9)), 2)


def test_psycopg(shop):
    async def main(number):
        async with triumvir.begin() as transaction:
            async with transaction.at("orders") as orders:
                await orders.execute(INSERT.format(number))
            async with transaction.at("stock") as stock:
                await stock.execute(TAKE)

    # Each has an event loop of its own.
    asyncio.run(main(1))
    asyncio.run(main(2))
    assert (shop.orders(), shop.books()) == ([1, 2], 8)


@pytest.mark.parametrize("driver", ["asyncpg", "psycopg"])
def test_sqlalchemy(shop, driver):
    async def main():
        engines = {name: create_async_engine(f"postgresql+{driver}:///{name}") for name in ("orders", "stock")}
        triumvir = AsyncTriumvir(databases={**engines, "orders": async_sessionmaker(engines["orders"])})
        for number in (1, 2):
            async with triumvir.begin() as transaction:
                async with transaction.at("orders") as orders:
                    await orders.execute(text(INSERT.format(number)))
                async with transaction.at("stock") as stock:
                    await stock.execute(text(TAKE))
        for engine in engines.values():
            await engine.dispose()

    asyncio.run(main())
    assert (shop.orders(), shop.books()) == ([1, 2], 8)


def test_a_cancelled_order_is_undone(shop):
    async def main():
        has_written = asyncio.Event()

        async def work(transaction):
            async with transaction.at("orders") as orders:
                await orders.execute(INSERT.format(1))
            has_written.set()
            await asyncio.sleep(60)

        task = asyncio.create_task(triumvir.transact(work))
        await has_written.wait()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    asyncio.run(main())
    assert shop.orders() == []


def test_failures_have_the_same_errors(shop):
    async def main():
        with pytest.raises(Refused, match="ordrs"):
            async with AsyncTriumvir(databases={"ordrs": DATABASES["orders"]}).begin() as transaction:
                async with transaction.at("ordrs"):
                    pass
        with pytest.raises(NotPrepared):
            async with (
                asyncpg.create_pool(database="orders") as pool,
                AsyncTriumvir(databases={"orders": pool}).begin() as transaction,
            ):
                async with transaction.at("orders") as orders:
                    with pytest.raises(asyncpg.DivisionByZeroError):
                        await orders.execute("select 1 / 0")
        with pytest.raises(Refused, match="abort"):
            async with triumvir.begin() as transaction:
                async with transaction.at("orders") as orders:
                    await orders.execute(INSERT.format(1))
                assert await triumvir.abort(transaction.id, ["orders"]) == "aborted"

    asyncio.run(main())
    assert shop.orders() == []


def test_a_task_that_is_left_over_commits_nothing(shop):
    @triumvir.transaction
    async def order(transaction):
        async with transaction.at("orders") as orders:
            await orders.execute(INSERT.format(1))

    async def main():
        has_failed = asyncio.Event()

        async def late():
            await has_failed.wait()
            await order()

        with pytest.raises(LookupError):
            async with triumvir.begin():
                task = asyncio.create_task(late())
                raise LookupError
        has_failed.set()
        with pytest.raises(NotPrepared, match="has ended"):
            await task

    asyncio.run(main())
    assert shop.orders() == []


def test_a_task_that_starts_during_the_commit_waits_for_its_outcome(shop):
    @triumvir.transaction
    async def order(transaction, number):
        async with transaction.at("orders") as orders:
            await orders.execute(INSERT.format(number))

    async def main(number, operation):
        with suppress(Refused):
            async with triumvir.begin() as transaction:
                transaction.add("keys", operations=[operation])
                task = asyncio.create_task(order(number))
        await task

    with pytest.raises(NotPrepared, match="has ended"):
        asyncio.run(main(1, {"expect": {"key": "absent", "value": 1}}))
    asyncio.run(main(2, {"get": {"key": "absent"}}))
    assert shop.orders() == [2]
