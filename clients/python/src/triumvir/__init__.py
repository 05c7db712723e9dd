"""One transaction over several databases, message brokers and services.

    triumvir = Triumvir()

    @triumvir.transaction
    def place_order(transaction, number, item):
        with transaction.at("orders", psycopg.connect(dbname="orders")) as orders:
            orders.execute("insert into placed_orders values (%s, %s)", [number, item])
        with transaction.at("stock", psycopg.connect(dbname="stock")) as stock:
            stock.execute("update items set in_stock = in_stock - 1 where name = %s", [item])

`AsyncTriumvir` does the same with asyncio, and `triumvir.django.atomic` with Django.
"""

from .aio import AsyncTransaction, AsyncTriumvir
from .client import Transaction, Triumvir
from .errors import AlreadyDone, Conflict, Error, NotPrepared, Refused, Unavailable, Unknown
from .receiving import message_id

__all__ = [
    "AlreadyDone",
    "AsyncTransaction",
    "AsyncTriumvir",
    "Conflict",
    "Error",
    "NotPrepared",
    "Refused",
    "Transaction",
    "Triumvir",
    "Unavailable",
    "Unknown",
    "message_id",
]
