"""The service for orders, with its own database."""

import psycopg

from triumvir import Transaction, Triumvir

TABLES = """
    -- The primary key refuses a second copy of an order.
    create table if not exists placed_orders (number int primary key, item text not null);
    -- The latest transaction of each order. A worker reads it after a crash.
    create table if not exists attempts (number int primary key, txn text not null);
"""


def connect() -> psycopg.Connection:
    return psycopg.connect(dbname="orders")


def create_tables() -> None:
    with connect() as database:
        database.execute(TABLES)


def insert(transaction: Transaction, number: int, item: str) -> None:
    """Writes an order. It is visible once the transaction is committed."""
    # This connection commits by itself, so that the note outlasts a crash.
    with connect() as database:
        database.execute(
            "insert into attempts values (%s, %s) on conflict (number) do update set txn = excluded.txn",
            [number, transaction.id],
        )
    with transaction.at("orders") as database:
        database.execute("insert into placed_orders values (%s, %s)", [number, item])


def is_placed(number: int, triumvir: Triumvir, participants: list[str]) -> bool:
    """Whether an earlier attempt has placed the order. If not, none of them can do it later."""
    with connect() as database:
        row = database.execute("select txn from attempts where number = %s", [number]).fetchone()
    if not row:
        return False
    # A worker may have died after it had asked to commit.
    outcome = triumvir.abort(row[0], participants)
    if outcome == "expired":
        # It was long ago: only our own data can tell.
        with connect() as database:
            return database.execute("select from placed_orders where number = %s", [number]).rowcount == 1
    return outcome == "committed"
