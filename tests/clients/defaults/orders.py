"""Places an order for each line `NUMBER ITEM` of its input, with the default settings."""

import sys

import psycopg

from triumvir import Triumvir

triumvir = Triumvir(
    databases={
        "orders": lambda: psycopg.connect(dbname="orders"),
        "stock": lambda: psycopg.connect(dbname="stock"),
    }
)


@triumvir.transaction
def place_order(transaction, number, item):
    with transaction.at("orders") as orders:
        orders.execute("insert into placed_orders values (%s, %s)", [number, item])
    with transaction.at("stock") as stock:
        stock.execute("update items set in_stock = in_stock - 1 where name = %s", [item])


for line in sys.stdin:
    try:
        place_order(*line.split())
        print("order placed", flush=True)
    except Exception as error:
        print(f"order failed: {error!r}", flush=True)
