"""For how long commits pause in a rolling restart in which each replica gets a new address, and DNS lags.

    python benches/python/rollout.py BINARY

Each replica looks names up in a hosts file of its own, which stands for a DNS cache. The exit status is 1 if a pause
is longer than two seconds, or if a commit is lost. It needs PostgreSQL, `unshare`, and what network.py needs.
"""

import argparse
import json
import subprocess
import sys
import time
from contextlib import suppress
from http.client import HTTPException
from itertools import pairwise
from pathlib import Path
from threading import Event, Thread, Timer
from typing import Any
from urllib.request import Request

from lab import HTTP, Lab, Postgres, new_lab, row, wait_until
from network import Network

PAUSE_MAX = 2
REPLICAS = (1, 2, 3)
DATABASES = ("orders", "stock")
# The mount is visible only to the program that follows.
WITH_OWN_HOSTS = ["unshare", "--mount", "sh", "-c", 'mount --bind hosts /etc/hosts && exec "$@"', "sh"]


class Cluster:
    def __init__(self, lab: Lab, network: Network, binary: Path, server: Postgres) -> None:
        self.lab, self.network = lab, network
        self.hosts: dict[int, str] = {}
        self.processes: dict[int, subprocess.Popen[str]] = {}
        members = ",".join(f"{number}=tv{number}.test:7401" for number in REPLICAS)
        self.command = [*WITH_OWN_HOSTS, str(binary.resolve()), "server", "--initial-cluster", members, "--data=data"]
        self.command += ["--insecure", "--adapters-allow-sql"]
        self.command += [f"--database={name}={server.url(name)}" for name in DATABASES]
        for number in REPLICAS:
            (lab.home(f"tv{number}") / "hosts").write_text((" " * 39 + "\n") * len(REPLICAS))
        for number in REPLICAS:
            self.start(number, 0)

    def start(self, number: int, lag: float) -> None:
        """It knows its new address at once. One of the others learns it after half the lag, and one after all of it."""
        with self.network.new_host() as host:
            self.hosts[number] = host
            own = [f"--replica={number}", f"--listen={host}:7401", f"--http-listen={host}:7501"]
            self.processes[number] = self.lab.start(f"tv{number}", self.command + own)
        for cache in REPLICAS:
            timer = Timer(lag * ((cache - number) % 3) / 2, self.tell, (cache, number, host))
            timer.start()
            self.lab.callback(timer.cancel)

    def tell(self, cache: int, number: int, host: str) -> None:
        with (self.lab.home(f"tv{cache}") / "hosts").open("r+") as file:
            file.seek(40 * (number - 1))
            file.write(f"{host} tv{number}.test".ljust(39))

    def stop(self, number: int) -> None:
        """Packets to its address are dropped afterwards, also those of hosts that come later."""
        self.processes[number].terminate()
        self.processes[number].wait()
        self.network.cuts |= {frozenset((self.hosts[number], f"10.0.0.{last}")) for last in range(256)}

    def call(self, number: int, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = Request(f"http://{self.hosts[number]}:7501{path}", data, {"Content-Type": "application/json"})
        with HTTP.open(request, timeout=2) as answer:
            return answer.read()

    def wait_ready(self) -> None:
        wait_until("all replicas to be ready", lambda: [self.call(number, "/readyz") for number in REPLICAS])


def commit(cluster: Cluster, number: int, commits: dict[str, float], ends: Event) -> None:
    while not ends.wait(0.05):
        with suppress(OSError, HTTPException):
            txn = json.loads(cluster.call(number, "/v1/transactions", {}))["id"]
            sql = [{"text": "insert into entries values ($1)", "params": [txn]}]
            parts = [{"at": name, "sql": sql} for name in DATABASES]
            cluster.call(number, f"/v1/transactions/{txn}/commit", {"parts": parts})
            commits[txn] = time.monotonic()


def restart(cluster: Cluster, number: int, lag: float, commits: dict[str, float]) -> float:
    """Returns the longest pause."""
    began = max(commits.copy().values())
    cluster.stop(number)
    cluster.start(number, lag)
    cluster.wait_ready()
    ready = time.monotonic()
    wait_until("the next commit", lambda: max(commits.copy().values()) > ready)
    pause = max(b - a for a, b in pairwise(sorted(at for at in commits.copy().values() if at >= began)))
    row(str(number), f"{ready - began:.1f}", f"{pause:.2f}")
    return pause


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--lag", type=float, default=30, help="seconds until all replicas know a new address")
    parser.add_argument("--rounds", type=int, default=3, help="how often all replicas are restarted")
    args = parser.parse_args()
    with Network() as network, new_lab(5432) as lab:
        lab.new_host = network.new_host
        server = Postgres(lab, flags=["--max_prepared_transactions=100"])
        for name in DATABASES:
            server.lines("postgres", f"create database {name}")
            server.lines(name, "create table entries (id text)")
        cluster, ends = Cluster(lab, network, args.binary, server), Event()
        lab.callback(ends.set)
        commits: dict[str, float] = {}
        for number in REPLICAS:
            Thread(target=commit, args=(cluster, number, commits, ends)).start()
        wait_until("the first commits", lambda: len(commits) > 100)
        cluster.wait_ready()
        row("replica", "all are ready after, s", "longest pause, s")
        pause = max(restart(cluster, number, args.lag, commits) for number in REPLICAS * args.rounds)
        ends.set()

        def has_all(name: str) -> bool:
            return set(commits) <= set(server.lines(name, "select id from entries"))

        wait_until("all commits in both databases", lambda: all(map(has_all, DATABASES)))
        print(f"{len(commits)} commits, none lost; the longest pause was {pause:.2f} s")
    sys.exit(pause > PAUSE_MAX)


if __name__ == "__main__":
    main()
