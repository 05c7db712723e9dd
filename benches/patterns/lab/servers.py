"""The processes of a run: databases, the broker, the shop, and for Triumvir its cluster.

Each can be killed and started again.
"""

import asyncio
import ctypes
import functools
import itertools
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from types import ModuleType

import asyncpg
import nats
from nats.js.api import StreamConfig

from lab import shop

HERE = Path(__file__).parent.parent
DATABASE = str(HERE.resolve().parents[1] / "crates/triumvir-testkit/src/database.sh")
START_MAX = 60.0
# How many processes answer customers.
COUNTERS = 2


class Process:
    """A process that can be killed like in a crash, and started again."""

    def __init__(
        self,
        name: str,
        program: str,
        arguments: str,
        folder: Path,
        ready: Callable[[], Awaitable],
        environment: dict[str, str] | None = None,
    ) -> None:
        self.name = name
        self.folder = folder
        self._command = [program, *arguments.split()]
        self._ready = ready
        # Triumvir refuses variables that it does not know.
        inherited = {
            key: value for key, value in os.environ.items() if not key.startswith("TRIUMVIR_")
        }
        self._environment = inherited | (environment or {})
        self._running: asyncio.subprocess.Process | None = None

    async def start(self) -> None:
        """Starts the process, and waits until it works."""
        give_up = time.monotonic() + START_MAX
        while True:
            if not self._running or self._running.returncode is not None:
                with open(self.folder / "log", "ab") as log:
                    self._running = await asyncio.create_subprocess_exec(
                        *self._command,
                        cwd=self.folder,
                        env=self._environment,
                        stdin=asyncio.subprocess.DEVNULL,
                        stdout=log,
                        stderr=log,
                        preexec_fn=die_with_parent,
                    )
            try:
                return await asyncio.wait_for(self._ready(), 2)
            except Exception as error:
                if time.monotonic() > give_up:
                    log = (self.folder / "log").read_text(errors="replace")
                    raise RuntimeError(f"{self.name} does not start:\n{log[-2000:]}") from error
                await asyncio.sleep(0.05)

    async def kill(self) -> None:
        """Kills the process and its children with SIGKILL."""
        pid = self._running.pid
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        for one in [pid, *map(int, children)]:
            # It may have ended by itself.
            with suppress(ProcessLookupError):
                os.kill(one, signal.SIGKILL)
        await self._running.wait()


def die_with_parent() -> None:
    """Linux kills the process when the program that has started it dies."""
    set_parent_death_signal = 1
    ctypes.CDLL(None).prctl(set_parent_death_signal, signal.SIGKILL)


# While a lease is open, no other run and no test takes the port of the same number.
leases: list[socket.socket] = []


def free_port() -> int:
    """A port below those that Linux uses for outgoing connections."""
    while True:
        address = ("127.0.0.1", random.randrange(10_240, 32_768))
        lease = socket.socket(type=socket.SOCK_DGRAM)
        try:
            lease.bind(address)
            with socket.socket() as one:
                one.bind(address)
        except OSError:
            lease.close()
        else:
            leases.append(lease)
            return address[1]


async def accepts(port: int) -> None:
    _, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.close()


async def connects(path: Path) -> None:
    _, writer = await asyncio.open_unix_connection(path)
    writer.close()


def installed(name: str) -> str:
    """The path of a server program. Debian has it outside of the path."""
    found = shutil.which(name, path=f"/usr/sbin:{os.environ['PATH']}")
    if not found:
        raise SystemExit(f"{name} is not installed; `cargo xtask compare patterns` installs it")
    return found


