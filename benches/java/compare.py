"""Runs one Spring Boot application with Triumvir's, Narayana's and Atomikos's starter.

    python3 benches/java/compare.py --binary target/release/triumvir

Needs Java 25, Maven 3.10, PostgreSQL and MariaDB. Each transaction inserts a row in one server, and
updates a row in another. Every log is fsynced. The tables go to stdout, and each single run to stderr.

After the comparison, the only instance of an application is killed for good, and the cluster's
adapters free its locks. `--only hosted` measures just that. `--only rate` is a short comparison
at 16 threads, in which the starters take turns. `--only speed` is the whole comparison without its kills.
"""

import argparse
import itertools
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from pathlib import Path
from statistics import median

sys.path.append(str(Path(__file__).resolve().parents[1] / "python"))

from lab import Lab, Replicas, wait_until
from servers import HERE, Instance, Run, ShopMariaDb, ShopPostgres

STARTERS = ["triumvir", "narayana", "narayana-agroal", "atomikos"]
THREADS = [1, 16, 64]


class Contender:
    """A starter, with its own database in each server."""

    def __init__(self, lab: Lab, starter: str, orders: ShopPostgres, stock: ShopPostgres | ShopMariaDb):
        self.lab, self.starter, self.orders, self.stock = lab, starter, orders, stock
        self.database = starter.replace("-", "_")
        orders.create(self.database)
        stock.create(self.database)
        orders.sql(self.database, "create table orders (id bigserial primary key, item int)")
        stock.create_stock(self.database)
        self.settings = {
            "shop.orders": orders.jdbc(self.database),
            "shop.stock": stock.jdbc(self.database),
        }
        self.numbers = itertools.count(1)
        self.runs: dict[int, list[Run]] = {threads: [] for threads in THREADS}
        self.kills: list[float | None] = []

    @cached_property
    def survivor(self) -> Instance:
        """An instance that is never killed."""
        return self.instance()

    def instance(self) -> Instance:
        name = f"{self.starter}-{next(self.numbers)}"
        return Instance(self.lab, self.starter, name, self.settings)

    def urls(self) -> dict[str, str]:
        """Both databases, for the replicas that host their adapters."""
        return {"orders": self.orders.url(self.database), "stock": self.stock.url(self.database)}

    def placed(self) -> int:
        return int(self.orders.sql(self.database, "select count(*) from orders")[0])

    def audit(self) -> None:
        sold = int(self.stock.sql(self.database, "select sum(sold) from stock")[0])
        if sold != self.placed():
            raise RuntimeError(f"{self.starter}: {self.placed()} orders, but {sold} items sold")

    def prepared(self) -> int:
        return self.orders.prepared(self.database) + self.stock.prepared(self.database)

    def kill_with_prepared_work(self) -> float:
        """Kills another instance for good, and returns when it did its last step."""
        victim = self.instance()
        victim.run(16, 1)
        before = self.placed()
        victim.begin(16, 3600)
        wait_until("orders", lambda: self.placed() > before + 100)
        while True:
            victim.process.send_signal(signal.SIGSTOP)
            stopped = time.monotonic()
            time.sleep(0.2)  # The servers finish the statements that they have received.
            if self.orders.prepared(self.database) and self.stock.prepared(self.database):
                branches = self.prepared()
                victim.process.kill()
                note(f"{self.starter}: killed with {branches} prepared branches")
                return stopped
            victim.process.send_signal(signal.SIGCONT)
            time.sleep(0.2)

    def await_free_locks(self, killed: float, limit: float) -> None:
        while self.prepared():
            waited = time.monotonic() - killed
            if waited > limit:
                note(f"{self.starter}: {self.prepared()} branches are still prepared")
                self.kills.append(None)
                return
            time.sleep(0.05 if waited < 10 else 1)
        self.kills.append(time.monotonic() - killed)
        note(f"{self.starter}: all locks are free after {self.kills[-1]:.1f} s")
        self.audit()

    def rates(self, threads: int) -> str:
        rates = [run.rate for run in self.runs[threads]]
        return f"{median(rates):,.0f}/s ({min(rates):,.0f} to {max(rates):,.0f})"

    def locks(self, wait: float) -> str:
        if not self.kills:
            return "not measured"
        times = [waited for waited in self.kills if waited is not None]
        if len(times) < len(self.kills):
            return f"still held after {wait:.0f} s"
        return f"free after {min(times):.1f} to {max(times):.1f} s"

    def figure(self, threads: int, name: str) -> float:
        return median(float(getattr(run, name)) for run in self.runs[threads])


