"""Places an order in two databases with psycopg 2: python with_psycopg2.py NUMBER ITEM"""

import sys

import psycopg2

from triumvir import Transaction, Triumvir

triumvir = Triumvir(
    databases={
        "orders": lambda: psycopg2.connect(dbname="orders"),
        "stock": lambda: psycopg2.connect(dbname="stock"),
    }
)


@triumvir.transaction
def place_order(transaction: Transaction, number: int, item: str) -> None:
    with transaction.at("orders") as orders:
        orders.cursor().execute("insert into placed_orders values (%s, %s)", [number, item])
    with transaction.at("stock") as connection:
        stock = connection.cursor()
        stock.execute("update items set in_stock = in_stock - 1 where name = %s and in_stock > 0", [item])
        if stock.rowcount == 0:
            raise LookupError(f"{item} is out of stock")


if __name__ == "__main__":
    place_order(int(sys.argv[1]), sys.argv[2])
