"""The processes of outbox.py: PostgreSQL, a broker with its adapter, and three replicas."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

import psycopg
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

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
    """Debian has PostgreSQL's programs and nats-server outside of the path."""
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
    """A server with the default settings, so without prepared transactions."""

    def __init__(self, lab: Lab) -> None:
        self.port, home, user = next(lab.ports), lab.home("postgres"), []
        if os.geteuid() == 0:
            shutil.chown(home, "nobody")
            user = ["setpriv", "--reuid=nobody", "--regid=65534", "--clear-groups"]
        initdb = [*user, installed("initdb"), "--auth=trust", "--username=postgres", "--encoding=UTF8", "data"]
        subprocess.run(initdb, cwd=home, check=True, stdout=subprocess.DEVNULL)
        listen = ["-h", HOST, "-p", str(self.port), "-k", ""]
        lab.start("postgres", [*user, installed("postgres"), "-D", "data", *listen], signal.SIGQUIT)
        wait_until("PostgreSQL", lambda: self.sql("postgres", "select 1"))

    def url(self, database: str) -> str:
        return f"postgres://postgres@{HOST}:{self.port}/{database}"

    def sql(self, database: str, text: str) -> list[Any]:
        """The first column of the result."""
        with psycopg.connect(self.url(database), autocommit=True) as connection:
            cursor = connection.execute(text.encode())
            return [row[0] for row in cursor] if cursor.description else []


class Nats:
    """One server with streams in files. nats-py would need minutes to read a backlog, so this speaks the protocol."""

    kind = "nats"

    def __init__(self, lab: Lab) -> None:
        self.port = next(lab.ports)
        self.url = f"nats://{HOST}:{self.port}"
        lab.start("broker", [installed("nats-server"), "-a", HOST, "-p", str(self.port), "-js", "-sd", "data"])
        wait_until("NATS", lambda: self.ask("INFO", {}))

    def answers(self, subject: str, request: dict[str, Any], count: int) -> Iterator[bytes]:
        body = json.dumps(request)
        with socket.create_connection((HOST, self.port), PATIENCE) as link, link.makefile("rb") as lines:
            inbox = f"_INBOX.{time.time_ns()}"
            hello = f'CONNECT {{"verbose":false}}\r\nSUB {inbox} 1\r\n'
            link.sendall(f"{hello}PUB $JS.API.{subject} {inbox} {len(body)}\r\n{body}\r\n".encode())
            while count:
                line = lines.readline()
                if line.startswith(b"MSG"):
                    count -= 1
                    yield lines.read(int(line.rpartition(b" ")[2]) + 2)[:-2]
                elif line.startswith(b"PING"):
                    link.sendall(b"PONG\r\n")
                elif not line.startswith(b"INFO"):
                    raise ConnectionError(line)

    def ask(self, subject: str, request: dict[str, Any]) -> Any:
        [answer] = map(json.loads, self.answers(subject, request, 1))
        if "error" in answer:
            raise ConnectionError(answer)
        return answer

    def create(self, topic: str) -> None:
        self.ask(f"STREAM.CREATE.{topic}", {"name": topic, "subjects": [topic], "storage": "file"})

    def read(self, topic: str, count: int | None = None) -> Iterator[bytes]:
        """The first `count` messages as they arrive, or all that are there."""
        if count is None:
            count = self.ask(f"STREAM.INFO.{topic}", {})["state"]["messages"]
        name = f"reader{time.time_ns()}"
        consumer = {"stream_name": topic, "config": {"durable_name": name, "ack_policy": "none"}}
        self.ask(f"CONSUMER.DURABLE.CREATE.{topic}.{name}", consumer)
        for done in range(0, count, 20_000):
            batch = min(20_000, count - done)
            yield from self.answers(f"CONSUMER.MSG.NEXT.{topic}.{name}", {"batch": batch}, batch)


class Kafka:
    """One broker, whose topics have one partition."""

    kind = "kafka"

    def __init__(self, lab: Lab, jars: Path) -> None:
        self.address, controller = f"{HOST}:{next(lab.ports)}", f"{HOST}:{next(lab.ports)}"
        self.url = f"kafka://{self.address}"
        (lab.home("broker") / "properties").write_text(f"""
            node.id=1
            process.roles=broker,controller
            listeners=PLAINTEXT://{self.address},CONTROLLER://{controller}
            controller.listener.names=CONTROLLER
            controller.quorum.voters=1@{controller}
            log.dirs=data
            offsets.topic.num.partitions=1
            offsets.topic.replication.factor=1
            transaction.state.log.num.partitions=1
            transaction.state.log.replication.factor=1
            transaction.state.log.min.isr=1
        """)
        # The optimising compiler would take a core for the first minutes.
        java = ["java", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
        java += ["-cp", str(jars.resolve() / "*")]
        prepare = [*java, "kafka.tools.StorageTool", "format", "-t", "TriumvirBenchmarkAAAAA", "-c", "properties"]
        subprocess.run(prepare, cwd=lab.home("broker"), check=True, stdout=subprocess.DEVNULL)
        lab.start("broker", [*java, "kafka.Kafka", "properties"])
        self.client: dict[str, Any] = {"bootstrap.servers": self.address, "log_level": 0}

    def create(self, topic: str) -> None:
        admin = AdminClient(self.client)
        admin.create_topics([NewTopic(topic, 1, 1)], request_timeout=PATIENCE)[topic].result()

    def read(self, topic: str, count: int | None = None) -> Iterator[bytes]:
        """The first `count` messages as they arrive, or all that are there."""
        settings = {"group.id": "reader", "isolation.level": "read_committed", "enable.auto.commit": False}
        consumer = Consumer(
            {**self.client, **settings, "enable.partition.eof": count is None, "fetch.queue.backoff.ms": 10}
        )
        consumer.assign([TopicPartition(topic, 0, 0)])
        # The end of the partition comes as an error.
        while count != 0 and (message := consumer.poll(PATIENCE)) is not None and not message.error():
            yield message.value() or b""
            count = count and count - 1
        consumer.close()


class Cluster:
    """Three replicas that host the adapters of `databases`, and the broker's adapter, `events`."""

    def __init__(self, lab: Lab, binary: str, databases: dict[str, str], broker: Nats | Kafka, journal: str) -> None:
        addresses = [f"{HOST}:{next(lab.ports)}" for _ in range(3)]
        flags = ["--initial-cluster", ",".join(f"{number}={one}" for number, one in enumerate(addresses, 1))]
        for name, url in databases.items():
            flags += ["--database", f"{name}={url}", "--outbox", f"{name}=events"]
        self.http = {name: next(lab.ports) for name in ("replica-1", "replica-2", "replica-3", "adapter")}
        adapter = ["participant", broker.kind, "--name", "events", "--url", broker.url, "--journal", journal]
        commands = [["server", "--replica", str(number), *flags] for number in (1, 2, 3)]
        commands.append([*adapter, "--replicas", ",".join(addresses)])
        for (name, port), command in zip(self.http.items(), commands):
            lab.start(name, [binary, *command, "--data", "data", "--http-listen", f"{HOST}:{port}"])
        wait_until("the adapter", lambda: metric(self.http["adapter"], "triumvir_messages_broker_up"))

    def published(self) -> int:
        """How many messages the broker has confirmed."""
        return metric(self.http["adapter"], "triumvir_messages_published_total")

    def holder(self) -> str:
        return max(self.http, key=lambda name: metric(self.http[name], "triumvir_outbox_delivered_total"))
