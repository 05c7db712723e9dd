"""Runs the programs of tests/clients/careless/run.py, which describes them, with each registered library."""

import asyncio
import json
import logging
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import stacks

from triumvir import Unknown


class Passing(Exception):
    pass


class Program:
    def __init__(self, stack, body):
        self.stack, self.body, self.attempts = stack, body, 0

    async def result(self):
        async def attempt(transaction):
            self.attempts += 1
            self.task = self.stack.is_async and asyncio.current_task()
            await self.follow(self.body, transaction, None)

        try:
            await self.stack.transact(attempt)
        except BaseException as error:
            outcome = "unknown" if isinstance(error, Unknown) else vars(error).get("triumvir_outcome", "aborted")
            return {"outcome": outcome.replace("aborted", "failed"), "attempts": self.attempts, "error": repr(error)}
        return {"outcome": "committed", "attempts": self.attempts}

    async def follow(self, body, transaction, handle):
        for op in body:
            await self.do(op, transaction, handle)

    async def do(self, op, transaction, handle):
        stack, kind, number = self.stack, op["op"], op.get("n", 0) + self.attempts - 1
        if kind == "at":
            async with stack.at(transaction, op["database"]) as opened:
                try:
                    await self.follow(op["body"], transaction, opened)
                finally:
                    self.left_last = opened
        elif kind == "write":
            await stack.write(handle, number)
        elif kind == "sql":
            await stack.execute(handle, op["text"])
        elif kind == "inner":
            async with stack.inner(handle):
                await self.follow(op["body"], transaction, handle)
        elif kind == "nested":
            await stack.transact(lambda inner: self.follow(op["body"], inner, handle))
        elif kind == "try":
            with suppress(Exception):
                await self.follow(op["body"], transaction, handle)
        elif kind == "parallel":
            await together(stack, [self.follow(body, transaction, handle) for body in op["bodies"]])
        elif kind == "stray":
            async with stack.stray(op["database"]) as connection:
                await stack.write(connection, number)
                if not stack.autocommit:
                    await stack.call(connection, "commit")
        elif kind == "late":
            await stack.write(self.left_last, number)
        elif kind == "cancel" and stack.is_async:
            self.task.cancel()
            await asyncio.sleep(0)
        elif kind == "cancel":
            raise KeyboardInterrupt
        elif kind == "throw":
            raise LookupError
        elif self.attempts == 1:
            raise Passing


async def together(stack, coroutines):
    if stack.is_async:
        results = await asyncio.gather(*coroutines, return_exceptions=True)
    else:
        with ThreadPoolExecutor(len(coroutines)) as threads:
            results = [one.exception() or one.result() for one in [threads.submit(stack.run, c) for c in coroutines]]
    for result in results:
        if isinstance(result, BaseException):
            raise result
    return results


def main():
    logging.getLogger("triumvir").setLevel(logging.ERROR)
    by_name, stack = {stack.name: stack for stack in [*stacks.REGISTERED, *stacks.POOLS]}, None
    print(json.dumps({"stacks": [{"name": name, "lacks": []} for name in by_name]}), flush=True)
    for request in map(json.loads, sys.stdin):
        if stack is not by_name[request["stack"]]:
            if stack:
                stack.close()
            stack = by_name[request["stack"]]
            stack.open()
            stack.client = stack.new_client(retry_on=[Passing])
        results = stack.run(together(stack, [Program(stack, body).result() for body in request["programs"]]))
        print(json.dumps({"results": results}), flush=True)
    if stack:
        stack.close()


if __name__ == "__main__":
    main()
