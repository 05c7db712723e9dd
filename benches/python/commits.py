"""What a commit costs as the product is deployed, beside bare prepared transactions from the same application.

    python benches/python/commits.py postgres|mariadb|mysql BINARY... [--count]

Each binary gets three replicas that host the adapters of two database servers, and a Go application with the package.
All take turns on the same servers, and the ratios are those to the first binary. With --count, it counts statements,
round trips and fsyncs instead, which slows everything down.

It needs Go, the database's programs, and the packages in tests/requirements.txt. It starts all servers itself, with
their data in TMPDIR. It fails unless each order has changed each database once.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from commits_servers import MysqlServer, PostgresServer, Relay, Server
from lab import HOST, Lab, metric, new_lab, spread

ROOT = Path(__file__).resolve().parents[2]
DATABASES = ("orders", "stock")
# An idle session of PostgreSQL reports its counters after up to ten seconds.
REPORTED_AFTER = 11


@dataclass
class Run:
    orders: int
    seconds: float
    median_millis: float
    # By application, replicas and databases.
    cpu_ticks: Counter[str]

    @property
    def rate(self) -> float:
        return self.orders / self.seconds


class System:
    """The application with a database in each server, and with the cluster of `binary` unless that is None."""

    def __init__(self, lab: Lab, servers: list[Server], ports: list[int], name: str, binary: Path | None) -> None:
        self.lab, self.name, self.title, self.orders = lab, name, str(binary or name), 0
        self.databases = {f"{one}{name}": server for one, server in zip(DATABASES, servers)}
        self.http: list[int] = []
        flags, arguments = [], ["cluster" if binary else "bare", servers[0].driver]
        for (database, server), port in zip(self.databases.items(), ports):
            server.sql("postgres" if server.driver == "pgx" else "mysql", f"create database {database}")
            rows = ",".join(f"({row}, 0)" for row in range(1024))
            server.sql(database, f"create table items (id int primary key, n int); insert into items values {rows}")
            url, dsn = server.addresses(database, port)
            flags += ["--database", f"{database}={url}"]
            arguments += [database, dsn]
        if binary:
            self.start_replicas(binary, flags)
        replicas = {"TRIUMVIR_REPLICAS": ",".join(f"{HOST}:{port}" for port in self.http)}
        pipe, command = subprocess.PIPE, [str(lab.directory / "application"), *arguments]
        application = subprocess.Popen(command, env=replicas, stdin=pipe, stdout=pipe, text=True)
        self.application = lab.enter_context(application)
        lab.pids[f"application-{name}"] = application.pid

    def start_replicas(self, binary: Path, flags: list[str]) -> None:
        members = ",".join(f"{number}={HOST}:{next(self.lab.ports)}" for number in (1, 2, 3))
        for number in (1, 2, 3):
            self.http.append(port := next(self.lab.ports))
            own = ["--replica", str(number), "--data", "data", "--http-listen", f"{HOST}:{port}"]
            command = [str(binary.resolve()), "server", "--initial-cluster", members, *own, *flags]
            self.lab.start(f"replicas-{self.name}-{number}", command)

    def run(self, clients: int, rows: int, seconds: float) -> Run:
        assert self.application.stdout
        before, ticks = self.lab.cpu_ticks(), Counter[str]()
        print(clients, rows, seconds, file=self.application.stdin, flush=True)
        orders, elapsed, median = self.application.stdout.readline().split()
        for process, used in (self.lab.cpu_ticks() - before).items():
            kind, _, owner = process.partition("-")
            if kind == "databases" or owner.partition("-")[0] == self.name:
                ticks[kind] += used
        self.orders += int(orders)
        return Run(int(orders), float(elapsed), float(median), ticks)

    def check(self) -> None:
        for database, server in self.databases.items():
            [changes] = server.sql(database, "select sum(n) from items")
            if int(changes) != self.orders:
                raise RuntimeError(f"{self.orders} orders have made {changes} changes in {database}")


def measure(systems: list[System], clients: int, rows: int, args: argparse.Namespace) -> None:
    runs: dict[System, list[Run]] = {system: [] for system in systems}
    for number in range(args.rounds + 1):
        for system in systems[:: -1 if number % 2 else 1]:
            runs[system].append(system.run(clients, rows, args.seconds))
    # The first round opens the connections.
    first = runs[systems[0]][1:]
    for system, (_, *own) in runs.items():
        ticks = sum((run.cpu_ticks for run in own), Counter[str]())
        millis = 1000 / os.sysconf("SC_CLK_TCK") / sum(run.orders for run in own)
        cells = [
            f"{clients}{' on one row' * (rows < clients)}",
            system.title,
            spread([run.rate for run in own]),
            spread([run.rate / other.rate for run, other in zip(own, first)], 2),
            spread([run.median_millis for run in own], 1),
            spread([run.median_millis / other.median_millis for run, other in zip(own, first)], 2),
            " / ".join(f"{ticks[kind] * millis:.2f}" for kind in ("application", "replicas", "databases")),
        ]
        print("|", " | ".join(cells), "|", flush=True)


def count(systems: list[System], servers: list[Server], relays: list[Relay], args: argparse.Namespace) -> None:
    """Subtracts what happens in the same time without orders."""

    def now() -> tuple[float, Counter[str]]:
        time.sleep(REPORTED_AFTER)
        counters = sum((server.counters() for server in servers), Counter[str]())
        counters["round trips"] = sum(relay.round_trips for relay in relays)
        ports = [port for system in systems for port in system.http]
        counters["replicas"] = sum(metric(port, "triumvir_storage_commits_total") for port in ports)
        return time.monotonic(), counters

    for system in systems:
        system.run(max(args.clients), max(args.clients), 1)
    (began, before), (since, last) = now(), now()
    idle = {key: (last[key] - before[key]) / (since - began) for key in last}
    print("| clients | system | at both databases: statements | round trips | fsyncs | fsyncs of all replicas |")
    for clients in args.clients:
        for system in systems:
            orders = system.run(clients, clients, args.rounds * args.seconds).orders
            (began, before), (since, last) = (since, last), now()
            keys = ("statements", "round trips", "fsyncs", "replicas")
            each = [max(0, last[key] - before[key] - idle.get(key, 0) * (since - began)) / orders for key in keys]
            print("|", " | ".join([str(clients), system.title, *(f"{one:.1f}" for one in each)]), "|", flush=True)


def start_server(lab: Lab, name: str, args: argparse.Namespace) -> Server:
    if args.server == "postgres":
        return PostgresServer(lab, name, args.count)
    return MysqlServer(lab, name, args.mysql.resolve() if args.server == "mysql" else None)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("server", choices=["postgres", "mariadb", "mysql"])
    parser.add_argument("binaries", nargs="+", type=Path, metavar="BINARY", help="triumvir")
    parser.add_argument("--count", action="store_true")
    parser.add_argument("--clients", type=int, nargs="+", default=[1, 16, 64])
    parser.add_argument("--on-one-row", type=int, nargs="*", default=[16], metavar="CLIENTS")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=2, help="of each run")
    mysql = ROOT / "target/conda/mysql-server-8.4/bin"
    parser.add_argument("--mysql", type=Path, default=mysql, metavar="DIRECTORY", help="the programs of MySQL")
    parser.add_argument("--port", type=int, default=23600, help="the first of four, and of six for each binary")
    args = parser.parse_args()
    with new_lab(args.port) as lab:
        build = ["go", "build", "-o", str(lab.directory / "application"), str(ROOT / "benches/go/commits.go")]
        subprocess.run(build, cwd=ROOT / "clients/go", check=True)
        servers = [start_server(lab, f"databases-{name}", args) for name in DATABASES]
        relays = [Relay(lab, server.port) for server in servers if args.count]
        ports = [relay.port for relay in relays] or [server.port for server in servers]
        systems = [System(lab, servers, ports, str(number), one) for number, one in enumerate(args.binaries)]
        systems.append(System(lab, servers, ports, "bare", None))
        if args.count:
            count(systems, servers, relays, args)
        else:
            print(
                "| clients | system | orders/s | ratio | median ms | ratio | CPU ms: application / replicas / servers |"
            )
            for clients, rows in [(one, one) for one in args.clients] + [(one, 1) for one in args.on_one_row]:
                measure(systems, clients, rows, args)
        for system in systems:
            system.check()


if __name__ == "__main__":
    main()
