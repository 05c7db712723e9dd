"""The service for the stock. It works in the transaction of its caller: uvicorn stock_service:app --port 8002"""

from typing import Annotated
from uuid import UUID

import psycopg
from fastapi import FastAPI, Header, HTTPException

from triumvir import Triumvir

app = FastAPI()
triumvir = Triumvir(databases={"stock": lambda: psycopg.connect(dbname="stock")})


@app.post("/items/{item}/take")
def take(item: str, transaction_id: Annotated[UUID, Header()]) -> None:
    with triumvir.join(str(transaction_id)).at("stock") as stock:
        taken = stock.execute("update items set in_stock = in_stock - 1 where name = %s and in_stock > 0", [item])
        if taken.rowcount == 0:
            raise HTTPException(409, f"{item} is out of stock")
