"""The steps of `saga_shop.py` as local activities of Temporal, without its sandbox. As a program, it is the worker."""

import asyncio
import os
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

from saga_shop import STEPS, THREADS, connection
from temporalio import activity, workflow
from temporalio.client import Client
from temporalio.common import WorkflowIDReusePolicy
from temporalio.worker import Worker

# An activity runs at least once, so each database must recognise a second run.
TABLE = "create table barrier (number int, step text, primary key (number, step))"
BARRIER = "insert into barrier values (%s, %s) on conflict do nothing"


@activity.defn
def write(name: str, number: int) -> None:
    for database, statement in STEPS[name].items():
        with (opened := connection(database)).transaction():
            if opened.execute(BARRIER, [number, name]).rowcount:
                opened.execute(statement, [number])


@workflow.defn(sandboxed=False)
class Order:
    @workflow.run
    async def run(self, number: int) -> None:
        timeout = timedelta(seconds=10)
        for name in STEPS:
            await workflow.execute_local_activity(write, args=[name, number], start_to_close_timeout=timeout)


async def connect() -> Client:
    return await Client.connect(os.environ["TEMPORAL_ADDRESS"])


async def place(client: Client, number: int) -> None:
    once = WorkflowIDReusePolicy.REJECT_DUPLICATE
    await client.execute_workflow(Order.run, number, id=f"order/{number}", task_queue="shop", id_reuse_policy=once)


async def work() -> None:
    await Worker(
        await connect(),
        task_queue="shop",
        workflows=[Order],
        activities=[write],
        activity_executor=ThreadPoolExecutor(THREADS),
        max_concurrent_activities=THREADS,
        no_remote_activities=True,
    ).run()


if __name__ == "__main__":
    asyncio.run(work())
