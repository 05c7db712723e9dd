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
from .sagas.aio import AsyncSaga, AsyncSagaHandle, AsyncStep
from .sagas.attempt import Call
from .sagas.base import SagaDescription
from .sagas.threads import Saga, SagaHandle, Step

__all__ = [
    "AlreadyDone",
    "AsyncSaga",
    "AsyncSagaHandle",
    "AsyncStep",
    "AsyncTransaction",
    "AsyncTriumvir",
    "Call",
    "Conflict",
    "Error",
    "NotPrepared",
    "Refused",
    "Saga",
    "SagaDescription",
    "SagaHandle",
    "Step",
    "Transaction",
    "Triumvir",
    "Unavailable",
    "Unknown",
    "message_id",
]