def note(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def build(starter: str) -> None:
    note(f"{starter}: building")
    shutil.rmtree(HERE / "shop" / "target" / starter, ignore_errors=True)
    maven = ["mvn", "-B", "-q", "-Dquick", "-Dmaven.test.skip", f"-Dstarter={starter}"]
    subprocess.run([*maven, "-pl", "shop", "-am", "package"], cwd=HERE, check=True, stdout=sys.stderr)


def measure(contenders: list[Contender], counts: list[int], args: argparse.Namespace) -> None:
    for contender in contenders:
        for threads in reversed(counts):
            contender.survivor.run(threads, args.warm_up / len(counts))
    for number in range(args.rounds):
        first = number % len(contenders)
        for threads in counts:
            for contender in contenders[first:] + contenders[:first]:
                run = contender.survivor.run(threads, args.seconds)
                contender.runs[threads].append(run)
                note(f"{contender.starter}, {threads} threads: {run}")
    for contender in contenders:
        contender.audit()


def kill(contenders: list[Contender], args: argparse.Namespace) -> None:
    """Kills again as long as the locks come free. The long waits run side by side."""

    def watch(contender: Contender, killed: float) -> None:
        contender.await_free_locks(killed, args.wait)

    with ThreadPoolExecutor(len(contenders)) as threads:
        watches = [threads.submit(watch, one, one.kill_with_prepared_work()) for one in contenders]
        for contender, first in zip(contenders, watches):
            first.result()
            while contender.kills[-1] is not None and len(contender.kills) < args.rounds:
                watch(contender, contender.kill_with_prepared_work())


def report(contenders: list[Contender], wait: float) -> None:
    print("| | 1 thread: median, p99 | 16 threads | 64 threads | locks of a killed instance |")
    print("|---|---|---|---|---|")
    for one in contenders:
        cells = [f"{one.figure(1, 'median_millis'):.2f} ms, {one.figure(1, 'p99_millis'):.2f} ms"]
        cells += [*map(one.rates, THREADS[1:]), one.locks(wait)]
        print(f"| {one.starter} | {' | '.join(cells)} |")
    ours, *peers = contenders
    if ours.starter == "triumvir" and peers:
        best = min(peer.figure(1, "median_millis") for peer in peers)
        print("\nTriumvir, divided by the best peer:")
        print(f"latency at 1 thread: {ours.figure(1, 'median_millis') / best:.2f}")
        for threads in THREADS[1:]:
            best = max(peer.figure(threads, "rate") for peer in peers)
            print(f"rate at {threads} threads: {ours.figure(threads, 'rate') / best:.2f}")


def compare(lab: Lab, binary: Path, args: argparse.Namespace) -> None:
    servers = ShopPostgres(lab, "orders"), ShopPostgres(lab, "stock")
    contenders = [Contender(lab, starter, *servers) for starter in args.starters]
    ours = [one for one in contenders if one.starter == "triumvir"]
    replicas = ",".join(Replicas(lab, "replica", binary, ours[0].urls() if ours else {}).http)
    for contender in contenders:
        contender.settings["shop.replicas"] = replicas
    if args.only == "rate":
        measure(contenders, [16], args)
        print("| | 16 threads |\n|---|---|")
        for one in contenders:
            print(f"| {one.starter} | {one.rates(16)} |")
    else:
        measure(contenders, THREADS, args)
        if args.only != "speed":
            kill(contenders, args)
        report(contenders, args.wait)


def hosted(lab: Lab, binary: Path, args: argparse.Namespace) -> None:
    """No instance survives. The replicas have adapters for both databases."""
    shop = Contender(lab, "triumvir", ShopPostgres(lab, "orders"), ShopMariaDb(lab, "stock"))
    shop.settings["shop.replicas"] = ",".join(Replicas(lab, "replica", binary, shop.urls()).http)
    kill([shop], args)
    print(f"\nThe only instance is killed, in hosted PostgreSQL and MariaDB. Its locks are {shop.locks(args.wait)}.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    option = parser.add_argument
    option("--binary", default="triumvir", help="an optimised build")
    option("--starters", nargs="+", choices=STARTERS, default=STARTERS)
    option("--only", choices=["comparison", "speed", "rate", "hosted"], help="one measurement")
    option("--rounds", type=int, default=5)
    option("--seconds", type=float, default=5, help="of each run")
    option("--warm-up", type=float, help="seconds for each starter: 45, or 15 with --only rate")
    option("--wait", type=float, default=330, help="seconds for locks; Atomikos's timeout is 300")
    option("--data", help="where to create the temporary directory; on a real disk")
    option("--first-port", type=int, default=22400, help="of 16")
    option("--no-build", action="store_true")
    args = parser.parse_args()
    binary = shutil.which(args.binary) or parser.error(f"{args.binary} is not a program")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))

    if args.warm_up is None:
        args.warm_up = 15 if args.only == "rate" else 45
    if args.only == "hosted":
        args.starters = ["triumvir"]
    parts = [] if args.only == "hosted" else [compare]
    if args.only in (None, "hosted") and "triumvir" in args.starters:
        parts.append(hosted)

    for starter in [] if args.no_build else args.starters:
        build(starter)
    directory = Path(tempfile.mkdtemp(prefix="triumvir-java-", dir=args.data)).resolve()
    directory.chmod(0o755)
    note(f"The logs are in {directory}, which stays after a failure.")
    for number, part in enumerate(parts):
        home = directory / part.__name__
        home.mkdir()
        with Lab(home, args.first_port + 8 * number) as lab:
            part(lab, Path(binary), args)
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
