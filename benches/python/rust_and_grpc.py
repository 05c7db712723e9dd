"""Measures the package for Rust, and the adapter of gRPC services.

    cargo build --release --manifest-path clients/rust/Cargo.toml --example commits --all-features
    python benches/python/rust_and_grpc.py languages|service|kills BINARY

languages  Rust beside Go. They take turns on the same cluster and the same two PostgreSQL servers. By default, sqlx
           pings each connection that it takes from its pool. `sqlx-no-ping` has `test_before_acquire(false)`.
service    One service process, which one adapter calls over gRPC and another over HTTP, in turns.
kills      For how long rows stay locked after the Rust application is killed, at a random moment under load.

It needs what commits.py needs, and starts all servers itself. It fails unless each order is applied once everywhere, or
after a kill perhaps nowhere.
"""

import argparse
import os
import random
import subprocess
import time
from functools import partial
from itertools import chain
from pathlib import Path

import psycopg
from commits import ROOT, build_application, figures
from commits_servers import PostgresServer
from commits_system import DATABASES, Application, create_items
from lab import HOST, PATIENCE, Lab, Replicas, in_turns, metric, new_lab, row, spread, wait_until

CLIENTS = 16


class Shop:
    """Two PostgreSQL servers, and a cluster that hosts their adapters."""

    def __init__(self, lab: Lab, binary: Path) -> None:
        self.servers = {name: PostgresServer(lab, f"databases-{name}", 500, False) for name in DATABASES}
        for name, server in self.servers.items():
            create_items(server, name)
        self.urls = {name: server.addresses(name, server.port)[0] for name, server in self.servers.items()}
        self.arguments = list(chain(*self.urls.items()))
        self.replicas = Replicas(lab, "replicas", binary, self.urls)

    def at_both(self, query: str) -> list[list[int]]:
        return [server.sql(name, query) for name, server in self.servers.items()]


def compare(applications: list[Application], kinds: list[str], args: argparse.Namespace) -> int:
    """Prints a row for each, with the CPU time of these kinds of its processes. Returns the number of all orders."""
    run = partial(Application.run, clients=CLIENTS, rows=CLIENTS, seconds=args.seconds)
    # This round opens the connections.
    in_turns(applications, 1, run)
    results, first = in_turns(applications, args.rounds, run), applications[0]
    cpu = f"CPU ms for an order: {' / '.join(kinds)}"
    row("case", "orders/s", "median ms", "p99 ms", cpu, f"rate, as a multiple of that of {first.title}", "retries")
    for application, runs in results.items():
        ratio = spread([own.rate / other.rate for own, other in zip(runs, results[first])], 2)
        row(application.title, *figures(runs, kinds), ratio, str(sum(one.retries for one in runs)))
    return sum(application.orders for application in applications)


def languages(lab: Lab, args: argparse.Namespace) -> None:
    go, shop = build_application(lab), Shop(lab, args.binary)
    applications = [Application(lab, "go", "Go", [go, "cluster", "pgx", *shop.arguments], shop.replicas.http)]
    for number, driver in enumerate(["sqlx", "sqlx-no-ping", "deadpool"]):
        command = [args.program, driver, *shop.arguments]
        applications.append(Application(lab, f"rust{number}", f"Rust, {driver}", command, shop.replicas.grpc))
    orders = compare(applications, ["application", "databases"], args)
    if (changes := shop.at_both("select sum(n) from items")) != [[orders], [orders]]:
        raise RuntimeError(f"{orders} orders have made {changes} changes")


def service(lab: Lab, args: argparse.Namespace) -> None:
    replicas, applications = Replicas(lab, "replicas", args.binary, {}), []
    ports = {"HTTP": next(lab.ports), "gRPC": next(lab.ports)}
    lab.start("service", [args.program, "serve", *(f"{HOST}:{port}" for port in ports.values())])
    binary, cluster = str(args.binary.resolve()), f"--replicas={','.join(replicas.grpc)}"
    for title, port in ports.items():
        name = title.lower()
        flags = [f"--name={name}", f"--url={name}://{HOST}:{port}", f"--listen={HOST}:{next(lab.ports)}", "--data=data"]
        lab.start(f"adapter-{name}", [binary, "participant", "service", cluster, *flags])
        applications.append(Application(lab, name, title, [args.program, "call", name], replicas.grpc))
    commit = [binary, "commit", cluster, "--at", "http", "--request", "{}", "--at", "grpc", "--request", "{}"]
    wait_until("a first commit", lambda: subprocess.run(commit, capture_output=True).returncode == 0)
    orders = 1 + compare(applications, ["adapter"], args)
    wait_until(f"{orders} commits in the service", lambda: metric(ports["HTTP"], "committed") == orders)


def kills(lab: Lab, args: argparse.Namespace) -> None:
    shop = Shop(lab, args.binary)
    connect = partial(psycopg.connect, autocommit=True, options=f"-c lock_timeout={PATIENCE}s")
    connections = [lab.enter_context(connect(url)) for url in shop.urls.values()]

    def kill(driver: str) -> float:
        victim = Application(lab, driver, driver, [args.program, driver, *shop.arguments], shop.replicas.grpc)
        victim.run(CLIENTS, CLIENTS, 0)
        print(CLIENTS, CLIENTS, PATIENCE, file=victim.application.stdin, flush=True)
        time.sleep(random.uniform(0.1, 1.1))
        if victim.application.poll() is not None:
            raise RuntimeError("the application has ended before its kill")
        killed = time.monotonic()
        victim.application.kill()
        victim.application.wait()
        orders, stock = (one.execute("select n from items order by id for update").fetchall() for one in connections)
        locked = time.monotonic() - killed
        if orders != stock or any(shop.at_both("select 1 from pg_prepared_xacts")):
            raise RuntimeError("the databases differ, or work is still prepared")
        return locked

    row("driver", "kills", "seconds until all rows are free")
    for driver, seconds in in_turns(["sqlx", "deadpool"], args.rounds, kill).items():
        row(driver, str(len(seconds)), spread(seconds, 2))


def main() -> None:
    benchmarks = {one.__name__: one for one in (languages, service, kills)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("benchmark", choices=benchmarks)
    parser.add_argument("binary", type=Path, metavar="BINARY", help="triumvir")
    program = str(ROOT / "clients/rust/target/release/examples/commits")
    parser.add_argument("--program", type=os.path.abspath, default=program, help="the build of benches/rust/commits.rs")
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--seconds", type=float, default=2, help="of each turn")
    parser.add_argument("--port", type=int, default=23600, help="the first of ten")
    args = parser.parse_args()
    with new_lab(args.port) as lab:
        benchmarks[args.benchmark](lab, args)


if __name__ == "__main__":
    main()
