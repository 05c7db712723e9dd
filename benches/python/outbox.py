"""What the outbox costs an application, how late its messages are, and how fast a backlog drains.

    python benches/python/outbox.py --binary PATH [--kafka JARS] rate delay drain snapshot

It needs PostgreSQL with pgbench, nats-server, and the packages in tests/requirements.txt. It starts all servers itself,
with their data in TMPDIR. Every run fails unless each order has exactly one message in the broker.
"""

import argparse
import itertools
import re
import subprocess
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from os import sysconf
from pathlib import Path
from statistics import mean, median, quantiles

import psycopg
from lab import Lab, Postgres, new_lab, postgres_program, spread, wait_until
from outbox_servers import Cluster, Kafka, Nats

CLIENTS = 16
# Messages a second while the delay is measured.
PACE = 200
BYTES = 200
# A message has the number of its order, and the time of its INSERT.
ROWS = f"""insert into triumvir_outbox (at, part) select 'events',
    concat('{{"publish": [{{"to": "TOPIC", "key": "', number, '", "data": "',
        rpad(concat(number, ' ', date_part('epoch', clock_timestamp()), ' '), {BYTES}, 'x'), '"}}]}}')"""
ORDER = f"""begin;
insert into orders (item) values ('book');
{ROWS} from currval('orders_number_seq') number;
commit;"""


class Shop:
    """New servers, with an outbox in each of the databases `orders` and `other`."""

    def __init__(self, lab: Lab, args: argparse.Namespace) -> None:
        self.lab, self.args = lab, args
        self.postgres, self.pgbench_path = Postgres(lab), postgres_program("pgbench")
        self.broker = Kafka(lab, args.kafka) if args.kafka else Nats(lab)
        self.topics = (f"run{number}" for number in itertools.count())
        self.sent = 0
        table = subprocess.check_output([args.binary, "outbox", "table", "postgres"], text=True)
        for name in ("orders", "other", "journal"):
            self.postgres.sql("postgres", f"create database {name}")
        for name in ("orders", "other"):
            self.postgres.sql(name, f"create table orders (number bigserial primary key, item text); {table}")

    def relay(self, *databases: str) -> None:
        journal = self.postgres.url("journal") if self.args.journal or self.args.hosted else "directory"
        urls = {name: self.postgres.url(name) for name in databases}
        self.cluster = Cluster(self.lab, self.args.binary, urls, self.broker, journal, apart=not self.args.hosted)

    @contextmanager
    def checked(self, database: str) -> Iterator[str]:
        """A new topic for the orders of the block. Afterwards, it must have one message for each of them."""
        self.broker.create(topic := next(self.topics))
        before = self.count(database)
        yield topic
        is_empty = "select not exists (select from triumvir_outbox)"
        wait_until("an empty outbox", lambda: self.postgres.sql(database, is_empty)[0])
        orders = self.postgres.sql(database, f"select number from orders order by 1 offset {before}")
        self.sent += len(orders)
        wait_until("all messages", lambda: self.cluster.published() >= self.sent)
        arrived = sorted(int(one.partition(b" ")[0]) for one in self.broker.read(topic) if len(one) == BYTES)
        if not orders or arrived != orders:
            raise RuntimeError(f"{len(orders)} orders have {len(arrived)} messages, {len(set(arrived))} different")

    def count(self, database: str) -> int:
        return int(self.postgres.sql(database, "select count(*) from orders")[0])

    def order(self, database: str, topic: str, *flags: str) -> float:
        """Runs pgbench. Returns its transactions a second."""
        command = [self.pgbench_path, "-n", "-M", "prepared", "-f", "-", *flags, self.postgres.url(database)]
        output = subprocess.check_output(command, input=ORDER.replace("TOPIC", topic), text=True)
        if not (tps := re.search(r"tps = ([\d.]+)", output)):
            raise RuntimeError(f"pgbench has committed nothing:\n{output}")
        return float(tps[1])

    def delays(self, database: str, seconds: int) -> list[float]:
        """The milliseconds from each INSERT to a consumer, but for the first second, in which the relay wakes up."""
        count = PACE * (seconds + 1)
        with self.checked(database) as topic, ThreadPoolExecutor() as pool:
            load = pool.submit(self.order, database, topic, "-c4", f"-R{PACE}", f"-t{count // 4}")
            delays = [1000 * (time.time() - float(one.split()[1])) for one in self.broker.read(topic, count)]
            load.result()
        return delays[PACE:]

    def rush(self, database: str, topic: str) -> tuple[float, Counter[str], list[int]]:
        """The rate of all clients, the CPU time of each process, and the backlog five times a second."""
        ticks, backlog = self.lab.cpu_ticks(), []
        with psycopg.connect(self.postgres.url(database), autocommit=True) as watcher, ThreadPoolExecutor() as pool:

            def ahead() -> int:
                published = self.cluster.published()
                [[orders]] = watcher.execute("select last_value from orders_number_seq")
                return int(orders) - published

            before = ahead()
            load = pool.submit(self.order, database, topic, f"-c{CLIENTS}", f"-T{self.args.seconds}")
            while not load.done():
                backlog.append(ahead() - before)
                time.sleep(0.2)
        return load.result(), self.lab.cpu_ticks() - ticks, backlog


@contextmanager
def new_shop(args: argparse.Namespace) -> Iterator[Shop]:
    with new_lab(args.port) as lab:
        yield Shop(lab, args)


def show(what: str, values: Sequence[float], digits: int = 0) -> None:
    print(f"{what}: {spread(values, digits)}", flush=True)


