"""Each broker with its usual client. `consume` acknowledges a message when `handle` returns, unless that raises."""

import asyncio
from collections.abc import Callable

import confluent_kafka
import confluent_kafka.admin
import nats
import packer
import pika
import proton
import proton.utils

from triumvir import message_id

ORDERS, PARCELS = "orders.created", "parcels.packed"
Handle = Callable[[str, bytes], None]


class Broker:
    def __init__(self, address: str) -> None:
        self.address = address

    def create(self) -> None:
        """Creates both destinations."""

    def publish(self, content: bytes) -> None:
        """Publishes an order without Triumvir, and without an id if the broker has its own."""
        raise NotImplementedError

    def consume(self, source: str, handle: Handle) -> None:
        raise NotImplementedError


class Kafka(Broker):
    def create(self) -> None:
        admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": self.address})
        for created in admin.create_topics(
            [confluent_kafka.admin.NewTopic(name, 1) for name in (ORDERS, PARCELS)]
        ).values():
            created.result()

    def publish(self, content: bytes) -> None:
        producer = confluent_kafka.Producer({"bootstrap.servers": self.address, "enable.idempotence": True})
        producer.produce(ORDERS, content)
        producer.flush()

    def consume(self, source: str, handle: Handle) -> None:
        packer.SETTINGS["bootstrap.servers"] = self.address
        if source == ORDERS:
            packer.pack = handle
            packer.main()
        consumer = confluent_kafka.Consumer({**packer.SETTINGS, "group.id": "reader"})
        consumer.assign([confluent_kafka.TopicPartition(source, 0, 0)])
        while True:
            message = consumer.poll()
            assert not message.error(), message.error()
            handle(message_id(message), message.value())


class Nats(Broker):
    def run(self, work: Callable[[nats.js.JetStreamContext], object]) -> None:
        async def connected() -> None:
            async with await nats.connect(f"nats://{self.address}") as client:
                await work(client.jetstream(timeout=60))

        asyncio.run(connected())

    def create(self) -> None:
        self.run(lambda streams: streams.add_stream(name="shop", subjects=[ORDERS, PARCELS]))

    def publish(self, content: bytes) -> None:
        self.run(lambda streams: streams.publish(ORDERS, content))

    def consume(self, source: str, handle: Handle) -> None:
        async def consume(streams: nats.js.JetStreamContext) -> None:
            config = nats.js.api.ConsumerConfig(ack_wait=1 if source == ORDERS else 3600)
            messages = await streams.pull_subscribe(source, durable=source.partition(".")[0], config=config)
            while True:
                [message] = await messages.fetch(timeout=None)
                handle(message_id(message), message.data)
                await message.ack_sync(timeout=60)

        self.run(consume)


class RabbitMq(Broker):
    def connect(self) -> pika.BlockingConnection:
        return pika.BlockingConnection(pika.URLParameters(f"amqp://guest:guest@{self.address}?heartbeat=0"))

    def create(self) -> None:
        with self.connect() as connection:
            for name in (ORDERS, PARCELS):
                connection.channel().queue_declare(name, durable=True)

    def publish(self, content: bytes) -> None:
        with self.connect() as connection:
            connection.channel().basic_publish("", ORDERS, content, pika.BasicProperties(message_id="foreign"))

    def consume(self, source: str, handle: Handle) -> None:
        channel = self.connect().channel()
        for method, properties, body in channel.consume(source):
            handle(message_id(properties), body)
            channel.basic_ack(method.delivery_tag)


class ActiveMq(Broker):
    """It starts with both queues."""

    def publish(self, content: bytes) -> None:
        connection = proton.utils.BlockingConnection(self.address)
        connection.create_sender(ORDERS).send(proton.Message(content, id="foreign", durable=True, inferred=True))
        connection.close()

    def consume(self, source: str, handle: Handle) -> None:
        receiver = proton.utils.BlockingConnection(self.address).create_receiver(source, credit=0)
        while True:
            message = receiver.receive(timeout=None)
            handle(message_id(message), bytes(message.body))
            receiver.accept()


BROKERS = {"kafka": Kafka, "nats": Nats, "rabbitmq": RabbitMq, "activemq": ActiveMq}
