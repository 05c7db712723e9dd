"""An outbox by Triumvir: the same as with polling, but the cluster is the relay.

The shop writes the message into the table `triumvir_outbox`, in its local transaction. It never
talks to the cluster. The service for orders receives the event, and writes the order.

Source: docs/use/outbox.md in this repository
"""

import asyncio
import json

import asyncpg

from lab.shop import PLACED, TAKE_ONCE, Order, Shop
from outbox_polling import write

STOCK_TABLES = TAKE_ONCE
TRIUMVIR = True
OUTBOX = "stock"

# As `take_once`, but tells a repeated order from a new one. Each row of the outbox is published, so
# a customer who asks again must not add a second one.
TAKE = """
    with known as (select from taken where number = $1),
    one as (update items set in_stock = in_stock - 1
        where name = $2 and in_stock > 0 and not exists (select from known) returning name),
    new as (insert into taken (number, item) select $1, name from one returning item)
    select exists (select from known), exists (select from new)
"""


async def place(shop: Shop, order: Order) -> bool:
    async with shop.stock.acquire() as stock, stock.transaction():
        known, new = await stock.fetchrow(TAKE, order.number, order.item)
        if new:
            await send(stock, PLACED, order.__dict__)
        return known or new


async def send(stock: asyncpg.Connection, subject: str, data: dict) -> None:
    part = json.dumps({"publish": [{"to": subject, "data": data}]})
    await stock.execute("insert into triumvir_outbox (at, part) values ('events', $1)", part)


async def started(urls: dict[str, str]) -> None:
    """For the measurement: the shop would take orders before the new cluster relays them."""
    stock = await asyncpg.connect(urls["STOCK_URL"])
    await send(stock, "stock.opened", {})
    await stock.close()
    await finished(urls)


async def finished(urls: dict[str, str]) -> None:
    """For the audit: after a kill, the relay may need some seconds."""
    stock = await asyncpg.connect(urls["STOCK_URL"])
    while await stock.fetchval("select exists (select from triumvir_outbox)"):
        await asyncio.sleep(0.2)
    await stock.close()


BACKGROUND = {"orders": write}
