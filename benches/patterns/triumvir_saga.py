"""A saga by Triumvir: each step is a transaction, and its commit also moves the saga.

The first step takes the item. The second writes the order and publishes the event. Each commits
exactly once, so no statement is idempotent, and there is no outbox. Only the first can be refused,
so this shop needs no compensation.

Source: docs/use/sagas.md and docs/use/sagas-http.md in this repository
"""

import asyncio

import aiohttp

from lab.shop import PLACED, Order, Shop
from triumvir import TAKE, WRITE, session

TRIUMVIR = True

# After a second, the step of a dead worker goes to another, as in the orchestrated saga.
PLAN = {"steps": [{"name": name, "timeout_millis": 1000} for name in ("take", "place")]}
WORKERS = 16


async def place(shop: Shop, order: Order) -> bool:
    path = f"sagas/order/{order.number}"
    saga = await ask(shop.replicas, "PUT", path, {"input": order.__dict__})
    while saga["state"] not in ("done", "undone"):
        saga = await ask(shop.replicas, "GET", f"{path}?wait=4s")
    return saga["state"] == "done"


def parts(step: str, order: Order) -> list[dict]:
    params = [order.number, order.item]
    if step == "take":
        return [{"at": "stock", "sql": [{"text": TAKE, "params": params, "expect_rows": 1}]}]
    return [
        {"at": "orders", "sql": [{"text": WRITE, "params": params}]},
        {"at": "events", "publish": [{"to": PLACED, "data": order.__dict__}]},
    ]


async def work(shop: Shop) -> None:
    while True:
        attempt = await ask(shop.replicas, "POST", "claims/order?wait=4s", PLAN)
        if "retry" in attempt:
            raise RuntimeError(attempt)
        if "id" in attempt:
            path = f"transactions/{attempt['id']}"
            request = {"parts": parts(attempt["step"], Order(**attempt["input"])), "step": {}}
            answer = await ask(shop.replicas, "POST", f"{path}/commit", request)
            if "retry" in answer:
                why = {"step": {"error": answer["title"]}}
                await ask(shop.replicas, "POST", f"{path}/abort", why)


async def alongside(shop: Shop) -> None:
    """Each process of the shop is also a worker."""
    async with asyncio.TaskGroup() as workers:
        for _ in range(WORKERS):
            workers.create_task(work(shop))


async def finished(urls: dict[str, str]) -> None:
    """For the audit: a saga whose customer has left may still be in its backoff."""
    async with session():
        while (await ask(urls["TRIUMVIR_REPLICAS"].split(","), "GET", "sagas?limit=1"))["sagas"]:
            await asyncio.sleep(0.2)


async def ask(replicas: list[str], method: str, path: str, body: dict | None = None) -> dict:
    """Sends the request to one replica after another until the answer is final."""
    while True:
        asked = replicas[0]
        try:
            async with session().request(
                method, f"http://{asked}/v1/{path}", json=body
            ) as response:
                answer = await response.json(content_type=None)
        except (aiohttp.ClientError, TimeoutError):
            answer = {"retry": "same-request"}
        if answer.get("retry") != "same-request":
            return answer
        if asked == replicas[0]:
            replicas.append(replicas.pop(0))
        await asyncio.sleep(0.02)
