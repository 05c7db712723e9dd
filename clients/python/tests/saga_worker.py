"""A worker that sends itself a signal in a step: `saga_worker.py KIND threads|asyncio SIGNAL TIMEOUT`.

By then it has prepared its work at `orders`, and has an open transaction at `stock`. It holds a lock in both.
"""

import asyncio
import signal
import sys
from functools import partial

import psycopg

from triumvir import AsyncTriumvir, Triumvir
from triumvir.sagas import keeper

WRITE = "insert into steps (saga, step) select %(saga)s, %(by)s from pg_advisory_xact_lock(hashtext(%(saga)s::text))"
triumvir = Triumvir(databases={name: partial(psycopg.connect, dbname=name) for name in ("orders", "stock")})


def write(step, saga, by, then=lambda: None):
    # The work of a service that joins is prepared at the end of its block.
    step.add("orders", prepared=True)
    with triumvir.join(step.id).at("orders") as orders:
        orders.execute(WRITE, {"saga": saga, "by": by})
    with triumvir.begin() as joined, joined.at("stock") as stock:
        stock.execute(WRITE, {"saga": saga, "by": by})
        then()


def main(kind, style, name, timeout):
    def send():
        signal.raise_signal(getattr(signal, name))

    async def coroutine(step):
        def work():
            with step.in_context():
                write(step, step.saga, "victim", send)

        await asyncio.to_thread(work)

    # A second thread could run the step beside a slow one, and send the signal again.
    keeper.ABANDONED_PER_SLOT = 0
    # A shell's background job inherits that it is ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if style == "asyncio":
        saga = AsyncTriumvir().saga(kind)
        saga.step(name="a", timeout=float(timeout))(coroutine)
        asyncio.run(saga.work(1, lease=float(timeout)))
    else:
        saga = Triumvir().saga(kind)
        saga.step(name="a", timeout=float(timeout))(lambda step: write(step, step.saga, "victim", send))
        saga.work(1, lease=float(timeout))


if __name__ == "__main__":
    main(*sys.argv[1:])
