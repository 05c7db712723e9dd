"""Written for the package of ebf3a2f2. Never change it: every later version must run it."""

from datetime import timedelta
from typing import Any

import psycopg

from triumvir import Call, Outbox, Refused, Step, Transaction, Triumvir, guarded

TAKE = "update stock set n = n - %s"
INSERT = "insert into orders (attempt) values (%s)"

connect_orders = guarded(lambda: psycopg.connect(dbname="orders"))
connect_stock = guarded(lambda: psycopg.connect(dbname="stock"))
client = Triumvir(databases={"orders": connect_orders, "stock": connect_stock})
order = client.saga("order", version=1)


@client.transaction
def place_at_once(transaction: Transaction, number: int) -> None:
    with transaction.at("orders", once=("shop", number)) as orders:
        orders.execute(INSERT, [number])
    with transaction.at("stock") as stock:
        stock.execute(TAKE, [1])


@order.local("stock")
def reserve(step: Step, stock: Any) -> None:
    stock.execute(TAKE, [1])


@reserve.undo
def release(step: Step, stock: Any) -> None:
    stock.execute(TAKE, [-1])


order.wait("answer", signals=["approved", "declined"])


@order.call(attempts=100)
def decide(call: Call) -> None:
    if call.visit == 1:
        call.go_to("decide")
        call.wake_after(timedelta(milliseconds=10))
    elif call.result_of("answer")["signal"] == "approved":
        call.go_to("place")


@order.call
def decline(call: Call) -> None:
    raise Refused("not approved")


@order.local("orders")
def place(step: Step, orders: Any) -> None:
    orders.execute(INSERT, [step.input])


place_at_once(1)
with order.working():
    for number, answer in (2, "approved"), (3, "declined"):
        saga = order.start(number, number)
        with connect_orders() as connection:
            Outbox(connection).signal("order", number, answer)
        print(saga.wait())