def turns(pairs: int) -> list[int]:
    """0, 1, 1, 0, 0, 1, …"""
    return [side for pair in range(pairs) for side in (pair % 2, 1 - pair % 2)]


def rate(args: argparse.Namespace) -> None:
    """Nobody reads the outbox of `other`."""
    with new_shop(args) as shop:
        shop.relay("orders")
        shop.delays("orders", args.warmup)
        relayed, unread = [], []
        for side in turns(args.pairs):
            if side:
                with shop.checked("orders") as topic:
                    relayed.append(shop.rush("orders", topic))
            else:
                unread.append(shop.rush("other", "none"))
    for name, runs in (("with the relay", relayed), ("nobody reads", unread)):
        show(f"orders/s, {name}", [rate for rate, _, _ in runs])
        ticks = sum((ticks for _, ticks, _ in runs), Counter[str]())
        micros = 1e6 / sysconf("SC_CLK_TCK") / args.seconds / sum(rate for rate, _, _ in runs)
        print("  CPU µs for an order:", ", ".join(f"{one} {ticks[one] * micros:.0f}" for one in sorted(ticks)))
    show("ratio in the same pair", [ours[0] / other[0] for ours, other in zip(relayed, unread)], 2)
    for quarter in (2, 3, 4):
        parts = [some[len(some) * (quarter - 1) // 4 : len(some) * quarter // 4] for _, _, some in relayed]
        show(f"mean backlog in quarter {quarter} of a run", [mean(part) for part in parts])
    show("largest backlog", [max(some) for _, _, some in relayed])


def show_delays(name: str, runs: list[list[float]]) -> None:
    show(f"median ms, {name}", [median(run) for run in runs], 1)
    show(f"p99 ms, {name}", [quantiles(run, n=100)[-1] for run in runs], 1)


def delay(args: argparse.Namespace) -> None:
    with new_shop(args) as shop:
        shop.relay("orders")
        shop.delays("orders", args.warmup)
        show_delays(f"{PACE} messages/s", [shop.delays("orders", args.seconds) for _ in range(args.pairs)])


def drain_once(args: argparse.Namespace, rows: int) -> tuple[float, float, float]:
    """A new cluster finds a backlog. Returns its rate, and the peak memory of the holder and of the adapter."""
    with new_shop(args) as shop, shop.checked("orders") as topic:
        orders = f"insert into orders (item) select 'book' from generate_series(1, {rows})"
        # Autovacuum and the checkpointer would have worked while the backlog grew.
        for text in (orders, ROWS.replace("TOPIC", topic) + " from orders", "vacuum analyze", "checkpoint"):
            shop.postgres.sql("orders", text)
        shop.relay("orders")
        wait_until("the first message", shop.cluster.published)
        began, first = time.monotonic(), shop.cluster.published()
        wait_until("the last message", lambda: shop.cluster.published() >= rows, patience=3600)
        rate = (rows - first) / (time.monotonic() - began)
        return rate, shop.lab.peak_megabytes(shop.cluster.holder()), shop.lab.peak_megabytes(shop.cluster.publisher)


def drain(args: argparse.Namespace) -> None:
    sizes = (args.backlog, 10 * args.backlog)
    runs: tuple[list[tuple[float, float, float]], ...] = ([], [])
    for side in turns(args.pairs):
        runs[side].append(drain_once(args, sizes[side]))
    for rows, results in zip(sizes, runs):
        for what, values in zip(("messages/s", "the holder's peak MB", "the adapter's peak MB"), zip(*results)):
            show(f"{rows:,} rows, {what}", values)
    show("ratio in the same pair", [large[0] / small[0] for small, large in zip(*runs)], 2)


def snapshot(args: argparse.Namespace) -> None:
    """A snapshot keeps the deleted rows of its own database, and not those of `other`."""
    with new_shop(args) as shop, psycopg.connect(shop.postgres.url("orders"), autocommit=True) as reader:
        shop.relay("orders", "other")
        shop.delays("other", args.warmup)
        reader.execute("begin isolation level repeatable read; select from orders")
        shop.delays("orders", args.age)
        print(f"{time.strftime('%X')}: the snapshot is {args.age} s old", flush=True)
        runs: tuple[list[list[float]], ...] = ([], [])
        for side in turns(args.pairs):
            runs[side].append(shop.delays(("orders", "other")[side], args.seconds))
    show_delays("with the snapshot", runs[0])
    show_delays("without", runs[1])
    show("ratio of the medians in the same pair", [median(old) / median(new) for old, new in zip(*runs)], 2)


def main() -> None:
    parts = {part.__name__: part for part in (rate, delay, drain, snapshot)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="+", choices=parts)
    parser.add_argument("--binary", required=True, type=lambda path: str(Path(path).resolve()), help="triumvir")
    parser.add_argument("--kafka", type=Path, metavar="JARS", help="in place of NATS, such as target/jars/kafka")
    parser.add_argument("--journal", action="store_true", help="the broker's adapter has its journal in PostgreSQL")
    parser.add_argument("--hosted", action="store_true", help="the same, and the replicas host that adapter")
    parser.add_argument("--pairs", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=8, help="of each run")
    parser.add_argument("--warmup", type=int, default=3, help="in seconds")
    parser.add_argument("--backlog", type=int, default=200_000, help="the smaller one; the other is ten times as large")
    parser.add_argument("--age", type=int, default=600, help="of the snapshot, in seconds")
    parser.add_argument("--port", type=int, default=23500, help="the first of ten")
    args = parser.parse_args()
    for name in args.parts:
        print(f"{name}, to {'Kafka' if args.kafka else 'NATS'}: medians of {args.pairs}, and their range", flush=True)
        parts[name](args)


if __name__ == "__main__":
    main()
