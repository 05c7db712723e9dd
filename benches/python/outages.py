"""How long a killed application keeps its rows, and how long a silent leader stops a running one.

    python benches/python/outages.py BINARY go|node|python...

The application is the interpreter of a package (see tests/clients/careless/run.py), with 16 orders at once. This starts
a PostgreSQL server, and three replicas with default settings. It needs the packages in tests/requirements.txt, and Go
or `cargo xtask node`.
"""

import argparse
import itertools
import json
import os
import random
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import psycopg
from lab import Postgres, Replicas, new_lab, row, spread

ROOT = Path(__file__).resolve().parents[2]
DATABASES = ("orders", "stock")
CLIENTS = 16
rows = itertools.count(0, 100)


@dataclass
class Package:
    title: str
    directory: str
    interpreter: list[str]
    # The interpreter's name for the library.
    stack: str


PACKAGES = [
    Package("Go, pgxpool", "go", ["go", "run", "./tests/interpreter"], "pgx"),
    Package("Node.js, pg", "node", ["node", "test/interpreter.mjs"], "pg"),
    Package("Python, psycopg's pool", "python", [sys.executable, "tests/interpreter.py"], "psycopg-pool-registered"),
]


def until(condition: Callable[[], object]) -> None:
    end = time.monotonic() + 90
    while not condition():
        if time.monotonic() > end:
            raise TimeoutError("waited in vain")
        time.sleep(0.005)


class Application:
    """Places orders until it is killed."""

    def __init__(self, package: Package, replicas: list[str], clients: int) -> None:
        environment = {**os.environ, "TRIUMVIR_REPLICAS": ",".join(replicas), "PYTHONPATH": "src"}
        self.process = subprocess.Popen(
            package.interpreter,
            cwd=ROOT / "clients" / package.directory,
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        self.batches: list[tuple[float, float]] = []
        self.aborts = 0
        threading.Thread(target=self.work, args=[package.stack, clients], daemon=True).start()

    def work(self, stack: str, clients: int) -> None:
        assert self.process.stdout
        self.process.stdout.readline()
        with suppress(BrokenPipeError, json.JSONDecodeError):
            while True:
                began = time.monotonic()
                request = {"stack": stack, "programs": [order(next(rows)) for _ in range(clients)]}
                print(json.dumps(request), file=self.process.stdin, flush=True)
                results = json.loads(self.process.stdout.readline())["results"]
                self.aborts += sum(one["attempts"] - (one["outcome"] == "committed") for one in results)
                self.batches.append((began, time.monotonic()))

    def resumed(self, since: float) -> float:
        """The time until the orders that were open at `since` have ended, and the next ones, too."""
        until(lambda: self.batches[-1][0] > since)
        return next(end for began, end in self.batches if began > since) - since

    def kill(self) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


def order(number: int) -> list[object]:
    return [{"op": "at", "database": name, "body": [{"op": "write", "n": number}]} for name in DATABASES]


@contextmanager
def running(package: Package, replicas: list[str], clients: int = CLIENTS) -> Iterator[Application]:
    application = Application(package, replicas, clients)
    try:
        until(lambda: len(application.batches) > 10 or application.process.poll() is not None)
        if application.process.returncode is not None:
            raise RuntimeError(f"the interpreter has ended: {package.title}")
        time.sleep(random.uniform(0, 2))
        yield application
    finally:
        application.kill()


def killed_application(package: Package, replicas: Replicas, auditor: psycopg.Connection) -> float:
    """The seconds from the kill until nothing is prepared. A kill that leaves nothing behind does not count."""

    def prepared() -> object:
        return auditor.execute("select from pg_prepared_xacts").rowcount

    while True:
        with running(package, replicas.http):
            until(prepared)
            killed = time.monotonic()
        time.sleep(0.5)
        if prepared():
            until(lambda: not prepared())
            return time.monotonic() - killed


def silent_leader(package: Package, replicas: Replicas) -> tuple[float, float, int]:
    """The seconds until one client of the other replicas has committed, those of the application, and its aborts."""
    leader = replicas.leader()
    others = replicas.http[:leader] + replicas.http[leader + 1 :]
    with running(package, others, clients=1) as other, running(package, replicas.http) as application:
        os.kill(replicas.pids[leader], signal.SIGSTOP)
        lost = time.monotonic()
        figures = other.resumed(lost), application.resumed(lost), application.aborts
    os.kill(replicas.pids[leader], signal.SIGCONT)
    replicas.wait_ready()
    return figures


def main() -> None:
    packages = {package.directory: package for package in PACKAGES}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, metavar="BINARY", help="triumvir")
    parser.add_argument("packages", nargs="+", choices=packages)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--port", type=int, default=23400, help="the first of seven")
    args = parser.parse_args()
    with new_lab(args.port) as lab:
        server = Postgres(lab, flags=["--max_prepared_transactions=200", "--max_connections=200"])
        os.environ.update(PGHOST=server.host, PGPORT=str(server.port), PGUSER="postgres")
        for name in DATABASES:
            server.sql("postgres", f"create database {name}")
            server.sql(name, "create table t (n int primary key)")
        replicas = Replicas(lab, "replica", args.binary, {name: server.url(name) for name in DATABASES})
        auditor = lab.enter_context(psycopg.connect(server.url("postgres"), autocommit=True))
        columns = ["rows are free after a kill, s", "the cluster commits again after, s", "the application later by, s"]
        row("package", *columns, "aborts")
        for package in map(packages.__getitem__, args.packages):
            freed = [killed_application(package, replicas, auditor) for _ in range(args.rounds)]
            cluster, application, aborts = zip(*(silent_leader(package, replicas) for _ in range(args.rounds)))
            later = [own - other for own, other in zip(application, cluster)]
            row(package.title, spread(freed, 2), spread(cluster, 2), spread(later, 2), str(sum(aborts)))
            until(lambda: not auditor.execute("select from pg_prepared_xacts").rowcount)


if __name__ == "__main__":
    main()
