"""Places an order in two databases with SQLAlchemy: python with_sqlalchemy.py NUMBER ITEM"""

import sys

from sqlalchemy import create_engine, update
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker

from triumvir import Transaction, Triumvir

orders_engine = create_engine("postgresql+psycopg:///orders")
stock_engine = create_engine("postgresql+psycopg:///stock")
triumvir = Triumvir(databases={"orders": sessionmaker(orders_engine), "stock": sessionmaker(stock_engine)})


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


@triumvir.transaction
def place_order(transaction: Transaction, number: int, item: str) -> None:
    with transaction.at("orders") as orders:
        orders.add(Order(number=number, item=item))
    with transaction.at("stock") as stock:
        in_stock = update(Item).where(Item.name == item, Item.in_stock > 0)
        if stock.execute(in_stock.values(in_stock=Item.in_stock - 1)).rowcount == 0:
            raise LookupError(f"{item} is out of stock")


if __name__ == "__main__":
    place_order(int(sys.argv[1]), sys.argv[2])
