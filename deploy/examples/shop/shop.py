"""Places orders. Each is a row in PostgreSQL, a payment in another service, and an event on NATS."""

import itertools
import time

import orders

from triumvir import Conflict, Refused, Transaction, Triumvir

PRICE = 30
triumvir = Triumvir(databases={"orders": orders.connect})


def place_order(number: int) -> None:
    """Places an order once, however often it is called with the same number.

    After a crash or an error, call it again.
    """
    if not orders.is_placed(number, triumvir, ["orders"]):
        work(number)


@triumvir.transaction
def work(transaction: Transaction, number: int) -> None:
    orders.insert(transaction, number, "book")
    # Every customer orders four books, but has only enough money for three.
    transaction.add("payments", request={"account": f"customer-{number // 4}", "amount": PRICE})
    transaction.add("events", publish=[{"to": "orders.created", "data": {"order": number}}])


def first_number() -> int:
    """The order at which an earlier run has stopped, perhaps in the middle."""
    with orders.connect() as database:
        found = database.execute("select coalesce(max(number), 1) from attempts")
        return found.fetchone()[0]


def main() -> None:
    orders.create_tables()
    for number in itertools.count(first_number()):
        try:
            place_order(number)
            print(f"order {number} is placed", flush=True)
        except Conflict:
            raise  # No participant has refused the order for good. The next start tries it again.
        except Refused as refusal:
            if not refusal.participant:
                raise
            print(f"order {number} is refused: {refusal.reason}", flush=True)
        time.sleep(0.1)


if __name__ == "__main__":
    main()
