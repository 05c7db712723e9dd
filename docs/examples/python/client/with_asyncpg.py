"""Places an order in two databases with asyncpg: python with_asyncpg.py NUMBER ITEM"""

import asyncio
import sys

import asyncpg

from triumvir import AsyncTransaction, AsyncTriumvir


async def place_order(transaction: AsyncTransaction, number: int, item: str) -> None:
    async with transaction.at("orders") as orders:
        await orders.execute("insert into placed_orders values ($1, $2)", number, item)
    async with transaction.at("stock") as stock:
        taken = await stock.execute("update items set in_stock = in_stock - 1 where name = $1 and in_stock > 0", item)
        if taken == "UPDATE 0":
            raise LookupError(f"{item} is out of stock")


async def main() -> None:
    async with asyncpg.create_pool(database="orders") as orders, asyncpg.create_pool(database="stock") as stock:
        triumvir = AsyncTriumvir(databases={"orders": orders, "stock": stock})
        await triumvir.transact(place_order, int(sys.argv[1]), sys.argv[2])


if __name__ == "__main__":
    asyncio.run(main())
