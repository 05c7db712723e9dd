"""A service whose requests each commit in two databases, through one session: uvicorn shop:app"""

import asyncio
from collections.abc import AsyncIterator, Iterator
from typing import Annotated

from fastapi import Depends, FastAPI, HTTPException, Request
from fastapi.responses import JSONResponse
from sqlalchemy import create_engine
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from triumvir import Conflict, Transaction, Triumvir, Unavailable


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


app = FastAPI()
engines = {name: create_engine(f"postgresql+psycopg:///{name}", pool_size=10) for name in ("orders", "stock")}
triumvir = Triumvir(databases=engines)
free_connections = asyncio.Semaphore(10)


async def admit() -> AsyncIterator[None]:
    async with free_connections:
        yield


def begin(_: Annotated[None, Depends(admit, scope="function")]) -> Iterator[tuple[Transaction, Session]]:
    with triumvir.begin() as transaction, transaction.at("orders") as orders, transaction.at("stock") as stock:
        with Session(binds={Order: orders, Item: stock}) as session:
            yield transaction, session


async def get_db(
    begun: Annotated[tuple[Transaction, Session], Depends(begin, scope="function")],
) -> AsyncIterator[Session]:
    transaction, session = begun
    with transaction.in_context():
        yield session


SessionDep = Annotated[Session, Depends(get_db, scope="function")]


@app.exception_handler(Conflict)
@app.exception_handler(Unavailable)
def ask_for_retry(request: Request, error: Exception) -> JSONResponse:
    return JSONResponse({"detail": "nothing is committed"}, 503, {"Retry-After": "1"})


def get_item(name: str, session: SessionDep) -> Item:
    if not (item := session.get(Item, name, with_for_update=True)):
        raise HTTPException(404, f"there is no {name}")
    return item


@app.post("/items/{name}/orders/{number}", status_code=201)
def place_order(number: int, item: Annotated[Item, Depends(get_item)], session: SessionDep) -> dict[str, int]:
    if item.in_stock == 0:
        raise HTTPException(409, f"{item.name} is out of stock")
    item.in_stock -= 1
    session.add(Order(number=number, item=item.name))
    try:
        session.commit()
    except IntegrityError:
        raise HTTPException(409, f"order {number} exists") from None
    return {"left": item.in_stock}
