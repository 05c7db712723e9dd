"""Triumvir: three replicas take the decision, so that nobody has to wait for one process or disk.

The shop sends all changes in one request. An adapter beside each database runs them there, prepares
them, and commits them if all others can do so, too. The event is published if and only if the
transaction commits.

Source: docs/use/http.md and docs/use/messages.md in this repository
"""

import asyncio
import secrets
import time
from functools import cache
from uuid import UUID

import aiohttp

from lab.shop import PLACED, TAKE_ONCE, Order, Shop, is_placed

STOCK_TABLES = TAKE_ONCE
TRIUMVIR = True

WRITE = "insert into orders (number, item) values ($1, $2)"
TAKE = """
    with one as (
        update items set in_stock = in_stock - 1 where name = $2 and in_stock > 0 returning name)
    insert into taken (number, item) select $1, name from one
"""
# PostgreSQL refuses a second row with the same key.
KNOWN = "sql-23505"


async def place(shop: Shop, order: Order) -> bool:
    params = [order.number, order.item]
    request = {
        "parts": [
            {"at": "orders", "sql": [{"text": WRITE, "params": params}]},
            {"at": "stock", "sql": [{"text": TAKE, "params": params, "expect_rows": 1}]},
            {"at": "events", "publish": [{"to": PLACED, "data": order.__dict__}]},
        ]
    }
    while True:
        answer = await commit(shop, new_id(), request)
        match answer.get("retry"):
            case None:
                return True
            case "new-transaction":
                await asyncio.sleep(0.05)
            case "no":
                # The item is sold out, or the customer has asked again.
                return answer["cause"]["word"] == KNOWN or await is_placed(shop.orders, order)


async def commit(shop: Shop, txn: UUID, request: dict) -> dict:
    """Sends the request to one replica after another until the answer is final."""
    while True:
        url = f"http://{shop.replicas[0]}/v1/transactions/{txn}/commit"
        try:
            async with session().post(url, json=request) as response:
                answer = await response.json(content_type=None)
        except (aiohttp.ClientError, TimeoutError):
            answer = {"retry": "same-request"}
        if answer.get("retry") != "same-request":
            return answer
        shop.replicas.append(shop.replicas.pop(0))
        await asyncio.sleep(0.02)


@cache
def session() -> aiohttp.ClientSession:
    return aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=15))


def new_id() -> UUID:
    """A UUID of version 7: the time in milliseconds, and a random number."""
    millis = time.time_ns() // 1_000_000
    return UUID(
        int=millis << 80 | 7 << 76 | secrets.randbits(12) << 64 | 2 << 62 | secrets.randbits(62)
    )
