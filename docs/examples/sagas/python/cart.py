"""A cart that its first signal starts, with asyncio: python cart.py NUMBER

A change is a signal whose sender waits for the answer. The checkout writes to the database `orders`.
"""

import asyncio
import sys
import uuid
from datetime import timedelta
from typing import Any

import psycopg

from triumvir import AsyncStep, AsyncTriumvir

triumvir = AsyncTriumvir(databases={"orders": lambda: psycopg.AsyncConnection.connect(dbname="orders")})
cart = triumvir.saga("cart")
cart.wait("next", signals=["change", "checkout"], within=timedelta(days=1), otherwise=None)


@cart.step(pivot=True)
async def update(step: AsyncStep) -> Any:
    state, signal = step.result_of("update", {"items": {}, "answers": []}), step.result_of("next")
    if signal is None:
        step.end()  # The cart is abandoned.
    elif signal["signal"] == "change":
        request, item, more = signal["value"]
        count = state["items"].get(item, 0) + more
        if count >= 0:
            state["items"][item] = count
        state["answers"] = [*state["answers"][-50:], [request, count >= 0]]
        step.go_to("next")
    return state


@cart.local("orders")
async def checkout(step: AsyncStep, orders: psycopg.AsyncConnection[Any]) -> None:
    for item, count in step.result_of("update")["items"].items():
        await orders.execute("insert into cart_lines values (%s, %s, %s)", [step.saga_key, item, count])


async def change(key: str, item: str, more: int) -> bool:
    """Returns whether the cart has accepted the change. One that is queued behind a checkout opens the next cart."""
    request = str(uuid.uuid4())
    saga = await cart.signal_or_start(key, "change", [request, item, more], id=request)
    for _ in range(1000):
        found = await saga.describe()
        if request in (answers := dict(found.results.get("update", {}).get("answers", []))):
            return bool(answers[request])
        await asyncio.sleep(0.05)
    raise TimeoutError("no answer was seen, but the change may still count")


async def main(key: str) -> None:
    async with await psycopg.AsyncConnection.connect(dbname="orders") as orders:
        await orders.execute("create table if not exists cart_lines (cart text, item text, count int)")
    async with cart.working():
        for item, more in ("book", 2), ("pen", 1), ("pen", -5), ("book", -1):
            print(item, more, "accepted" if await change(key, item, more) else "rejected")
        await cart.handle(key).signal("checkout")
        print(await cart.handle(key).wait())


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
