"""What a commit costs as the product is deployed, beside bare prepared transactions from the same application.

    python benches/python/commits.py postgres|mariadb|mysql BINARY... [--count | --round-trip MILLIS...]

Each binary gets three replicas that host the adapters of two database servers, and a Go application with the package.
All take turns on the same servers, and the ratios are those to the first binary. With --count, it counts statements,
round trips and fsyncs instead, which slows everything down.

With --round-trip, the application, each replica and each server get a host of their own, which needs root. One client
is measured at each distance: with both holders at the leader, and with both at a follower.

It needs Go, the database's programs, and the packages in tests/requirements.txt. It starts all servers itself, with
their data in TMPDIR. It fails unless each order has changed each database once.
"""

import argparse
import os
import resource
import subprocess
import time
from collections import Counter
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from statistics import median

import commits_distance
from commits_servers import MysqlServer, PostgresServer, Relay, Server
from commits_system import CLIENTS_MAX, DATABASES, Run, System
from lab import Lab, in_turns, new_lab, row, spread
from network import Network

ROOT = Path(__file__).resolve().parents[2]
# An idle session of PostgreSQL reports its counters after up to ten seconds.
REPORTED_AFTER = 11


def figures(runs: list[Run], kinds: Sequence[str] = ("application", "replicas", "databases")) -> list[str]:
    ticks = sum((run.cpu_ticks for run in runs), Counter[str]())
    millis = 1000 / os.sysconf("SC_CLK_TCK") / sum(run.orders for run in runs)
    return [
        spread([run.rate for run in runs]),
        f"{median(run.median_millis for run in runs):,.1f}",
        f"{median(run.p99_millis for run in runs):,.0f}",
        " / ".join(f"{ticks[kind] * millis:.2f}" for kind in kinds),
    ]


def measure(systems: list[System], title: str, args: argparse.Namespace) -> None:
    """Prints a row for each load and binary, and then the ratios to the first binary in the same round."""
    *clusters, bare = systems
    ratios, retries = [], Counter[str]()
    several = len(clusters) > 1
    cpu = "CPU ms for an order: application / replicas / servers"
    row(
        "servers", "clients", *["binary"] * several, "orders/s", "median ms", "p99 ms", cpu, "bare: orders/s, median ms"
    )
    for clients, rows in [(one, one) for one in args.clients] + [(one, 1) for one in args.on_one_row]:
        load = f"{clients}{' on one row' * (rows < clients)}"
        run = partial(System.run, clients=clients, rows=rows, seconds=args.seconds)
        # This round opens the connections.
        in_turns(systems, 1, run)
        runs = in_turns(systems, args.rounds, run)
        beside = f"{median(one.rate for one in runs[bare]):,.0f}, {figures(runs[bare])[1]}"
        for system in clusters:
            row(title, load, *[system.title] * several, *figures(runs[system]), beside)
            retries[f"{system.title}, {load} clients"] = sum(one.retries for one in runs[system])
        for system in clusters[1:]:
            pairs = list(zip(runs[system], runs[clusters[0]]))
            rate = spread([own.rate / first.rate for own, first in pairs], 2)
            latency = spread([own.median_millis / first.median_millis for own, first in pairs], 2)
            ratios.append([title, load, system.title, rate, latency])
    if several:
        row("load", "clients", "binary", f"rate, as a multiple of that of {clusters[0].title}", "median latency")
    for cells in ratios:
        row(*cells)
    print("Retried attempts:", dict(+retries) or "none")


