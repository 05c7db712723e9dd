"""The service for orders. It commits its own row and the work of the stock service: uvicorn orders_service:app"""

import os
from collections.abc import AsyncIterator
from typing import Annotated
from urllib.parse import quote

import httpx
import psycopg
from fastapi import Depends, FastAPI, HTTPException
from pydantic import BaseModel

from triumvir import AsyncTransaction, AsyncTriumvir

app = FastAPI()
triumvir = AsyncTriumvir(databases={"orders": lambda: psycopg.AsyncConnection.connect(dbname="orders")})


class Order(BaseModel):
    number: int
    item: str


async def stock_client() -> AsyncIterator[httpx.AsyncClient]:
    async with httpx.AsyncClient(base_url=os.environ.get("STOCK_URL", "http://127.0.0.1:8002")) as client:
        yield client


@app.post("/orders", status_code=201)
@triumvir.transaction
async def place_order(
    transaction: AsyncTransaction, order: Order, stock: Annotated[httpx.AsyncClient, Depends(stock_client)]
) -> Order:
    async with transaction.at("orders") as orders:
        await orders.execute("insert into placed_orders values (%s, %s)", [order.number, order.item])
    # Before the call: then an abort reaches the stock, too, even if the answer is lost.
    transaction.add("stock", prepared=True)
    answer = await stock.post(f"/items/{quote(order.item, safe='')}/take", headers={"Transaction-Id": transaction.id})
    if answer.status_code == 409:
        raise HTTPException(409, answer.json()["detail"])
    answer.raise_for_status()
    return order
