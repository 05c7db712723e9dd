"""How long a killed application keeps its rows, and how long a lost leader stops a running one.

    python benches/python/outages.py STACK INTERPRETER...

The application is the interpreter of a package (see tests/clients/careless/run.py), with 16 orders at once through the
library STACK. This starts three replicas with default settings. It needs `triumvir` in PATH, psycopg, and a PostgreSQL
server in PGHOST, PGPORT and PGUSER. In its databases `orders` and `stock`, it replaces the table `t` and the journal.
"""

from __future__ import annotations

import itertools
import json
import os
import random
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress

import psycopg

DATABASES = ("orders", "stock")
CLIENTS = 16
ROUNDS = 5
PORT = int(os.environ.get("FIRST_PORT", "23401"))
GRPC = [f"127.0.0.1:{PORT + at}" for at in range(3)]
HTTP = [f"127.0.0.1:{PORT + 100 + at}" for at in range(3)]
rows = itertools.count(0, 100)


def until(condition: Callable[[], object]) -> None:
    end = time.monotonic() + 90
    while not condition():
        if time.monotonic() > end:
            sys.exit("waited in vain")
        time.sleep(0.005)


class Cluster:
    def __init__(self, directory: str) -> None:
        self.directory = directory
        self.replicas = [self.start(at) for at in range(3)]

    def start(self, at: int) -> subprocess.Popen[bytes]:
        members = ",".join(f"{number}={address}" for number, address in enumerate(GRPC, 1))
        command = ["triumvir", "server", "--replica", str(at + 1), "--initial-cluster", members]
        command += ["--http-listen", HTTP[at], "--data", f"{self.directory}/{at}"]
        for name in DATABASES:
            command += [
                "--database",
                f"{name}=" + "postgres://{PGUSER}@{PGHOST}:{PGPORT}/".format_map(os.environ) + name,
            ]
        return subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def leader(self) -> int:
        """Waits until all is well."""
        command = ["triumvir", "--replicas", ",".join(GRPC), "cluster", "status"]
        for _ in range(180):
            status = subprocess.run(command, capture_output=True, text=True, check=False).stdout
            if (found := re.search(r"replica (\d) is the leader", status)) and status.count("up 3/3") == len(DATABASES):
                return int(found[1]) - 1
            time.sleep(0.5)
        sys.exit(f"the cluster is not well: {status}")

    def close(self) -> None:
        for replica in self.replicas:
            replica.kill()
            replica.wait()


class Application:
    """Places orders until it is killed."""

    def __init__(self, replicas: list[str], clients: int) -> None:
        environment = {**os.environ, "TRIUMVIR_REPLICAS": ",".join(replicas)}
        pipe, nowhere = subprocess.PIPE, subprocess.DEVNULL
        self.process = subprocess.Popen(
            sys.argv[2:], stdin=pipe, stdout=pipe, stderr=nowhere, text=True, env=environment, start_new_session=True
        )
        self.batches: list[tuple[float, float]] = []
        self.aborts = 0
        threading.Thread(target=self.work, args=[clients], daemon=True).start()

    def work(self, clients: int) -> None:
        assert self.process.stdout
        self.process.stdout.readline()
        with suppress(BrokenPipeError, json.JSONDecodeError):
            while True:
                began = time.monotonic()
                request = {"stack": sys.argv[1], "programs": [order(next(rows)) for _ in range(clients)]}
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


def order(row: int) -> list[object]:
    return [{"op": "at", "database": name, "body": [{"op": "write", "n": row}]} for name in DATABASES]


@contextmanager
def running(replicas: list[str], clients: int = CLIENTS) -> Iterator[Application]:
    application = Application(replicas, clients)
    try:
        until(lambda: len(application.batches) > 10)
        time.sleep(random.uniform(0, 2))
        yield application
    finally:
        application.kill()


def killed_application(auditor: psycopg.Connection) -> float:
    """The seconds from the kill until nothing is prepared. A kill that leaves nothing behind does not count."""

    def prepared() -> object:
        return auditor.execute("select from pg_prepared_xacts").rowcount

    while True:
        with running(HTTP):
            until(prepared)
            killed = time.monotonic()
        time.sleep(0.5)
        if prepared():
            until(lambda: not prepared())
            return time.monotonic() - killed


def lost_leader(cluster: Cluster, how: signal.Signals) -> tuple[float, float, int]:
    """The seconds until one client of the other replicas has committed, those of the application, and its aborts."""
    leader = cluster.leader()
    with running(HTTP[:leader] + HTTP[leader + 1 :], clients=1) as other, running(HTTP) as application:
        cluster.replicas[leader].send_signal(how)
        lost = time.monotonic()
        figures = other.resumed(lost), application.resumed(lost), application.aborts
    cluster.replicas[leader].kill()
    cluster.replicas[leader].wait()
    cluster.replicas[leader] = cluster.start(leader)
    return figures


def spread(seconds: list[float]) -> str:
    return f"{statistics.median(seconds):.2f} s ({min(seconds):.2f} to {max(seconds):.2f})"


def main() -> None:
    with ExitStack() as stack:
        for name in DATABASES:
            auditor = stack.enter_context(psycopg.connect(dbname=name, autocommit=True))
            auditor.execute("drop table if exists t, triumvir_journal, triumvir_participant")
            auditor.execute("create table t (n int primary key)")
        cluster = Cluster(stack.enter_context(tempfile.TemporaryDirectory()))
        stack.callback(cluster.close)
        cluster.leader()
        print("rows free after a kill:", spread([killed_application(auditor) for _ in range(ROUNDS)]), flush=True)
        for what, how in (("silent", signal.SIGSTOP), ("killed", signal.SIGKILL)):
            rounds = [lost_leader(cluster, how) for _ in range(ROUNDS)]
            print(
                f"{what} leader: the cluster commits after {spread([other for other, _, _ in rounds])}, "
                f"the application {spread([own - other for other, own, _ in rounds])} later; "
                f"{sum(aborts for _, _, aborts in rounds)} aborts",
                flush=True,
            )
        cluster.leader()
        until(lambda: not auditor.execute("select from pg_prepared_xacts").rowcount)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main()
