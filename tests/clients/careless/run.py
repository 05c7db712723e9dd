"""Gives random careless programs to the interpreter of a client package, and audits the databases against its answers.

The server is MariaDB or MySQL if MYSQL_TCP_PORT is set, and otherwise the PostgreSQL in PGHOST, PGPORT and PGUSER. It
has the databases `orders` and `stock`. The interpreter finds a cluster in TRIUMVIR_REPLICAS, and speaks JSON lines:

    it prints   {"stacks": [{"name": LIBRARY, "lacks": [the ops that this library cannot express]}, …]}
    it reads    {"stack": LIBRARY, "programs": [BODY, …]}, and runs each as a transaction, all at once
    it prints   {"results": [{"outcome": "committed" | "failed" | "unknown", "attempts": N, "error": TEXT}, …]}

A BODY is a list of ops. An error ends it, and travels upwards. A row has the number `n` plus that of the attempt.

    at        enters `database`, and runs `body` with its handle
    write     inserts the row `n` into the table `t`, through the innermost handle
    sql       sends the statement `text` through that handle
    inner     runs `body` in the library's own transaction on that handle
    nested    runs `body` in a nested call that joins the transaction
    try       runs `body`, and swallows its error
    parallel  runs the `bodies` concurrently, waits for all, and raises the first error
    throw     raises an error of the application
    conflict  raises an error that is retried, but only in attempt 0
    cancel    cancels the call
    stray     inserts `n` through the registered object of `database`, past any handle
    late      inserts `n` through the handle of the block that has ended last
"""

import argparse
import itertools
import json
import os
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).parents[3] / "clients/python/client/src"))

import psycopg
import pymysql
from expected import Expected, Row
from programs import DATABASES, Author, Body

from triumvir.testing.cluster import LocalCluster

MYSQL_PORT = os.environ.get("MYSQL_TCP_PORT")
AT_ONCE = 3
# The rows of one write in all attempts lie within this distance.
ATTEMPTS_MAX = 1000


class Server:
    """The auditor's own connections."""

    def __init__(self) -> None:
        self.connections = {name: self.connect(name) for name in DATABASES}
        for name in DATABASES:
            self.query(name, "drop table if exists t")
            self.query(name, "create table t (n int primary key)")

    @staticmethod
    def connect(name: str) -> Any:
        if MYSQL_PORT:
            return pymysql.connect(host="127.0.0.1", port=int(MYSQL_PORT), user="app", database=name, autocommit=True)
        return psycopg.connect(dbname=name, autocommit=True)

    @staticmethod
    def url(name: str) -> str:
        if MYSQL_PORT:
            return f"mysql://app@127.0.0.1:{MYSQL_PORT}/{name}"
        return "postgres://{PGUSER}@{PGHOST}:{PGPORT}/".format_map(os.environ) + name

    def query(self, name: str, statement: str) -> list[Any]:
        with self.connections[name].cursor() as cursor:
            cursor.execute(statement)
            return list(cursor.fetchall()) if cursor.description else []

    def rows(self, numbers: range) -> set[Row]:
        select = f"select n from t where n >= {numbers.start} and n < {numbers.stop}"
        return {(name, n) for name in DATABASES for (n,) in self.query(name, select)}

    def wait_nothing_prepared(self) -> None:
        """The cluster answers an abort before the databases have rolled back."""
        end = time.monotonic() + 90
        while left := self.query(DATABASES[0], "xa recover" if MYSQL_PORT else "select gid from pg_prepared_xacts"):
            if time.monotonic() > end:
                sys.exit(f"this stays prepared: {left}")
            time.sleep(0.01)


class Run:
    def __init__(self, server: Server, interpreter: subprocess.Popen[str]) -> None:
        self.server, self.interpreter = server, interpreter
        self.numbers = itertools.count(0, ATTEMPTS_MAX)
        self.faults = 0
        self.audited: set[Row] = set()

    def read(self) -> Any:
        assert self.interpreter.stdout
        return json.loads(self.interpreter.stdout.readline() or sys.exit("the interpreter has ended"))

    def batch(self, stack: dict[str, Any], seeds: range) -> list[str]:
        """Returns the outcomes."""
        written: list[tuple[Body, range]] = []
        for seed in seeds:
            first = next(self.numbers)
            program = Author(f"{stack['name']} {seed}", self.numbers, stack.get("lacks") or ()).program()
            written.append((program, range(first, next(self.numbers))))
        request = {"stack": stack["name"], "programs": [program for program, _ in written]}
        print(json.dumps(request), file=self.interpreter.stdin, flush=True)
        results = self.read()["results"]
        self.server.wait_nothing_prepared()
        for seed, (program, numbers), result in zip(seeds, written, results, strict=True):
            rows = self.server.rows(numbers)
            self.audited |= rows
            if fault := audit(Expected.of(program), result, rows):
                self.faults += 1
                print(f"--stack {stack['name']} --seed {seed}: {fault}\n  {result}\n  {json.dumps(program)}")
        return [result["outcome"] for result in results]

    def finish(self) -> None:
        assert self.interpreter.stdin
        self.interpreter.stdin.close()
        if self.interpreter.wait():
            sys.exit("the interpreter has failed")
        if late := self.server.rows(range(next(self.numbers))) ^ self.audited:
            sys.exit(f"these rows have changed after their audit: {sorted(late)}")
        if self.faults:
            sys.exit(f"{self.faults} programs have broken the contract")


def audit(expected: Expected, result: dict[str, Any], rows: set[Row]) -> str | None:
    """Returns what is wrong."""
    whole = {(name, n + result["attempts"] - 1) for name, n in expected.rows}
    if result["outcome"] == "failed":
        if rows:
            return f"it has failed, but these rows exist: {sorted(rows)}"
        return None if expected.may_fail else "it has failed without a mistake"
    if result["outcome"] == "unknown":
        return "its outcome is unknown, although the cluster is well"
    if not expected.may_commit:
        return "it is committed in spite of its mistake"
    if result["attempts"] < expected.attempts_min:
        return "it is committed without a retry"
    if rows != whole:
        return f"it is committed, but lacks {sorted(whole - rows)}, and has too many: {sorted(rows - whole)}"
    return None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--programs", type=int, default=30, help="how many for each library")
    parser.add_argument("--seed", type=int, default=0, help="that of the first program")
    parser.add_argument("--stack", help="only this library")
    parser.add_argument("interpreter", nargs=argparse.REMAINDER, help="its command line")
    asked = parser.parse_args()
    server = Server()
    with LocalCluster({name: server.url(name) for name in DATABASES}) as cluster:
        environment = {**os.environ, "TRIUMVIR_REPLICAS": ",".join(cluster.replicas)}
        pipe = subprocess.PIPE
        with subprocess.Popen(asked.interpreter, stdin=pipe, stdout=pipe, text=True, env=environment) as interpreter:
            run = Run(server, interpreter)
            stacks = [stack for stack in run.read()["stacks"] if asked.stack in (None, stack["name"])]
            if not stacks:
                sys.exit("the interpreter has no such library")
            seeds = range(asked.seed, asked.seed + asked.programs)
            for stack in stacks:
                batches = (seeds[at : at + AT_ONCE] for at in range(0, len(seeds), AT_ONCE))
                outcomes = Counter(outcome for batch in batches for outcome in run.batch(stack, batch))
                print(f"{stack['name']}: {dict(outcomes)}", flush=True)
            run.finish()


if __name__ == "__main__":
    main()
