"""The processes of the benchmark: the databases, the cluster, and instances of the shop."""

import os
import queue
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

HERE = Path(__file__).resolve().parent
PATIENCE = 120


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except (OSError, subprocess.CalledProcessError):
            pass
        time.sleep(0.1)
    raise TimeoutError(f"waited in vain for {what}")


class Lab(ExitStack):
    """Owns the processes, and ends them with its block. Each has a directory with its log."""

    def __init__(self, directory: Path, first_port: int) -> None:
        super().__init__()
        self.directory = directory
        self.ports = iter(range(first_port, 65536))

    def home(self, name: str) -> Path:
        home = self.directory / name
        home.mkdir(exist_ok=True)
        return home

    def start(
        self, name: str, command: list[str], last: int = signal.SIGKILL, piped: bool = False
    ) -> "subprocess.Popen[str]":
        log = self.enter_context((self.home(name) / "output.log").open("a"))
        clean = {key: value for key, value in os.environ.items() if not key.startswith("TRIUMVIR_")}
        process = subprocess.Popen(
            command,
            cwd=self.home(name),
            env=clean,
            text=True,
            stdin=subprocess.PIPE if piped else subprocess.DEVNULL,
            stdout=subprocess.PIPE if piped else log,
            stderr=log,
        )
        self.callback(process.wait)
        self.callback(process.send_signal, last)
        return process


class Postgres:
    """A server with the default durability."""

    def __init__(self, lab: Lab, name: str) -> None:
        self.port = next(lab.ports)
        user = []
        if os.geteuid() == 0:
            shutil.chown(lab.home(name), "nobody")
            user = ["setpriv", "--reuid=nobody", "--regid=65534", "--clear-groups"]
        initdb = [*user, self.program("initdb"), "--auth=trust", "--username=postgres", "data"]
        subprocess.run(initdb, cwd=lab.home(name), check=True, stdout=subprocess.DEVNULL)
        settings = [
            f"port={self.port}",
            "listen_addresses=127.0.0.1",
            "unix_socket_directories=",
            "max_connections=400",
            "max_prepared_transactions=400",
        ]
        server = [*user, self.program("postgres"), "-D", "data"]
        lab.start(name, server + [f"--{setting}" for setting in settings], signal.SIGQUIT)
        wait_until(name, lambda: self.sql("postgres", "select 1"))

    @staticmethod
    def program(name: str) -> str:
        debian = sorted(Path("/usr/lib/postgresql").glob(f"*/bin/{name}"))
        return str(debian[-1]) if debian else name

    def sql(self, database: str, text: str) -> str:
        psql = [self.program("psql"), "-XAtq", self.url(database), "-c", text]
        return subprocess.run(psql, check=True, capture_output=True, text=True).stdout.strip()

    def create(self, database: str) -> None:
        self.sql("postgres", f"create database {database}")

    def jdbc(self, database: str) -> str:
        return f"jdbc:postgresql://127.0.0.1:{self.port}/{database}?user=postgres"

    def url(self, database: str) -> str:
        return f"postgres://postgres@127.0.0.1:{self.port}/{database}"

    def create_stock(self, database: str) -> None:
        self.sql(
            database,
            "create table stock (item int primary key, sold bigint);"
            "insert into stock select generate_series(0, 9999), 0; analyze stock",
        )

    def prepared(self, database: str) -> int:
        return int(self.sql(database, "select count(*) from pg_prepared_xacts where database = current_database()"))


class MariaDb:
    """A server with the default durability."""

    def __init__(self, lab: Lab, name: str) -> None:
        self.port = next(lab.ports)
        options = ["--no-defaults", f"--datadir={lab.home(name) / 'data'}"]
        options += ["--user=root"] if os.geteuid() == 0 else []
        install = ["mariadb-install-db", *options, "--skip-test-db", "--auth-root-authentication-method=normal"]
        subprocess.run(install, check=True, capture_output=True)
        listen = ["--bind-address=127.0.0.1", f"--port={self.port}", "--socket=socket", "--max-connections=400"]
        lab.start(name, [shutil.which("mariadbd") or "/usr/sbin/mariadbd", *options, *listen])
        wait_until(name, lambda: self.sql("mysql", "select 1"))

    def sql(self, database: str, text: str) -> str:
        client = ["mariadb", "--no-defaults", "-N", "-h127.0.0.1", f"-P{self.port}", "-uroot", database, "-e", text]
        return subprocess.run(client, check=True, capture_output=True, text=True).stdout.strip()

    def create(self, database: str) -> None:
        self.sql("mysql", f"create database {database}")

    def jdbc(self, database: str) -> str:
        return f"jdbc:mariadb://127.0.0.1:{self.port}/{database}?user=root"

    def url(self, database: str) -> str:
        return f"mysql://root@127.0.0.1:{self.port}/{database}"

    def create_stock(self, database: str) -> None:
        self.sql(
            database,
            "create table stock (item int primary key, sold bigint);insert into stock select seq, 0 from seq_0_to_9999",
        )

    def prepared(self, database: str) -> int:
        return len(self.sql(database, "xa recover").splitlines())


def start_cluster(lab: Lab, binary: str, flags: Sequence[str] = ()) -> str:
    """Starts three replicas, and returns their HTTP addresses."""
    grpc, http, metrics = ([f"127.0.0.1:{next(lab.ports)}" for _ in range(3)] for _ in range(3))
    members = ",".join(f"{number + 1}={address}" for number, address in enumerate(grpc))
    for number in range(3):
        server = [binary, "server", "--replica", str(number + 1), "--initial-cluster", members]
        listen = ["--http-listen", http[number], "--metrics-listen", metrics[number]]
        lab.start(f"replica-{number + 1}", [*server, *listen, *flags])
    direct = build_opener(ProxyHandler({}))
    wait_until(
        "the cluster",
        lambda: all(direct.open(f"http://{one}/readyz", timeout=5).read() for one in metrics),
    )
    return ",".join(http)


@dataclass
class Run:
    """What an instance has measured."""

    orders: int
    rate: float
    median_millis: float
    p99_millis: float


class Instance:
    """A JVM with the shop. It has its own name, and its own directory for a log."""

    def __init__(self, lab: Lab, starter: str, name: str, settings: dict[str, str]) -> None:
        built = HERE / "shop" / "target" / starter
        java = ["java", "-Xms512m", "-Xmx512m", "-XX:+UseParallelGC"]
        java += ["-cp", f"{built}/classes:{built}/dependency/*", "shop.Shop"]
        settings = settings | {"spring.profiles.active": starter, "shop.instance": name}
        java += [f"--{key}={value}" for key, value in settings.items()]
        self.log = lab.home(name) / "output.log"
        self.process = lab.start(name, java, piped=True)
        self.results: queue.Queue[str] = queue.Queue()
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        with self.log.open("a", buffering=1) as log:
            for line in self.process.stdout or ():
                (self.results.put if line.startswith("result ") else log.write)(line)
        self.results.put("")

    def begin(self, threads: int, seconds: float) -> None:
        print(threads, int(seconds * 1000), file=self.process.stdin, flush=True)

    def run(self, threads: int, seconds: float) -> Run:
        self.begin(threads, seconds)
        try:
            _, orders, took, median, p99 = self.results.get(timeout=seconds + PATIENCE).split()
        except (queue.Empty, ValueError):
            raise RuntimeError(f"no result at {threads} threads: see {self.log}") from None
        return Run(int(orders), int(orders) / float(took), int(median) / 1e6, int(p99) / 1e6)
