"""The service for the stock, with its own database."""

import psycopg

from triumvir import Transaction

TABLES = """
    create table if not exists items (name text primary key, in_stock int not null);
    create table if not exists taken (order_number int primary key, item text not null);
"""


class OutOfStock(Exception):
    pass


def connect() -> psycopg.Connection:
    return psycopg.connect(dbname="stock")


def create_tables(books: int) -> None:
    with connect() as database:
        database.execute(TABLES)
        database.execute("insert into items values ('book', %s) on conflict do nothing", [books])


def take(transaction: Transaction, item: str, order_number: int) -> None:
    """Takes one item for an order. It is gone once the transaction is committed."""
    with transaction.at("stock") as database:
        found = database.execute("update items set in_stock = in_stock - 1 where name = %s and in_stock > 0", [item])
        if found.rowcount == 0:
            raise OutOfStock(item)
        database.execute("insert into taken values (%s, %s)", [order_number, item])
