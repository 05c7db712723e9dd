"""What commits.py compares: the application of benches/go/commits.go, with a cluster or without."""

import subprocess
from collections import Counter
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from commits_servers import Server
from lab import Lab, Replicas

DATABASES = ("orders", "stock")
# Each client has a row of its own. commits.go keeps as many connections.
CLIENTS_MAX = 1024


@dataclass
class Run:
    orders: int
    retries: int
    seconds: float
    median_millis: float
    p99_millis: float
    # The median from the commit request to its answer.
    commit_millis: float
    # By application, replicas and databases.
    cpu_ticks: Counter[str]

    @property
    def rate(self) -> float:
        return self.orders / self.seconds


class Application:
    """A program with the input and output of commits.go. The processes KIND-NAME count as its own."""

    def __init__(self, lab: Lab, name: str, title: str, command: list[str], replicas: list[str]) -> None:
        self.lab, self.name, self.title, self.orders = lab, name, title, 0
        pipe, environment = subprocess.PIPE, {"TRIUMVIR_REPLICAS": ",".join(replicas)}
        application = subprocess.Popen(command, env=environment, stdin=pipe, stdout=pipe, text=True)
        self.application = lab.enter_context(application)
        lab.callback(application.kill)
        lab.pids[f"application-{name}"] = application.pid

    def run(self, clients: int, rows: int, seconds: float) -> Run:
        assert self.application.stdout
        before, ticks = self.lab.cpu_ticks(), Counter[str]()
        print(clients, rows, seconds, file=self.application.stdin, flush=True)
        if not (line := self.application.stdout.readline()):
            raise RuntimeError(f"the application of {self.title} has failed with {clients} clients")
        orders, retries, elapsed, median, p99, commit = line.split()
        for process, used in (self.lab.cpu_ticks() - before).items():
            kind, _, owner = process.partition("-")
            if kind == "databases" or owner.partition("-")[0] == self.name:
                ticks[kind] += used
        self.orders += int(orders)
        return Run(int(orders), int(retries), float(elapsed), float(median), float(p99), float(commit), ticks)


def create_items(server: Server, database: str) -> None:
    server.sql("postgres" if server.driver == "pgx" else "mysql", f"create database {database}")
    rows = ",".join(f"({row}, 0)" for row in range(CLIENTS_MAX))
    server.sql(database, f"create table items (id int primary key, n int); insert into items values {rows}")


class System(Application):
    """The application with a database in each server, and with the cluster of `binary` unless that is None."""

    def __init__(
        self, lab: Lab, servers: list[Server], ports: list[int], name: str, binary: Path | None, rust: str | None = None
    ) -> None:
        self.databases = {f"{one}{name}": server for one, server in zip(DATABASES, servers)}
        urls, arguments = {}, ["cluster" if binary else "bare", servers[0].driver]
        for (database, server), port in zip(self.databases.items(), ports):
            create_items(server, database)
            urls[database], dsn = server.addresses(database, port)
            arguments += [database, dsn]
        self.replicas = Replicas(lab, f"replicas-{name}", binary, urls) if binary else None
        command, addresses = [str(lab.directory / "application"), *arguments], []
        if self.replicas:
            self.replicas.wait_offers()
            addresses = self.replicas.grpc if rust else self.replicas.http
        if rust:
            command = [rust, "deadpool" if servers[0].driver == "pgx" else "mysql", *chain(*urls.items())]
        super().__init__(lab, name, str(binary or name), command, addresses)

    def check(self) -> None:
        for database, server in self.databases.items():
            [changes] = server.sql(database, "select sum(n) from items")
            if int(changes) != self.orders:
                raise RuntimeError(f"{self.orders} orders have made {changes} changes in {database}")
