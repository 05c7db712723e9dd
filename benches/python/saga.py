"""A saga of three steps over two PostgreSQL servers: with Triumvir, with Temporal, and as three plain transactions.

    micromamba create -y -p target/temporal -c conda-forge temporalio-cli
    python3 -m venv target/saga && target/saga/bin/pip install temporalio 'psycopg[binary]'
    PYTHONPATH=clients/python/client/src target/saga/bin/python benches/python/saga.py --binary PATH

It starts all servers on the loopback interface, and takes four minutes. Triumvir has three replicas. Temporal is its
development server: one process with an SQLite file. Each has one worker process with eight threads, apart from the
clients. A client starts a saga, and waits for its end.
"""

from __future__ import annotations

import argparse
import asyncio
import functools
import itertools
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median

import psycopg
import saga_shop
import saga_temporal

from triumvir.testing.cluster import running

ROOT = Path(__file__).resolve().parents[2]
CLIENTS = 8
# Between two measurements, for what a server does in the background.
REST = 1.0

# Places orders with so many clients until this time. Returns for each client how long each of its orders took.
Side = Callable[[int, float], list[list[float]]]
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


@contextmanager
def process(command: list[str], log: Path, ready: str = "", user: str | None = None) -> Iterator[None]:
    """Begins when it has printed `ready`."""
    with (
        log.open("w") as file,
        subprocess.Popen(command, stdout=file, stderr=file, cwd=log.parent, user=user) as started,
    ):
        try:
            until = time.monotonic() + 120
            while ready not in log.read_text():
                if started.poll() is not None or time.monotonic() > until:
                    raise RuntimeError(f"{command[0]} does not start")
                time.sleep(0.1)
            yield
        except Exception:
            print(f"--- {log.name}\n{log.read_text()[-2000:]}", file=sys.stderr)
            raise
        finally:
            started.send_signal(signal.SIGINT if command[0].endswith("postgres") else signal.SIGKILL)


def installed(name: str) -> str:
    folders = [*Path("/usr/lib/postgresql").glob("*/bin"), ROOT / "target/temporal/bin", os.environ["PATH"]]
    found = shutil.which(name, path=":".join(map(str, folders)))
    return os.path.abspath(found or sys.exit(f"{name} is not installed: see --help"))


@contextmanager
def postgres(name: str, folder: Path, port: int) -> Iterator[str]:
    (folder / name).mkdir()
    # PostgreSQL refuses to run as root.
    if user := "postgres" if os.geteuid() == 0 else None:
        shutil.chown(folder / name, user)
    initdb = [installed("initdb"), "--auth=trust", "--username=postgres", "--no-locale", "-EUTF8", "--no-sync", name]
    subprocess.run(initdb, cwd=folder, user=user, stdout=subprocess.DEVNULL, check=True)
    options = f"-D {name} -h 127.0.0.1 -p {port} --unix_socket_directories= --max_prepared_transactions=100"
    with process([installed("postgres"), *options.split()], folder / f"{name}.log", "ready to accept", user):
        url = os.environ[f"{name.upper()}_URL"] = f"postgres://postgres@127.0.0.1:{port}/postgres"
        with psycopg.connect(url) as connection:
            connection.execute(f"{saga_shop.TABLES[name]}; {saga_temporal.TABLE}; analyze")
        yield url


@contextmanager
def servers(binary: str, temporal: str, port: int) -> Iterator[None]:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="triumvir-saga-")))
        folder.chmod(0o755)
        dev = [binary, "dev", "--port", str(port), "--data", str(folder / "cluster")]
        for own, name in enumerate(saga_shop.TABLES, port + 50):
            dev += ["--participant", f"{name}={stack.enter_context(postgres(name, folder, own))}"]
        stack.enter_context(running(dev, folder / "dev.log"))
        os.environ.update(
            REPLICAS=",".join(f"127.0.0.1:{port + above}" for above in (100, 101, 102)),
            TEMPORAL_ADDRESS=f"127.0.0.1:{port + 60}",
            TEMPORAL_VERSION_CHECK_DISABLED="1",
            PYTHONPATH=str(ROOT / "clients/python/client/src"),
        )
        options = f"server start-dev --headless --ip 127.0.0.1 --port {port + 60} --db-filename temporal.db"
        stack.enter_context(process([temporal, *options.split()], folder / "temporal.log", "Metrics:"))
        for worker in saga_shop, saga_temporal:
            stack.enter_context(process([sys.executable, str(worker.__file__)], folder / f"{worker.__name__}.log"))
        yield


def spread(values: list[float], digits: int) -> str:
    return f"{median(values):.{digits}f} ({min(values):.{digits}f} to {max(values):.{digits}f})"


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
