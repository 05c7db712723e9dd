"""Checks that every order has exactly one payment, one event and one parcel, and a refused one has none.

Run it with `run.py audit`, while the shop runs.
"""

import asyncio
import json
import os
import sqlite3
import sys
import time
from collections import Counter

import nats
import psycopg

import orders

# Events and parcels follow their order. They may wait for a program that was just killed.
PATIENCE = 60.0


async def read_events() -> Counter[int]:
    """How many events the stream has for each order."""
    client = await nats.connect(os.environ["NATS_URL"])
    jetstream = client.jetstream()
    state = (await jetstream.stream_info("orders")).state
    messages = [
        await jetstream.get_msg("orders", sequence)
        for sequence in range(state.first_seq, state.last_seq + 1)
    ]
    await client.close()
    return Counter(json.loads(message.data)["order"] for message in messages)


def read_parcels() -> Counter[int]:
    with psycopg.connect(dbname="shipping") as database:
        parcels = database.execute("select content from parcels")
        return Counter(json.loads(content)["order"] for (content,) in parcels)


def read_payments() -> set[str]:
    """The transactions whose payment is real."""
    with sqlite3.connect("payments.db") as database:
        return {txn[:36] for (txn,) in database.execute("select txn from payments where state = 'paid'")}


def read_orders() -> dict[int, tuple[str, bool]]:
    """For each order its last transaction, and whether it is placed."""
    query = "select number, txn, item is not null from attempts left join placed_orders using (number)"
    with orders.connect() as database:
        return {number: (txn, placed) for number, txn, placed in database.execute(query)}


def find_problems(last: int) -> list[str]:
    """What is wrong with the orders up to this one."""
    # In this order: a new order may be in the later lists only.
    parcels, events = read_parcels(), asyncio.run(read_events())
    payments, known = read_payments(), read_orders()
    problems = [
        f"a payment belongs to no order: transaction {txn}"
        for txn in payments - {txn for txn, _ in known.values()}
    ]
    for number in sorted(known.keys() | events.keys() | parcels.keys()):
        txn, placed = known.get(number, ("", False))
        found = [int(txn in payments), events[number], parcels[number]]
        if number <= last and found != [placed] * 3:
            problems.append(
                f"order {number} is {'placed' if placed else 'not placed'}, but it has "
                "{} payments, {} events and {} parcels".format(*found)
            )
    return problems


def main() -> None:
    try:
        last = max(read_orders(), default=0)
    except psycopg.OperationalError as error:
        sys.exit(f"the orders cannot be read, perhaps because the shop does not run: {error}")
    give_up = time.monotonic() + PATIENCE
    if problems := find_problems(last):
        print("waiting for orders that are not complete yet, up to a minute", file=sys.stderr)
    while problems and time.monotonic() < give_up:
        time.sleep(0.5)
        problems = find_problems(last)
    if problems:
        sys.exit("\n".join(problems))
    ended = Counter(placed for number, (_, placed) in read_orders().items() if number <= last)
    print(f"{ended[True]} orders are placed: each has exactly one payment, one event and one parcel.")
    print(f"{ended[False]} orders are not placed: none of them has a payment, an event or a parcel.")


if __name__ == "__main__":
    main()
