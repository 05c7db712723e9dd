"""Starts the processes of a benchmark, measures them, and ends them."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress
from pathlib import Path
from statistics import median
from typing import Any
from urllib.request import ProxyHandler, Request, build_opener

PATIENCE = 120
HOST = "127.0.0.1"
HTTP = build_opener(ProxyHandler({}))
DATABASE = str(Path(__file__).resolve().parents[2] / "crates/triumvir-testkit/src/database.sh")


def wait_until(what: str, condition: Callable[[], object], patience: float = PATIENCE) -> None:
    deadline = time.monotonic() + patience
    while time.monotonic() < deadline:
        with suppress(OSError):
            if condition():
                return
        time.sleep(0.1)
    raise TimeoutError(f"waited in vain for {what}")


def installed(name: str) -> str:
    """Debian has the programs of servers outside of the path."""
    return str(next(Path("/usr/sbin").glob(name), name))


def ask(*client: str) -> str:
    """Runs the client program of a server, and returns what it prints."""
    ran = subprocess.run(client, capture_output=True, text=True)
    if ran.returncode:
        raise ConnectionError(ran.stderr)
    return ran.stdout


def postgres_program(name: str) -> str:
    return subprocess.check_output([DATABASE, "find", "postgres", name], text=True).strip()


def metric(port: int, name: str, host: str = HOST) -> int:
    with HTTP.open(f"http://{host}:{port}/metrics", timeout=PATIENCE) as answer:
        values = re.findall(rf"^{name}\b\S* (\S+)$", answer.read().decode(), re.MULTILINE)
    return round(sum(map(float, values)))


class Lab(ExitStack):
    """Owns the processes, and ends them with its block. Each has a directory with its log."""

    def __init__(self, directory: Path, first_port: int) -> None:
        super().__init__()
        self.directory = directory
        self.ports = iter(range(first_port, 65536))
        self.pids: dict[str, int] = {}
        # Gives the address of a host. The processes that are started in its block run there.
        self.new_host: Callable[[], AbstractContextManager[str]] = lambda: nullcontext(HOST)

    def home(self, name: str) -> Path:
        home = self.directory / name
        home.mkdir(exist_ok=True)
        return home

    def start(
        self, name: str, command: list[str], last: int = signal.SIGKILL, piped: bool = False
    ) -> subprocess.Popen[str]:
        log = self.enter_context((self.home(name) / "log").open("a"))
        clean = {key: value for key, value in os.environ.items() if not key.startswith("TRIUMVIR_")}
        pipe = subprocess.PIPE if piped else None
        process = subprocess.Popen(
            command, cwd=self.home(name), env=clean, text=True, stdin=pipe, stdout=pipe or log, stderr=log
        )
        self.callback(process.wait)
        self.callback(process.send_signal, last)
        self.pids[name] = process.pid
        return process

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

    def __init__(self, lab: Lab, name: str = "postgres", flags: Sequence[str] = (), initdb: str = "") -> None:
        self.port, self.client = next(lab.ports), postgres_program("psql")
        server = ["env", f"INITDB_OPTIONS=--encoding=UTF8 {initdb}", DATABASE, "run", "postgres", ".", str(self.port)]
        with lab.new_host() as self.host:
            if self.host != HOST:
                (lab.home(name) / "hba.conf").write_text("host all all samenet trust\n")
                server += [f"--listen_addresses={self.host}", f"--hba_file={lab.home(name) / 'hba.conf'}"]
            lab.start(name, [*server, *flags], signal.SIGQUIT)
        wait_until(name, lambda: self.lines("postgres", "select 1"))

    def url(self, database: str) -> str:
        return f"postgres://postgres@{self.host}:{self.port}/{database}"

    def lines(self, database: str, text: str) -> list[str]:
        """The rows of the result, as psql prints them."""
        return ask(self.client, "-XAtq", self.url(database), "-c", text).splitlines()

    def sql(self, database: str, text: str) -> list[Any]:
        """The first column of the result."""
        import psycopg  # The benchmark for Java runs without it.

        with psycopg.connect(self.url(database), autocommit=True) as connection:
            cursor = connection.execute(text.encode())
            return [row[0] for row in cursor] if cursor.description else []


class Mysql:
    """MariaDB, or MySQL if `programs` is its directory. Both have their default settings, but for more connections."""

    def __init__(self, lab: Lab, name: str, connections: int, programs: Path | None = None) -> None:
        self.port, home, kind = next(lab.ports), lab.home(name), "mysql" if programs else "mariadb"
        self.client = str(programs / kind) if programs else kind
        server = ["env", f"TRIUMVIR_TEST_MYSQL={programs or ''}", DATABASE, "run", kind, ".", str(self.port)]
        with lab.new_host() as self.host:
            if self.host != HOST:
                (home / "init.sql").write_text("create user root;\ngrant all on *.* to root;\n")
                server += [f"--bind-address={self.host}", f"--init-file={home / 'init.sql'}", "--skip-name-resolve"]
            lab.start(name, [*server, f"--max-connections={connections}"])
        wait_until(name, lambda: self.sql("mysql", "select 1"))

    def sql(self, database: str, text: str) -> list[str]:
        flags = ["--no-defaults", "--user=root", f"--host={self.host}", f"--port={self.port}", "--skip-column-names"]
        return ask(self.client, *flags, "--execute", text, database).splitlines()


class Replicas:
    """Three replicas with the default settings, but for `flags`. They host the adapters of the databases in `urls`."""

    def __init__(self, lab: Lab, name: str, binary: Path, urls: dict[str, str], flags: Sequence[str] = ()) -> None:
        self.urls, names = urls, [f"{name}-{number}" for number in (1, 2, 3)]
        self.ports = [next(lab.ports) for _ in names]
        with ExitStack() as stack:
            # Each command names all hosts. So all are entered first, and each replica starts before its host is left.
            blocks = [stack.enter_context(ExitStack()) for _ in names]
            self.hosts = [block.enter_context(lab.new_host()) for block in blocks]
            self.http = [f"{host}:{port}" for host, port in zip(self.hosts, self.ports)]
            self.grpc = [f"{host}:{next(lab.ports)}" for host in self.hosts]
            members = ",".join(f"{number}={address}" for number, address in enumerate(self.grpc, 1))
            command = [str(binary.resolve()), "server", "--initial-cluster", members, "--data", "data", *flags]
            command += [f"--database={database}={url}" for database, url in urls.items()]
            command += ["--insecure"] * (self.hosts[0] != HOST)
            for at in reversed(range(len(names))):
                with blocks[at]:
                    lab.start(names[at], [*command, "--replica", str(at + 1), "--http-listen", self.http[at]])
        self.pids = [lab.pids[own] for own in names]
        self.wait_ready()

    def metrics(self, name: str) -> list[int]:
        return [metric(port, name, host) for host, port in zip(self.hosts, self.ports)]

    def held(self) -> list[int]:
        """Of how many databases each replica has the holder."""
        return self.metrics("triumvir_adapter_holder")

    def leader(self) -> int:
        """Its index."""
        self.wait_ready()
        return max(self.metrics("triumvir_raft_leader")) - 1

    def wait_ready(self) -> None:
        """Waits until all know the leader, and each database has one holder and two standbys."""

        def is_ready() -> bool:
            with HTTP.open(f"http://{self.http[0]}/v1/cluster", timeout=PATIENCE) as answer:
                copies = json.load(answer).get("copies", [])
            working = sum(bool(one["holder"]) and len(one["standbys"]) == 2 for one in copies)
            leaders = set(self.metrics("triumvir_raft_leader"))
            return len(leaders) == 1 and 0 not in leaders and working == sum(self.held()) == len(self.urls)

        wait_until("the cluster", is_ready)

    def wait_offers(self) -> None:
        """Waits until each replica lets applications carry their votes, or has a reason against that which lasts."""

        def is_settled(address: str) -> bool:
            url, body = f"http://{address}/v1/transactions?carries=true", json.dumps({"participants": list(self.urls)})
            request = Request(url, body.encode(), {"content-type": "application/json"})
            with HTTP.open(request, timeout=PATIENCE) as answer:
                reasons = [one.get("not_carried", "") for one in json.load(answer)["participants"]]
            return not any(word in why for why in reasons for word in ("start", "not connected"))

        wait_until("the offers", lambda: all(is_settled(address) for address in self.http))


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


def in_turns[Case, Result](
    cases: Sequence[Case], rounds: int, run: Callable[[Case], Result]
) -> dict[Case, list[Result]]:
    """Runs each case once in each round. Every other round has the reverse order."""
    results: dict[Case, list[Result]] = {case: [] for case in cases}
    for number in range(rounds):
        for case in cases[:: -1 if number % 2 else 1]:
            results[case].append(run(case))
    return results


def row(*cells: str) -> None:
    """Prints a row of a table in Markdown."""
    print("|", " | ".join(cells), "|", flush=True)


def spread(values: Sequence[float], digits: int = 0) -> str:
    """The median, and the range."""
    middle, low, high = (f"{value:,.{digits}f}" for value in (median(values), min(values), max(values)))
    return f"{middle} ({low} to {high})"
