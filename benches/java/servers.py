"""The processes of the benchmark: the databases, and instances of the shop."""

import queue
import threading
from dataclasses import dataclass
from pathlib import Path

from lab import PATIENCE, Lab, Mysql, Postgres

HERE = Path(__file__).resolve().parent


class ShopPostgres(Postgres):
    """A server with the default durability."""

    def __init__(self, lab: Lab, name: str) -> None:
        super().__init__(lab, name, ["--max_connections=400", "--max_prepared_transactions=400"])

    def sql(self, database: str, text: str) -> list[str]:
        return self.lines(database, text)

    def create(self, database: str) -> None:
        self.sql("postgres", f"create database {database}")

    def jdbc(self, database: str) -> str:
        return f"jdbc:postgresql://127.0.0.1:{self.port}/{database}?user=postgres"

    def create_stock(self, database: str) -> None:
        self.sql(
            database,
            "create table stock (item int primary key, sold bigint);"
            "insert into stock select generate_series(0, 9999), 0; analyze stock",
        )

    def prepared(self, database: str) -> int:
        return int(self.sql(database, "select count(*) from pg_prepared_xacts where database = current_database()")[0])


class ShopMariaDb(Mysql):
    """A server with the default durability."""

    def __init__(self, lab: Lab, name: str) -> None:
        super().__init__(lab, name, connections=400)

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
        return len(self.sql(database, "xa recover"))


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
        self.log = lab.home(name) / "log"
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
        except queue.Empty, ValueError:
            raise RuntimeError(f"no result at {threads} threads: see {self.log}") from None
        return Run(int(orders), int(orders) / float(took), int(median) / 1e6, int(p99) / 1e6)
