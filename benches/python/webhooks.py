"""How late and how fast the webhooks of an outbox are, alone and beside rows that wait, and what an idle outbox costs.

    python benches/python/webhooks.py --binary PATH delay dead later rate idle

It needs PostgreSQL and the packages in tests/requirements.txt. It starts all servers itself, with their data in TMPDIR.
"""

import argparse
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import median, quantiles

import psycopg
from lab import HOST, Lab, Postgres, Replicas, new_lab, spread, wait_until

# Messages a second while the delay is measured.
PACE = 100
# A message has the time of its INSERT.
ROWS = """insert into triumvir_outbox (at, part {column}) select 'hooks',
    concat('{{"publish": [{{"to": "{to}", "key": "', number, '", "data": "',
        rpad(date_part('epoch', clock_timestamp())::text, 200), '"}}]}}') {value}
    from generate_series({first}, {last}) number"""


def rows(to: str, first: int, last: int, is_later: bool = False) -> str:
    column, value = (", not_before", ", now() + interval '1 day'") if is_later else ("", "")
    return ROWS.format(to=to, first=first, last=last, column=column, value=value)


class Receiver:
    """Confirms each request, and notes how many milliseconds it has taken since the INSERT."""

    def __init__(self, lab: Lab) -> None:
        self.port, self.delays = next(lab.ports), list[float]()
        listener = lab.enter_context(socket.create_server((HOST, self.port)))
        # Otherwise the thread that waits there would keep the port.
        lab.callback(listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=self.accept, args=[listener], daemon=True).start()

    def accept(self, listener: socket.socket) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=[listener.accept()[0]], daemon=True).start()

    def serve(self, link: socket.socket) -> None:
        with suppress(OSError), link, link.makefile("rb") as lines:
            for line in lines:
                if line == b"\r\n":
                    self.delays.append(1000 * (time.time() - float(lines.read(200))))
                    link.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")


class Shop:
    """Three replicas that host a database and the adapter of two receivers. Nothing listens at `dead`."""

    def __init__(self, lab: Lab, binary: Path) -> None:
        self.lab, self.binary, self.receiver = lab, binary, Receiver(lab)
        flags = ["-c", "shared_preload_libraries=pg_stat_statements"]
        self.postgres = Postgres(lab, flags=flags)
        self.run_printed("table")
        urls = f"good=http://{HOST}:{self.receiver.port}/,dead=http://{HOST}:{next(lab.ports)}/"
        file = lab.directory / "server.toml"
        file.touch()
        databases = {"orders": self.postgres.url("postgres")}
        Replicas(lab, "replica", binary, databases, [f"--config={file}", "--outbox=orders=hooks"])
        file.write_text(f"[participant.hooks]\nkind='webhook'\nurl='{urls}'\njournal='orders'")
        self.sql(rows("good", 0, 0))
        wait_until("the first message", lambda: self.receiver.delays)

    def sql(self, text: str) -> list[int]:
        return self.postgres.sql("postgres", text)

    def run_printed(self, command: str) -> None:
        self.sql(subprocess.check_output([self.binary, "outbox", command, "postgres"], text=True))

    def wait_none(self, condition: str) -> None:
        query = f"select (not exists (select from triumvir_outbox where {condition}))::int"
        wait_until(f"no row with {condition}", lambda: self.sql(query)[0], patience=600)

    def delays(self, seconds: int) -> list[float]:
        """Those of a steady stream, but for its first second, in which the relay wakes up."""
        arrived, count, began = self.receiver.delays, PACE * (seconds + 1), time.monotonic()
        arrived.clear()
        with psycopg.connect(self.postgres.url("postgres"), autocommit=True) as session:
            for number in range(count):
                time.sleep(max(0, began + number / PACE - time.monotonic()))
                session.execute(rows("good", number, number).encode())
        wait_until("all messages", lambda: len(arrived) >= count)
        return arrived[PACE:]

    def show_delays(self, name: str, args: argparse.Namespace) -> None:
        runs = [self.delays(args.seconds) for _ in range(args.runs)]
        peak = max(self.lab.peak_megabytes(f"replica-{number}") for number in (1, 2, 3))
        print(f"{name}: median ms {spread([median(run) for run in runs], 1)}", end=", ")
        print(f"p99 ms {spread([quantiles(run, n=100)[-1] for run in runs], 1)}, peak MB {peak:.0f}", flush=True)


@contextmanager
def new_shop(args: argparse.Namespace) -> Iterator[Shop]:
    with new_lab(args.port) as lab:
        yield Shop(lab, args.binary)


def delay(args: argparse.Namespace) -> None:
    with new_shop(args) as shop:
        shop.show_delays("alone", args)


def beside_backlog(args: argparse.Namespace, is_later: bool) -> None:
    with new_shop(args) as shop:
        if is_later:
            shop.run_printed("migration")
        shop.show_delays("alone", args)
        for first, last in ((1, args.backlog // 10), (args.backlog // 10 + 1, args.backlog)):
            began = time.monotonic()
            shop.sql(rows("dead", first, last, is_later))
            shop.wait_none("state = 'ready'")
            print(f"{last - first + 1:,} rows were inserted and set aside in {time.monotonic() - began:.0f} s")
            # Autovacuum and the checkpointer would have worked while the backlog grew.
            for text in ("vacuum analyze", "checkpoint"):
                shop.sql(text)
            shop.show_delays(f"beside {last:,} rows", args)


def dead(args: argparse.Namespace) -> None:
    beside_backlog(args, is_later=False)


def later(args: argparse.Namespace) -> None:
    beside_backlog(args, is_later=True)


def rate(args: argparse.Namespace) -> None:
    count, rates = 10_000, []
    with new_shop(args) as shop:
        for _ in range(args.runs):
            shop.receiver.delays.clear()
            began = time.monotonic()
            shop.sql(rows("good", 1, count))
            wait_until("all messages", lambda: len(shop.receiver.delays) >= count)
            rates.append(count / (time.monotonic() - began))
    print(f"messages/s to one receiver: {spread(rates)}")


def idle(args: argparse.Namespace) -> None:
    with new_shop(args) as shop:
        shop.sql("create extension pg_stat_statements")
        time.sleep(5)
        shop.sql("select pg_stat_statements_reset()")
        time.sleep(30)
        [calls] = shop.sql("select sum(calls)::int from pg_stat_statements")
    print(f"statements/s: {calls / 30:.1f}")


def main() -> None:
    parts = {part.__name__: part for part in (delay, dead, later, rate, idle)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="+", choices=parts)
    parser.add_argument("--binary", required=True, type=lambda path: Path(path).resolve(), help="triumvir")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=5, help="of each run")
    parser.add_argument("--backlog", type=int, default=1_000_000)
    parser.add_argument("--port", type=int, default=23500, help="the first of ten")
    args = parser.parse_args()
    for name in args.parts:
        print(f"{name}: medians of {args.runs}, and their range", flush=True)
        parts[name](args)


if __name__ == "__main__":
    main()
