"""Places orders: a new row in one database, and one item less in another."""

import sys

import orders
import stock

from triumvir import Transaction, Triumvir

triumvir = Triumvir(databases={"orders": orders.connect, "stock": stock.connect})


def place_order(number: int, item: str) -> None:
    """Places an order once, however often it is called with the same number.

    After a crash or an error, call it again.
    """
    if not orders.is_placed(number, triumvir, ["orders", "stock"]):
        work(number, item)


@triumvir.transaction
def work(transaction: Transaction, number: int, item: str) -> None:
    orders.insert(transaction, number, item)
    stock.take(transaction, item, number)


def main() -> None:
    count, books = map(int, sys.argv[1:])
    orders.create_tables()
    stock.create_tables(books)
    for number in range(1, count + 1):
        try:
            place_order(number, "book")
            print(f"order {number} is placed", flush=True)
        except stock.OutOfStock:
            print(f"order {number} is refused: out of stock", flush=True)


if __name__ == "__main__":
    main()