class System:
    """Everything that one pattern needs. Its processes by kind, so that faults can choose one."""

    def __init__(self, folder: Path, pattern: ModuleType, triumvir: str) -> None:
        self._folder = folder
        self._pattern = pattern
        self._triumvir = triumvir
        self.processes: dict[str, list[Process]] = {}
        self.sockets: list[Path] = []
        self.urls: dict[str, str] = {}

    async def start(self, stock: dict[str, int]) -> None:
        """Starts everything. `stock` says how many of each item there are."""
        self.one_database = hasattr(self._pattern, "ONE_DATABASE")
        orders = await self._database("orders")
        await self._create(orders, shop.ORDERS_TABLES + getattr(self._pattern, "ORDERS_TABLES", ""))
        supply = orders if self.one_database else await self._database("stock")
        await self._create(supply, shop.STOCK_TABLES + getattr(self._pattern, "STOCK_TABLES", ""))
        connection = await asyncpg.connect(supply)
        await connection.executemany("insert into items values ($1, $2)", stock.items())
        if slot := getattr(self._pattern, "SLOT", None):
            await connection.execute(slot)
        await connection.close()
        broker = "" if self.one_database else await self._broker()
        self.urls = {"ORDERS_URL": orders, "STOCK_URL": supply, "EVENTS_URL": broker}
        if hasattr(self._pattern, "TRIUMVIR"):
            await self._cluster()
        if started := getattr(self._pattern, "started", None):
            await asyncio.wait_for(started(self.urls), START_MAX)
        await self._shop()

    async def _run(
        self, kind: str, name: str, program: str, arguments: str, ready, **options
    ) -> None:
        """Starts a process, in a folder of its own."""
        folder = self._folder / name
        folder.mkdir(exist_ok=True)
        process = Process(name, program, arguments, folder, ready, **options)
        self.processes.setdefault(kind, []).append(process)
        await process.start()

    async def _database(self, name: str) -> str:
        """Starts a PostgreSQL server. Returns the URL of its database."""
        port = free_port()
        arguments = (
            f"run postgres . {port} --max_connections=200 --max_prepared_transactions=200"
            # For the outbox that reads the change log, and for the audit.
            " --wal_level=logical --track_commit_timestamp=on"
        )
        url = f"postgres://postgres@127.0.0.1:{port}/postgres"

        async def ready() -> None:
            await (await asyncpg.connect(url)).close()

        await self._run(f"{name} database", name, DATABASE, arguments, ready)
        return url

    async def _create(self, url: str, tables: str) -> None:
        connection = await asyncpg.connect(url)
        await connection.execute(tables)
        await connection.close()

    async def _broker(self) -> str:
        """Starts a NATS server with a stream. Returns its URL."""
        port = free_port()
        arguments = f"--addr 127.0.0.1 --port {port} --jetstream --store_dir data"
        ready = functools.partial(accepts, port)
        await self._run("broker", "broker", installed("nats-server"), arguments, ready)
        client = await nats.connect(url := f"nats://127.0.0.1:{port}")
        subjects = [f"{shop.STREAM}.>", "stock.>"]
        await client.jetstream().add_stream(StreamConfig(name=shop.STREAM, subjects=subjects))
        await client.close()
        return url

    async def _cluster(self) -> None:
        """Triumvir: three replicas, and an adapter for each database and for the broker.

        For an outbox, the replicas host the adapter of its database, and the other needs none.
        """
        hosted, adapters = "", [("events", "nats")]
        if name := getattr(self._pattern, "OUTBOX", None):
            url = self.urls[f"{name.upper()}_URL"]
            table = subprocess.check_output([self._triumvir, "outbox", "table", "postgres"])
            await self._create(url, table.decode())
            hosted = f" --database {name}={url} --outbox {name}=events"
        else:
            adapters[:0] = [(name, "postgres --allow-sql") for name in ("orders", "stock")]
        ports = [free_port() for _ in range(3)]
        http = [free_port() for _ in range(3)]
        members = ",".join(f"{id}=127.0.0.1:{port}" for id, port in enumerate(ports, 1))
        for id, port in enumerate(http, 1):
            arguments = (
                f"server --replica {id} --initial-cluster {members}"
                f" --http-listen 127.0.0.1:{port} --data data{hosted}"
            )
            ready = functools.partial(accepts, port)
            await self._run("replica", f"replica-{id}", self._triumvir, arguments, ready)
        self.urls["TRIUMVIR_REPLICAS"] = ",".join(f"127.0.0.1:{port}" for port in http)
        replicas = ",".join(f"127.0.0.1:{port}" for port in ports)
        for name, kind in adapters:
            port = free_port()
            arguments = (
                f"participant {kind} --name {name} --replicas {replicas}"
                f" --http-listen 127.0.0.1:{port} --data data"
            )
            environment = {"TRIUMVIR_URL": self.urls[f"{name.upper()}_URL"]}
            ready = functools.partial(accepts, port)
            await self._run(
                "adapter",
                f"adapter-{name}",
                self._triumvir,
                arguments,
                ready,
                environment=environment,
            )

    async def _shop(self) -> None:
        """The processes that answer customers, and those in the background."""
        roles = [("counter", f"counter-{n}") for n in range(1, COUNTERS + 1)]
        roles += [(role, f"background-{role}") for role in getattr(self._pattern, "BACKGROUND", {})]
        for role, name in roles:
            folder = self._folder / name
            environment = self.urls | {
                "SHOP_NAME": name,
                "SHOP_FOLDER": str(folder),
                "PYTHONPATH": str(HERE),
            }
            kind, ready = "background", nothing
            if role == "counter":
                self.sockets.append(folder / "socket")
                kind, ready = "shop", functools.partial(connects, folder / "socket")
            arguments = f"-m lab.worker {self._pattern.__name__} {role}"
            await self._run(kind, name, sys.executable, arguments, ready, environment=environment)

    async def finish(self) -> None:
        """Waits for work that the pattern knows to be open. The audit counts what is left."""
        if finished := getattr(self._pattern, "finished", None):
            with suppress(TimeoutError):
                await asyncio.wait_for(finished(self.urls), 120)

    def show_logs(self) -> None:
        for log in self._folder.glob("*/log"):
            if end := log.read_text(errors="replace")[-2000:]:
                print(f"--- {log.parent.name}\n{end}", file=sys.stderr)

    async def stop(self) -> None:
        for process in itertools.chain(*self.processes.values()):
            await process.kill()


async def nothing() -> None:
    """A process in the background is ready as soon as it runs."""
