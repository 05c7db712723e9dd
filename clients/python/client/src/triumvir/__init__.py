"""One transaction over several databases, message brokers and services.

    triumvir = Triumvir(databases={"orders": orders_pool, "stock": stock_pool})

    @triumvir.transaction
    def place_order(transaction, number, item):
        with transaction.at("orders") as orders:
            orders.execute("insert into placed_orders values (%s, %s)", [number, item])
        with transaction.at("stock") as stock:
            stock.execute("update items set in_stock = in_stock - 1 where name = %s", [item])

`AsyncTriumvir` does the same with asyncio, and `triumvir.django.atomic` with Django.
"""

from .aio import AsyncTransaction, AsyncTriumvir
from .client import Transaction, Triumvir
from .cluster.conversions import from_json, register_json
from .errors import AlreadyDone, Conflict, Error, Interrupted, NotPrepared, Refused, Terminated, Unavailable, Unknown
from .outbox import AsyncOutbox, Outbox
from .receiving import message_id
from .registered.block import Block
from .registered.driver import Driver
from .registered.sources import guarded
from .sagas.aio import AsyncSaga, AsyncSagaHandle, AsyncStep
from .sagas.arguments import AsyncCall, Call
from .sagas.description import Child, FailedAttempt, QueuedSignal, SagaDescription, Schedule
from .sagas.threads import Saga, SagaHandle, Step
from .transactions.later import Later

__all__ = [
    "AlreadyDone",
    "AsyncCall",
    "AsyncOutbox",
    "AsyncSaga",
    "AsyncSagaHandle",
    "AsyncStep",
    "AsyncTransaction",
    "AsyncTriumvir",
    "Block",
    "Call",
    "Child",
    "Conflict",
    "Driver",
    "Error",
    "FailedAttempt",
    "Interrupted",
    "Later",
    "NotPrepared",
    "Outbox",
    "QueuedSignal",
    "Refused",
    "Saga",
    "SagaDescription",
    "SagaHandle",
    "Schedule",
    "Step",
    "Terminated",
    "Transaction",
    "Triumvir",
    "Unavailable",
    "Unknown",
    "from_json",
    "guarded",
    "message_id",
    "register_json",
]
