"""A saga for any driver of `stacks.py`. Its steps write rows that a second commit would double."""

import asyncio
import functools
import threading
import time
import uuid

import servers
from stacks import at_once, done, entered

# No attempt is taken back, unless a test asks for it.
LONG = 90


@functools.cache
def create_tables():
    for database in servers.DATABASES:
        servers.query(database, "create table if not exists steps (n serial, saga text, step text)")


def written(saga):
    """The steps that have committed, which both databases must agree on."""
    query = f"select step from steps where saga = '{saga.name}' order by n"
    orders, stock = ([step for (step,) in servers.query(database, query)] for database in servers.DATABASES)
    assert orders == stock
    return orders


def insertion(step, text):
    """A saga's key may have any character."""
    return f"insert into steps (saga, step) values ('{step.saga.encode().hex()}', '{text}')"


def written_locally(saga):
    query = f"select step from steps where saga = '{saga.name.encode().hex()}' order by n"
    return [step for (step,) in servers.query("stock", query)]


class Flow:
    def __init__(self, stack, kind=None, **options):
        create_tables()
        self.stack, self.kind = stack, kind or uuid.uuid4().hex
        self.saga = stack.client.saga(self.kind, **options)

    def function(self, program):
        return program if self.stack.is_async else lambda step: at_once(program(step))

    def add(self, name, program, kind="step", undo=None, **options):
        declared = getattr(self.saga, kind)(name=name, **{"timeout": LONG, **options})(self.function(program))
        if undo:
            declared.undo(self.function(undo))

    def step(self, name, then=lambda step: None, **options):
        """Writes its name, and returns what `then` does. Its compensation writes `-name`."""

        async def work(step):
            await self.write(step, name)
            return await done(then(step))

        async def undo(step):
            await self.write(step, f"-{name}")

        self.add(name, work, **{"undo": undo, **options})

    async def write(self, step, text, then=lambda connection: None):
        async def nested(transaction):
            for database in servers.DATABASES:
                async with self.stack.at(transaction, database) as connection:
                    insert = f"insert into steps (saga, step) values ('{step.saga}', '{text}')"
                    await self.stack.execute(connection, insert)
                    await done(then(connection))

        await self.stack.transact(nested)

    def local(self, name, then=lambda step, stock: None, undo=True, **options):
        """The same as a local step at `stock`. `then` also gets the connection."""

        def declare(decorator, text, then):
            async def program(step, stock):
                await self.stack.execute(stock, insertion(step, text))
                return await done(then(step, stock))

            return decorator(program if self.stack.is_async else lambda *given: at_once(program(*given)))

        declared = declare(self.saga.local("stock", name=name, **{"timeout": LONG, **options}), name, then)
        if undo:
            declare(declared.undo, f"-{name}", lambda step, stock: None)

    def working(self, size=2, **options):
        return entered(self.saga.working(size, **{"lease": LONG, **options}), self.stack.is_async)

    async def abandoned_runs_end(self):
        """They would outlive the cluster."""
        while self.stack.is_async and len(asyncio.all_tasks()) > 1:
            await asyncio.sleep(0.01)
        for thread in threading.enumerate():
            if self.kind in thread.name:
                thread.join()

    async def start(self, key=1, *more):
        return await done(self.saga.start(key, *more))

    async def until(self, saga, probe):
        """The first description for which `probe` is true."""
        end = time.monotonic() + LONG
        while not probe(found := await done(saga.describe())):
            assert time.monotonic() < end, found
            await done((asyncio if self.stack.is_async else time).sleep(0.01))
        return found

    async def reaches(self, saga, state):
        found = await self.until(saga, lambda found: found.state in (state, "done", "undone", "stuck"))
        assert found.state == state, found
        return found


def scenario(test):
    """Runs a test that is a coroutine, with the driver of its `flow`."""

    @functools.wraps(test)
    def run(flow, **others):
        flow.stack.run(test(flow, **others))

    return run


def fail(error):
    raise error


def nest(levels, value=1):
    return [nest(levels - 1, value)] if levels else value
