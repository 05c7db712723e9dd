"""Writes a number, and has two other services write it in the same transaction: orders.py NUMBER PORT PORT"""

import sys

import httpx
import psycopg

from triumvir import Triumvir

number, *ports = sys.argv[1:]
triumvir = Triumvir(databases={"orders": lambda: psycopg.connect(dbname="orders")})


@triumvir.transaction
def place(transaction):
    with transaction.at("orders") as orders:
        orders.execute("insert into shared values (%s)", [number])
    for participant, port in zip(["stock", "payments"], ports, strict=True):
        transaction.add(participant, prepared=True)
        url, headers = f"http://127.0.0.1:{port}/?number={number}", {"Triumvir-Id": transaction.id}
        answer = httpx.post(url, headers=headers, timeout=None, trust_env=False)
        if answer.is_error:
            raise RuntimeError(f"{participant}: {answer.text}")


place()
