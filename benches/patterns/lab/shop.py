"""What the programs of all patterns share: an order, the systems, and each change as a function.

An order is a row in one database, one item less in another, and an event on a broker.
"""

import asyncio
import json
import os
import traceback
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import asyncpg
import nats
from nats.js.api import ConsumerConfig

ORDERS_TABLES = """
    create table orders (
        number int primary key,
        item text not null,
        -- Sagas also use 'pending' and 'refused'.
        state text not null default 'placed',
        since timestamptz not null default now());
"""
STOCK_TABLES = """
    create table items (name text primary key, in_stock int not null);
    -- Which order has taken which item, and since when the row of the item was locked.
    create table taken (
        number int not null,
        item text not null,
        locked_at timestamptz not null default clock_timestamp());
"""
# With this, the stock service recognises an order that it has seen before.
TAKE_ONCE = "create unique index taken_once on taken (number);"

STREAM = "orders"
PLACED = "orders.placed"
# An order is refused after the customer was told that it is placed.
WITHDRAWN = "orders.withdrawn"
# After this time, the broker delivers an event again that was not acknowledged.
ACKNOWLEDGE_WITHIN = 2.0


@dataclass(frozen=True)
class Order:
    number: int
    item: str


async def write_order(database, order: Order, state: str = "placed") -> bool:
    """Writes the order. False if it was there already."""
    done = await database.execute(
        "insert into orders (number, item, state) values ($1, $2, $3) on conflict do nothing",
        order.number,
        order.item,
        state,
    )
    return done == "INSERT 0 1"


async def write_orders(database, orders: Sequence[Order]) -> None:
    """Writes many orders at once, except those that are there already."""
    await database.execute(
        "insert into orders (number, item) select * from unnest($1::int[], $2::text[])"
        " on conflict do nothing",
        [order.number for order in orders],
        [order.item for order in orders],
    )


async def is_placed(database, order: Order) -> bool:
    found = "select from orders where number = $1 and state = 'placed'"
    return await database.fetchrow(found, order.number) is not None


async def take(database, order: Order) -> bool:
    """Takes one item from the stock. False if it is sold out."""
    done = await database.execute(
        "with one as (update items set in_stock = in_stock - 1"
        "    where name = $2 and in_stock > 0 returning name)"
        " insert into taken (number, item) select $1, name from one",
        order.number,
        order.item,
    )
    return done == "INSERT 0 1"


async def take_once(database, order: Order) -> bool:
    """The same, but takes one item only, however often it is called. Needs `TAKE_ONCE`."""
    return await database.fetchval(
        "with known as (select from taken where number = $1),"
        " one as (update items set in_stock = in_stock - 1"
        "    where name = $2 and in_stock > 0 and not exists (select from known) returning name),"
        " new as (insert into taken (number, item) select $1, name from one returning item)"
        " select exists (select from known) or exists (select from new)",
        order.number,
        order.item,
    )


class SoldOut(Exception):
    """Ends a transaction without effect."""


class Events:
    """The connection to the broker. It connects again by itself."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._client = nats.NATS()
        self._connecting: asyncio.Task | None = None

    async def _stream(self):
        if not self._connecting:

            async def quiet(_: Exception) -> None: ...

            self._connecting = asyncio.create_task(
                self._client.connect(
                    self._url,
                    max_reconnect_attempts=-1,
                    reconnect_time_wait=0.1,
                    error_cb=quiet,
                )
            )
        await asyncio.shield(self._connecting)
        return self._client.jetstream(timeout=1)

    async def publish(self, order: Order, subject: str = PLACED) -> None:
        """Publishes an event. Repeats it until the broker has stored it.

        The broker recognises a repeated event by its id, for two minutes.
        """
        stream = await self._stream()
        headers = {"Nats-Msg-Id": f"{subject}/{order.number}"}
        while True:
            try:
                await stream.publish(subject, json.dumps(order.__dict__).encode(), headers=headers)
                return
            except (nats.errors.Error, OSError):
                await asyncio.sleep(0.05)

    async def receive(
        self, subject: str, receiver: str, handle: Callable[[list[Order]], Awaitable[None]]
    ) -> None:
        """Calls `handle` with all events that have come, until it succeeds. Never returns.

        If this process dies before that, the same events come again.
        """
        stream = await self._stream()
        arrived: asyncio.Queue = asyncio.Queue()
        await stream.subscribe(
            subject,
            durable=receiver,
            cb=arrived.put,
            manual_ack=True,
            config=ConsumerConfig(ack_wait=ACKNOWLEDGE_WITHIN),
        )
        while True:
            messages = [await arrived.get()]
            while not arrived.empty():
                messages.append(arrived.get_nowait())
            orders = [Order(**json.loads(message.data)) for message in messages]
            while True:
                try:
                    await handle(orders)
                    break
                except Exception:  # For example, the database is down.
                    traceback.print_exc()
                    await asyncio.sleep(0.05)
            for message in messages:
                # An event that is not acknowledged comes again.
                with suppress(nats.errors.Error, OSError):
                    await message.ack()


class Shop:
    """The systems, as one process of the shop sees them."""

    def __init__(self) -> None:
        self.name = os.environ["SHOP_NAME"]
        # Files of this process. They are there again after a restart.
        self.folder = Path(os.environ["SHOP_FOLDER"])
        self.orders = _pool(os.environ["ORDERS_URL"])
        self.stock = _pool(os.environ["STOCK_URL"])
        self.events = Events(os.environ["EVENTS_URL"])
        # The HTTP addresses of Triumvir's replicas.
        self.replicas = os.environ.get("TRIUMVIR_REPLICAS", "").split(",")


def _pool(url: str) -> asyncpg.Pool:
    async def no_reset(_: asyncpg.Connection) -> None: ...

    # A connection is made when it is needed, so that a process starts while the database is down.
    return asyncpg.create_pool(
        url,
        min_size=0,
        max_size=20,
        timeout=2,
        command_timeout=10,
        reset=no_reset,
        server_settings={"lock_timeout": "5s"},
    )
