"""Written for the package of 634e3262. Never change it: every later version must run it."""

from datetime import timedelta

import psycopg

from triumvir import Call, Refused, Step, Transaction, Triumvir

client = Triumvir()
order = client.saga("order")


def take(transaction: Transaction, books: int) -> None:
    with transaction.at("stock", psycopg.connect(dbname="stock")) as stock:
        stock.execute("update stock set n = n - %s", [books])


def insert(transaction: Transaction, number: int) -> None:
    with transaction.at("orders", psycopg.connect(dbname="orders")) as orders:
        orders.execute("insert into orders (attempt) values (%s)", [number])


@client.transaction
def place_at_once(transaction: Transaction, number: int) -> None:
    insert(transaction, number)
    take(transaction, 1)


@order.step
def reserve(step: Step) -> None:
    take(step, 1)


@reserve.undo
def release(step: Step) -> None:
    take(step, -1)


@order.call
def charge(call: Call) -> str:
    return call.key


order.wait("approved", within=timedelta(hours=1))


@order.step
def place(step: Step) -> None:
    if not step.result_of("approved"):
        raise Refused("not approved")
    insert(step, step.input["number"])


place_at_once(1)
with order.working():
    for number, approved in (2, True), (3, False):
        saga = order.start(number, {"number": number})
        saga.signal("approved", approved)
        print(saga.wait())
