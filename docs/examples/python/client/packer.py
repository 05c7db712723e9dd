"""Consumes orders from Kafka. Each one makes a parcel, takes a book and publishes an event: exactly once.

Kill it at any time, and start it again. It needs the topics `orders.created` and `parcels.packed`, and a cluster with
the PostgreSQL participants `orders` and `stock` and the Kafka participant `events`.

    psql orders -c 'create table parcels (content text not null)'
    pip install confluent-kafka 'psycopg[binary]'
    python packer.py
    triumvir commit --at events --publish orders.created --data 42
"""

import os
from contextlib import closing, suppress

import psycopg
from confluent_kafka import Consumer, KafkaException

from triumvir import AlreadyDone, Transaction, Triumvir, message_id

triumvir = Triumvir(
    databases={
        "orders": lambda: psycopg.connect(dbname="orders"),
        "stock": lambda: psycopg.connect(dbname="stock"),
    }
)

SETTINGS = {
    "bootstrap.servers": os.environ.get("KAFKA", "127.0.0.1:9092"),
    "group.id": "packer",
    # With its own name, a process that starts again has its partitions back at once.
    "group.instance.id": os.environ.get("INSTANCE", "packer-1"),
    "isolation.level": "read_committed",
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
}


@triumvir.transaction
def pack(transaction: Transaction, message: str, content: bytes) -> None:
    with transaction.at("orders", once=("packer", message)) as orders:
        orders.execute("insert into parcels values (%s)", [content.decode()])
    with transaction.at("stock") as stock:
        stock.execute("update items set in_stock = in_stock - 1 where name = 'book'")
    transaction.add("events", publish=[{"to": "parcels.packed", "data": content}])


def main() -> None:
    with closing(Consumer(SETTINGS)) as consumer:
        consumer.subscribe(["orders.created"])
        while True:
            if (message := consumer.poll(1)) is None:
                continue
            if error := message.error():
                raise KafkaException(error)
            # Any other error ends the program before the acknowledgement, so the message comes again.
            with suppress(AlreadyDone):
                pack(message_id(message), message.value() or b"")
            consumer.commit(message=message, asynchronous=False)


if __name__ == "__main__":
    main()
