"""Kills the consumer of packer.py at each step of its work. Every order must still take effect exactly once.

python kills.py BROKER ADDRESS
"""

import multiprocessing
import os
import signal
import sys
import time
from contextlib import suppress
from multiprocessing.connection import Connection

import packer
import psycopg
from brokers import BROKERS, ORDERS, PARCELS, Broker

from triumvir import AlreadyDone, Triumvir
from triumvir.cluster.exchange import Cluster
from triumvir.registered.held import Held

# The last order is not from Triumvir.
STEPS = ("received", "written", "prepared-orders", "prepared-stock", "prepared", "committed", "foreign")
END = b"\0\xff"
# After these seconds, a process ends that hangs, or that the test has left behind.
DEADLINE = 400


def consume(broker: Broker, step: str, outcomes: Connection) -> None:
    """Dies at this step of the order that has the step as its content."""
    signal.alarm(DEADLINE)
    current, pack, prepare, commit = b"", packer.pack, Held.prepare, Cluster.commit

    def reach(*steps: str) -> None:
        if step in steps and current == step.encode():
            os.kill(os.getpid(), signal.SIGKILL)

    def handle(message: str, content: bytes) -> None:
        nonlocal current
        current, outcome = content, "duplicate"
        reach("received")
        with suppress(AlreadyDone):
            pack(message, content)
            outcome = "packed"
        reach("committed", "foreign")
        outcomes.send((content.decode(), outcome))

    def prepare_one(held: Held):
        reach("written")
        only_this = f"prepared-{held.terms.participant}"
        # The databases are prepared in parallel, and this step is about the other one.
        if current == step.encode() and step.startswith("prepared-") and step != only_this:
            time.sleep(DEADLINE)
        yield from prepare(held)
        reach(only_this)

    Held.prepare = prepare_one
    Cluster.commit = lambda cluster, work: (reach("prepared"), commit(cluster, work))[1]
    broker.consume(ORDERS, handle)


def publish(to: str, content: bytes) -> None:
    Triumvir().transact(lambda transaction: transaction.add("events", publish=[{"to": to, "data": content}]))


def query(database: str, statement: str) -> list[object]:
    with psycopg.connect(dbname=database) as connection:
        cursor = connection.execute(statement)
        return [row[0] for row in cursor] if cursor.description else []


def kill_at_each_step(broker: Broker) -> None:
    """Each consumer gets the order again at which the one before has died, and then dies at its own."""
    for before, step in zip((None, *STEPS), (*STEPS, "never")):
        outcomes, sending = multiprocessing.Pipe(duplex=False)
        consumer = multiprocessing.get_context("fork").Process(target=consume, args=(broker, step, sending))
        consumer.start()
        sending.close()
        try:
            if before:
                # An earlier order can come again, too, if its acknowledgement was still on its way.
                outcome = next(outcome for order, outcome in iter(outcomes.recv, None) if order == before)
                assert (outcome == "duplicate") == (before in STEPS[-2:]), (before, outcome)
            if step in STEPS:
                broker.publish(b"foreign") if step == "foreign" else publish(ORDERS, step.encode())
                consumer.join()
                assert consumer.exitcode == -signal.SIGKILL, step
        finally:
            consumer.kill()


def events(broker: Broker) -> dict[str, bytes]:
    """All that the consumers have published, by id."""
    found: dict[str, bytes] = {}

    def note(message: str, content: bytes) -> None:
        if content == END:
            raise EOFError
        assert message not in found, message
        found[message] = content

    publish(PARCELS, END)
    with suppress(EOFError):
        broker.consume(PARCELS, note)
    return found


def test(broker: Broker) -> None:
    broker.create()
    query("orders", "create table parcels (content text)")
    query("stock", "create table items as select 'book' as name, 0 as in_stock")
    kill_at_each_step(broker)
    while query("orders", "select gid from pg_prepared_xacts"):
        time.sleep(0.1)
    assert sorted(parcels := query("orders", "select content from parcels")) == sorted(STEPS), parcels
    assert (books := query("stock", "select in_stock from items")) == [-len(STEPS)], books
    found = events(broker)
    assert [content.decode() for content in found.values()] == list(STEPS), found
    assert all(message.endswith("/events/1") for message in found), found


if __name__ == "__main__":
    signal.alarm(DEADLINE)
    test(BROKERS[sys.argv[1]](sys.argv[2]))