def count(systems: list[System], servers: list[Server], relays: list[Relay], args: argparse.Namespace) -> None:
    """Subtracts what happens in the same time without orders."""

    def now() -> tuple[float, Counter[str]]:
        time.sleep(REPORTED_AFTER)
        counters = sum((server.counters() for server in servers), Counter[str]())
        counters["round trips"] = sum(relay.round_trips for relay in relays)
        clusters = [system.replicas for system in systems if system.replicas]
        # Those with labels are the writes of the journals, whose fsyncs are the servers'.
        counters["replicas"] = sum(sum(one.metrics("triumvir_storage_commits_total(?= )")) for one in clusters)
        return time.monotonic(), counters

    for system in systems:
        system.run(max(args.clients), max(args.clients), 1)
    (began, before), (since, last) = now(), now()
    idle = {key: (last[key] - before[key]) / (since - began) for key in last}
    *clusters, bare = systems
    several = len(clusters) > 1
    columns = ["statements", "round trips", "fsyncs", "fsyncs of all three replicas"]
    row("servers", "clients", *["binary"] * several, *columns)
    for clients in args.clients:
        each = {}
        for system in systems:
            orders = system.run(clients, clients, args.rounds * args.seconds).orders
            (began, before), (since, last) = (since, last), now()
            keys = ("statements", "round trips", "fsyncs", "replicas")
            added = [last[key] - before[key] - idle.get(key, 0) * (since - began) for key in keys]
            each[system] = [f"{max(0, one) / orders:.1f}" for one in added]
        for system in clusters:
            *at_servers, at_replicas = each[system]
            cells = [f"{own} ({other})" for own, other in zip(at_servers, each[bare])]
            row(servers[0].title, str(clients), *[system.title] * several, *cells, at_replicas)


def start_server(lab: Lab, name: str, args: argparse.Namespace) -> Server:
    # Each application keeps its connections while the others have their turn. MariaDB and MySQL need some time to end
    # those that were closed.
    connections = max(500, (len(args.binaries) + 2) * max(args.clients + args.on_one_row) + 100)
    if args.server == "postgres":
        return PostgresServer(lab, name, connections, args.count)
    return MysqlServer(lab, name, connections, args.mysql.resolve() if args.server == "mysql" else None)


def build_application(lab: Lab) -> str:
    program = str(lab.directory / "application")
    subprocess.run(["go", "build", "-o", program, ROOT / "benches/go/commits.go"], cwd=ROOT / "clients/go", check=True)
    return program


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("server", choices=["postgres", "mariadb", "mysql"])
    parser.add_argument("binaries", nargs="+", type=Path, metavar="BINARY", help="triumvir")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--count", action="store_true")
    mode.add_argument("--round-trip", type=float, nargs="+", metavar="MILLIS", help="between any two hosts")
    parser.add_argument("--clients", type=int, nargs="+", default=[1, 16, 64])
    parser.add_argument("--on-one-row", type=int, nargs="*", default=[16], metavar="CLIENTS")
    parser.add_argument("--rust", type=os.path.abspath, metavar="PROGRAM", help="benches/rust/commits.rs, not Go")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=2, help="of each run")
    mysql = ROOT / "target/conda/mysql-server-8.4/bin"
    parser.add_argument("--mysql", type=Path, default=mysql, metavar="DIRECTORY", help="the programs of MySQL")
    parser.add_argument("--port", type=int, default=23600, help="the first of four, and of six for each binary")
    args = parser.parse_args()
    if not all(1 <= clients <= CLIENTS_MAX for clients in args.clients + args.on_one_row):
        parser.error(f"the number of clients must be from 1 to {CLIENTS_MAX}")
    if args.round_trip and (min(args.round_trip) < 0 or max(args.round_trip) == 0):
        parser.error("no round trip may be negative, and one must be positive")
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with new_lab(args.port) as lab:
        build_application(lab)
        if network := lab.enter_context(Network()) if args.round_trip else None:
            lab.new_host = network.new_host
        servers = [start_server(lab, f"databases-{name}", args) for name in DATABASES]
        relays = [Relay(lab, server.port) for server in servers if args.count]
        ports = [relay.port for relay in relays] or [server.port for server in servers]
        systems = [System(lab, servers, ports, str(at), one, args.rust) for at, one in enumerate(args.binaries)]
        systems.append(System(lab, servers, ports, "bare", None))
        if args.count:
            count(systems, servers, relays, args)
        elif network:
            commits_distance.measure(network, systems, servers[0].title, args)
        else:
            measure(systems, servers[0].title, args)
        for system in systems:
            system.check()


if __name__ == "__main__":
    main()
