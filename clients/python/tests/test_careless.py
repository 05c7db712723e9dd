"""Random careless programs, audited against what their caller was told. TRIUMVIR_PROGRAMS sets their number.

Those for registered databases come from tests/clients/careless, and run in `interpreter.py`. The programs here add
blocks on the application's own connection, Django, another user of the same pools, and cancellations.
"""

import asyncio
import itertools
import os
import random
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from pathlib import Path

import pytest
import servers
import stacks
from servers import DATABASES, numbers

from triumvir import Conflict

PROGRAMS = int(os.environ.get("TRIUMVIR_PROGRAMS", "8"))
MISTAKES = ["commit()", "rollback()", "close()", "commit", "rollback", "select nothing from t"]


def test_the_programs_of_all_languages(triumvir_cluster, monkeypatch):
    tests = Path(__file__).parent
    monkeypatch.syspath_prepend(tests.parents[2] / "tests/clients/careless")
    import run as auditor

    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, tests / "interpreter.py"], **pipes) as interpreter:
        run = auditor.Run(auditor.Server(), interpreter)
        for stack in run.read()["stacks"]:
            for first in range(0, PROGRAMS, auditor.AT_ONCE):
                run.batch(stack, range(first, first + auditor.AT_ONCE))
        run.finish()
    servers.create_tables()


class OutOfStock(Exception):
    pass


class Program:
    """The seed chooses what it does. `written` has the rows that its last attempt means to keep."""

    def __init__(self, stack, seed, is_careless=True):
        self.stack, self.seed, self.attempts = stack, seed, 0
        self.first, self.is_careless, self.log = next(numbers), is_careless, []

    def chance(self, probability):
        return self.random.random() < probability and self.is_careless

    async def __call__(self, transaction):
        self.attempts += 1
        self.random = random.Random(f"{self.seed} {self.attempts}")
        self.written = {database: set() for database in DATABASES}
        for database in self.random.sample(DATABASES, 2):
            with (
                suppress(Exception) if self.chance(0.3) and not isinstance(self.stack, stacks.Django) else nullcontext()
            ):
                if self.chance(0.3):
                    await self.stack.transact(lambda inner, database=database: self.block(inner, database))
                else:
                    await self.block(transaction, database)
        if self.chance(0.15):
            raise Conflict("a lock") if self.attempts < 3 else OutOfStock
        if self.chance(0.1):
            raise OutOfStock

    async def block(self, transaction, database):
        async with self.stack.at(transaction, database) as connection:
            await self.write(connection, database)
            for _ in range(self.random.randrange(4)):
                await self.step(connection, database)

    async def step(self, connection, database):
        if self.chance(0.25):
            mistake = self.random.choice(MISTAKES)
            if mistake == "rollback()" and getattr(self.stack, "with_session", False):
                # That is no mistake there.
                return
            self.log.append(mistake)
            with suppress(Exception) if self.chance(0.7) else nullcontext():
                if mistake.endswith("()"):
                    await self.stack.call(connection, mistake[:-2])
                else:
                    await self.stack.execute(connection, mistake)
        elif self.random.random() < 0.3:
            self.log.append("savepoint")
            with suppress(OutOfStock):
                async with self.stack.savepoint(connection):
                    await self.stack.write(connection, next(numbers))
                    raise OutOfStock
        else:
            await self.write(connection, database)

    async def write(self, connection, database):
        number = next(numbers)
        self.log.append(f"{database} {number}")
        self.written[database].add(number)
        await self.stack.write(connection, number)

    def audit(self, is_committed):
        assert servers.left_prepared() == []
        nothing = {database: set() for database in DATABASES}
        allowed = {True: [self.written] if self.attempts else [], False: [nothing]}
        allowed[None] = allowed[True] + allowed[False]
        assert servers.rows(self.first) in allowed[is_committed], f"seed {self.seed}: {self.log}"


class Bystander:
    """Another user of the same pools, whose rows have negative numbers."""

    def __init__(self, stack):
        self.stack, self.kept = stack, set()
        self.random, self.first = random.Random(0), -next(numbers)

    async def work(self):
        number, keeps = -next(numbers), self.stack.autocommit or self.random.random() < 0.5
        async with self.stack.alone("orders") as orders:
            await self.stack.write(orders, number)
            if not self.stack.autocommit:
                await self.stack.call(orders, "commit" if keeps else "rollback")
        if keeps:
            self.kept.add(number)

    def beside(self, coroutine):
        """Runs `coroutine`, and works meanwhile. Returns whether it has succeeded."""

        async def outcome():
            try:
                await coroutine
            except Exception:
                return False
            return True

        async def work():
            for _ in range(3):
                await self.work()

        async def together():
            return (await asyncio.gather(outcome(), work()))[0]

        if self.stack.is_async:
            return self.stack.run(together())
        other = self.threads.submit(self.stack.run, work())
        succeeded = self.stack.run(outcome())
        other.result()
        return succeeded


# The registered libraries share the code that gives a connection back, so half of them are enough.
WITH_BYSTANDER = [stack for stack in stacks.ALL if stack not in stacks.REGISTERED[1::2]]


@pytest.mark.parametrize("stack", WITH_BYSTANDER, ids=lambda stack: stack.name, indirect=True)
def test_careless_programs_commit_all_or_nothing(stack):
    bystander, outcomes = Bystander(stack), set()
    with ThreadPoolExecutor(1) as bystander.threads:
        for seed in range(PROGRAMS):
            program = Program(stack, seed)
            is_committed = bystander.beside(stack.transact(program.__call__))
            program.audit(is_committed)
            outcomes.add(is_committed)
        if isinstance(stack, stacks.Django):
            bystander.threads.submit(stack.run, stack.close_connections()).result()
    assert outcomes == {True, False}
    assert servers.rows(-(2**31), bystander.first)["orders"] == bystander.kept


class Cancelled:
    """Cancels its task when the coroutine waits for the `at`-th time. If it `insists`, also later, as anyio does."""

    def __init__(self, coroutine, at, insists):
        self.coroutine, self.at, self.insists, self.waits = coroutine, at, insists, 0

    def __await__(self):
        resume, value = self.coroutine.send, None
        while True:
            try:
                future = resume(value)
            except StopIteration as end:
                return end.value
            self.waits += 1
            if self.waits == self.at or (self.insists and self.waits > self.at):
                asyncio.get_running_loop().call_later(0.001 * (self.waits > self.at), asyncio.current_task().cancel)
            try:
                resume, value = self.coroutine.send, (yield future)
            except BaseException as error:
                resume, value = self.coroutine.throw, error


ASYNC = [stack for stack in stacks.ALL if stack.is_async]
if ASYNC:

    @pytest.mark.parametrize("stack", ASYNC, ids=lambda stack: stack.name, indirect=True)
    @pytest.mark.parametrize("insists", [False, True])
    def test_a_cancellation_at_every_await(stack, insists):
        async def outcome(cancelled):
            try:
                await cancelled
            except asyncio.CancelledError as error:
                return {"committed": True, "aborted": False, "unknown": None}[
                    vars(error).get("triumvir_outcome", "aborted")
                ]
            return True

        outcomes = set()
        for at in itertools.count(1):
            # With open connections, the program waits about as often each time.
            stack.run(stack.transact(Program(stack, 1, is_careless=False).__call__))
            program = Program(stack, 1, is_careless=False)
            cancelled = Cancelled(stack.transact(program.__call__), at, insists)
            is_committed = stack.run(outcome(cancelled))
            program.audit(is_committed)
            outcomes.add(is_committed)
            if cancelled.waits < at:
                break
        assert {True, False} <= outcomes
