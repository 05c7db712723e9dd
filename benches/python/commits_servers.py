"""The database servers of commits.py, and a relay that counts the round trips to them."""

import re
import socket
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from threading import Thread
from typing import Protocol

from lab import HOST, Lab, Mysql, Postgres


class Server(Protocol):
    title: str
    host: str
    port: int
    # The name of its driver in Go.
    driver: str

    def sql(self, database: str, text: str) -> list[str]:
        """The first column of the result."""

    def addresses(self, database: str, port: int) -> tuple[str, str]:
        """The URL for an adapter, and the DSN for the application."""

    def counters(self) -> Counter[str]:
        """Its statements and fsyncs so far."""


class PostgresServer(Postgres):
    driver = "pgx"

    def __init__(self, lab: Lab, name: str, connections: int, is_counted: bool) -> None:
        settings = [f"max_prepared_transactions={connections}", f"max_connections={connections}"]
        settings += ["log_statement=all"] * is_counted
        super().__init__(lab, name, [f"--{setting}" for setting in settings])
        self.log = lab.home(name) / "log"
        self.title = f"PostgreSQL {self.sql('postgres', 'show server_version')[0].partition('.')[0]}"

    def addresses(self, database: str, port: int) -> tuple[str, str]:
        url = f"postgres://postgres@{self.host}:{port}/{database}?sslmode=disable"
        return url, url

    def counters(self) -> Counter[str]:
        # The log has one line for statements that were sent together, and none of these has a semicolon in a literal.
        texts = re.findall(r"LOG:  (?:statement|execute \S+): (.+)", self.log.read_text())
        [fsyncs] = self.sql("postgres", "select wal_sync from pg_stat_wal")
        return Counter(statements=sum(1 + text.rstrip("; ").count(";") for text in texts), fsyncs=fsyncs)


class MysqlServer(Mysql):
    driver = "mysql"

    def __init__(self, lab: Lab, name: str, connections: int, programs: Path | None) -> None:
        super().__init__(lab, name, connections, programs)
        [version] = self.sql("mysql", "select substring_index(version(), '.', 2)")
        self.title = f"{'MySQL' if programs else 'MariaDB'} {version}"

    def addresses(self, database: str, port: int) -> tuple[str, str]:
        address = f"{self.host}:{port}"
        return f"mysql://root@{address}/{database}", f"root@tcp({address})/{database}?interpolateParams=true"

    def counters(self) -> Counter[str]:
        status = dict(line.partition("\t")[::2] for line in self.sql("mysql", "show global status"))
        return Counter(statements=int(status["Queries"]), fsyncs=int(status["Innodb_data_fsyncs"]))


class Relay:
    """A round trip is the first answer after a request, or after a new connection."""

    def __init__(self, lab: Lab, to: int) -> None:
        self.port, self.to, self.round_trips = next(lab.ports), to, 0
        listener = lab.enter_context(socket.create_server((HOST, self.port)))
        Thread(target=self.accept, args=[listener], daemon=True).start()

    def accept(self, listener: socket.socket) -> None:
        with suppress(OSError):
            while True:
                self.connect(listener.accept()[0], socket.create_connection((HOST, self.to)))

    def connect(self, client: socket.socket, server: socket.socket) -> None:
        waits = True

        def asked() -> None:
            nonlocal waits
            waits = True

        def answered() -> None:
            nonlocal waits
            self.round_trips += waits
            waits = False

        for arguments in (client, server, asked), (server, client, answered):
            Thread(target=forward, args=arguments, daemon=True).start()


def forward(source: socket.socket, sink: socket.socket, note: Callable[[], None]) -> None:
    with source, suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(1 << 16):
            note()
            sink.sendall(data)
        sink.shutdown(socket.SHUT_WR)
