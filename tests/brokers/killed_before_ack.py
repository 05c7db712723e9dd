"""shipping.py, which dies after it has changed its database and before it acknowledges the event."""

import asyncio
import os
import signal

import shipping
from nats.aio.msg import Msg


async def die(_: Msg) -> None:
    os.kill(os.getpid(), signal.SIGKILL)


Msg.ack = die
asyncio.run(shipping.main())
