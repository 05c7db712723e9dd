"""Commits an order together with a key at another participant: others.py NUMBER PARTICIPANT"""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[4] / "tests/released/helpers"))

import psycopg
from triumvir import Transaction, Triumvir, check_prepared

number, participant = sys.argv[1:]


def work(transaction: Transaction) -> None:
    with psycopg.connect(dbname="orders") as orders:
        orders.execute("insert into placed_orders values (%s, 'book')", [int(number)])
        check_prepared(orders.execute(transaction.prepare["orders"]).statusmessage)


put = {"key": number, "value": "book"}
others = [{"at": participant, "operations": [{"put": put}]}]
Triumvir().transact(["orders"], work, others)
