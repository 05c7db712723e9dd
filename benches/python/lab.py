"""Starts the processes of a benchmark, measures them, and ends them."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from statistics import median
from typing import Any
from urllib.request import ProxyHandler, build_opener

import psycopg

PATIENCE = 120
HOST = "127.0.0.1"
HTTP = build_opener(ProxyHandler({}))


def wait_until(what: str, condition: Callable[[], object], patience: float = PATIENCE) -> None:
    deadline = time.monotonic() + patience
    while time.monotonic() < deadline:
        with suppress(OSError, psycopg.OperationalError):
            if condition():
                return
        time.sleep(0.1)
    raise TimeoutError(f"waited in vain for {what}")


def installed(name: str) -> str:
    """Debian has the programs of servers outside of the path."""
    debian = [*sorted(Path("/usr/lib/postgresql").glob(f"*/bin/{name}")), *Path("/usr/sbin").glob(name)]
    return str(debian[-1]) if debian else name


def metric(port: int, name: str) -> int:
    with HTTP.open(f"http://{HOST}:{port}/metrics", timeout=PATIENCE) as answer:
        values = re.findall(rf"^{name}\b\S* (\S+)$", answer.read().decode(), re.MULTILINE)
    return round(sum(map(float, values)))


class Lab(ExitStack):
    """Owns the processes, and ends them with its block. Each has a directory with its log."""

    def __init__(self, directory: Path, first_port: int) -> None:
        super().__init__()
        self.directory = directory
        self.ports = iter(range(first_port, 65536))
        self.pids: dict[str, int] = {}

    def home(self, name: str) -> Path:
        home = self.directory / name
        home.mkdir(exist_ok=True)
        return home

    def start(self, name: str, command: list[str], last: int = signal.SIGKILL) -> None:
        log = self.enter_context((self.home(name) / "log").open("a"))
        clean = {key: value for key, value in os.environ.items() if not key.startswith("TRIUMVIR_")}
        process = subprocess.Popen(command, cwd=self.home(name), env=clean, stdout=log, stderr=log)
        self.callback(process.wait)
        self.callback(process.send_signal, last)
        self.pids[name] = process.pid

    def cpu_ticks(self) -> Counter[str]:
        """Each process with its children. pgbench has ended, and counts as a child of this program."""
        names = {pid: name for name, pid in self.pids.items()}
        ticks = Counter(pgbench=round(sum(os.times()[2:4]) * os.sysconf("SC_CLK_TCK")))
        for stat in Path("/proc").glob("[0-9]*/stat"):
            with suppress(OSError):
                fields = stat.read_text().rpartition(")")[2].split()
                if name := names.get(int(stat.parent.name)) or names.get(int(fields[1])):
                    ticks[name] += sum(map(int, fields[11:15]))
        return ticks

    def peak_megabytes(self, name: str) -> float:
        [size] = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.pids[name]}/status").read_text())
        return int(size) * 1024 / 1e6


class Postgres:
    """A server with the default settings, so without prepared transactions, but for `flags`."""

    def __init__(self, lab: Lab, name: str = "postgres", flags: Sequence[str] = ()) -> None:
        self.port, home, user = next(lab.ports), lab.home(name), []
        if os.geteuid() == 0:
            shutil.chown(home, "nobody")
            user = ["setpriv", "--reuid=nobody", "--regid=65534", "--clear-groups"]
        initdb = [*user, installed("initdb"), "--auth=trust", "--username=postgres", "--encoding=UTF8", "data"]
        subprocess.run(initdb, cwd=home, check=True, stdout=subprocess.DEVNULL)
        listen = ["-h", HOST, "-p", str(self.port), "-k", ""]
        lab.start(name, [*user, installed("postgres"), "-D", "data", *listen, *flags], signal.SIGQUIT)
        wait_until("PostgreSQL", lambda: self.sql("postgres", "select 1"))

    def url(self, database: str) -> str:
        return f"postgres://postgres@{HOST}:{self.port}/{database}"

    def sql(self, database: str, text: str) -> list[Any]:
        """The first column of the result."""
        with psycopg.connect(self.url(database), autocommit=True) as connection:
            cursor = connection.execute(text.encode())
            return [row[0] for row in cursor] if cursor.description else []


@contextmanager
def new_lab(first_port: int) -> Iterator[Lab]:
    """After an error, prints the end of each log."""
    with tempfile.TemporaryDirectory(prefix="triumvir-bench-") as name, Lab(Path(name), first_port) as lab:
        # PostgreSQL may run as another user.
        lab.directory.chmod(0o755)
        try:
            yield lab
        except Exception:
            for log in lab.directory.glob("*/log"):
                print(f"--- {log.parent.name}\n{log.read_text(errors='replace')[-2000:]}", file=sys.stderr)
            raise


def spread(values: Sequence[float], digits: int = 0) -> str:
    """The median, and the range."""
    middle, low, high = (f"{value:,.{digits}f}" for value in (median(values), min(values), max(values)))
    return f"{middle} ({low} to {high})"
