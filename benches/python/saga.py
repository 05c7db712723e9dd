"""A saga of three steps over two PostgreSQL servers: with Triumvir, with Temporal, and as three plain transactions.

    micromamba create -y -p target/temporal -c conda-forge temporalio-cli
    python3 -m venv target/saga && target/saga/bin/pip install temporalio 'psycopg[binary]'
    PYTHONPATH=clients/python/client/src target/saga/bin/python benches/python/saga.py --binary PATH

It starts all servers on the loopback interface, and takes four minutes. Triumvir has three replicas. Temporal is its
development server: one process with an SQLite file. Each has one worker process with eight threads, apart from the
clients. A client starts a saga, and waits for its end.
"""

import argparse
import asyncio
import functools
import itertools
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from statistics import median

import saga_shop
import saga_temporal
from lab import Postgres, new_lab, spread, wait_until

from triumvir.testing.cluster import running

ROOT = Path(__file__).resolve().parents[2]
CLIENTS = 8
# Between two measurements, for what a server does in the background.
REST = 1.0

# Places orders with so many clients until this time. Returns for each client how long each of its orders took.
type Side = Callable[[int, float], list[list[float]]]
numbers = itertools.count()


def orders(until: float, times: list[float]) -> Iterator[int]:
    while (began := time.monotonic()) < until or not times:
        yield next(numbers)
        times.append(time.monotonic() - began)


def in_threads(place: Callable[[int], None]) -> Side:
    # The threads stay, with their connections.
    threads = [ThreadPoolExecutor(1) for _ in range(CLIENTS)]

    def client(until: float) -> list[float]:
        times: list[float] = []
        for number in orders(until, times):
            place(number)
        return times

    return lambda clients, until: [one.result() for one in [own.submit(client, until) for own in threads[:clients]]]


def with_temporal() -> Side:
    loop = asyncio.new_event_loop()
    place = functools.partial(saga_temporal.place, loop.run_until_complete(saga_temporal.connect()))

    async def client(until: float) -> list[float]:
        times: list[float] = []
        for number in orders(until, times):
            await asyncio.wait_for(place(number), 60)
        return times

    async def run(clients: int, until: float) -> list[list[float]]:
        return await asyncio.gather(*(client(until) for _ in range(clients)))

    return lambda clients, until: loop.run_until_complete(run(clients, until))


def installed(name: str) -> str:
    folders = [ROOT / "target/temporal/bin", os.environ["PATH"]]
    found = shutil.which(name, path=":".join(map(str, folders)))
    return os.path.abspath(found or sys.exit(f"{name} is not installed: see --help"))


@contextmanager
def servers(binary: str, temporal: str, port: int) -> Iterator[None]:
    with new_lab(port + 50) as lab:
        dev = [binary, "dev", "--port", str(port), "--data", str(lab.home("dev") / "cluster")]
        for name, tables in saga_shop.TABLES.items():
            server = Postgres(lab, name, ["--max_prepared_transactions=100"], initdb="--no-locale")
            server.sql("postgres", f"{tables}; {saga_temporal.TABLE}; analyze")
            url = os.environ[f"{name.upper()}_URL"] = server.url("postgres")
            dev += ["--participant", f"{name}={url}"]
        lab.enter_context(running(dev, lab.home("dev") / "log"))
        os.environ.update(
            TRIUMVIR_REPLICAS=",".join(f"127.0.0.1:{port + above}" for above in (100, 101, 102)),
            TEMPORAL_ADDRESS=f"127.0.0.1:{port + 60}",
            TEMPORAL_VERSION_CHECK_DISABLED="1",
            PYTHONPATH=str(ROOT / "clients/python/client/src"),
        )
        options = f"server start-dev --headless --ip 127.0.0.1 --port {port + 60} --db-filename temporal.db"
        lab.start("temporal", [temporal, *options.split()])
        wait_until("Temporal", lambda: "Metrics:" in (lab.home("temporal") / "log").read_text())
        for worker in saga_shop, saga_temporal:
            lab.start(worker.__name__, [sys.executable, str(worker.__file__)])
        yield


def compare(rounds: int, seconds: float) -> None:
    sides = {
        "Triumvir's saga": in_threads(saga_shop.with_saga),
        "Temporal, local activities": with_temporal(),
        "three transactions, no saga": in_threads(saga_shop.without_saga),
    }
    for side in sides.values():
        side(CLIENTS, time.monotonic() + seconds)
    names = list(sides)
    found: dict[tuple[str, int], list[float]] = {}
    for turn, clients in itertools.product(range(rounds), (1, CLIENTS)):
        for name in names[turn % 3 :] + names[: turn % 3]:
            time.sleep(REST)
            times = sides[name](clients, time.monotonic() + seconds)
            figure = median(times[0]) * 1000 if clients == 1 else sum(len(own) / sum(own) for own in times)
            found.setdefault((name, clients), []).append(figure)
            print(f"round {turn + 1}, {clients} clients, {name}: {figure:.1f}", file=sys.stderr)
    placed = next(numbers)
    for database, query in saga_shop.COUNTS.items():
        if (counts := saga_shop.connection(database).execute(query).fetchall()) != [(placed,)]:
            raise RuntimeError(f"{placed} orders were placed, but {database} has {counts}")
    print(f"Medians of {rounds} rounds, and their range. A ratio is our saga's figure to the row's, in one round.\n")
    print(f"| | 1 client: median ms | ratio | {CLIENTS} clients: sagas/s | ratio |\n|---|---|---|---|---|")
    for name in names:
        cells = [name]
        for clients in 1, CLIENTS:
            ratios = [ours / theirs for ours, theirs in zip(found[names[0], clients], found[name, clients])]
            cells += [spread(found[name, clients], 1), "" if name == names[0] else spread(ratios, 2)]
        print(f"| {' | '.join(cells)} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", required=True, help="triumvir, with the adapter for PostgreSQL")
    parser.add_argument("--temporal", default="temporal", help="Temporal's command line")
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--seconds", type=float, default=3, help="of each measurement")
    parser.add_argument("--port", type=int, default=22850, help="the first of 103. Temporal chooses a few more")
    args = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    subprocess.run([installed(args.temporal), "--version"], check=True)
    with servers(installed(args.binary), installed(args.temporal), args.port):
        compare(args.rounds, args.seconds)


if __name__ == "__main__":
    main()
