"""The processes of outbox.py beside PostgreSQL: a broker with its adapter, and three replicas."""

import json
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from lab import HOST, PATIENCE, Lab, Replicas, installed, metric, wait_until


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
    """Three replicas that host the adapters of `databases`, and the broker's adapter `events`, unless it is `apart`."""

    def __init__(
        self, lab: Lab, binary: str, databases: dict[str, str], broker: Nats | Kafka, journal: str, apart: bool
    ) -> None:
        file = lab.directory / "server.toml"
        file.touch()
        flags = [f"--config={file}", *(f"--outbox={name}=events" for name in databases)]
        replicas = Replicas(lab, "replica", Path(binary), databases, flags)
        self.http = dict(zip(("replica-1", "replica-2", "replica-3"), replicas.ports))
        if apart:
            self.http["adapter"] = next(lab.ports)
            adapter = [binary, "participant", broker.kind, "--name", "events", "--url", broker.url]
            adapter += ["--journal", journal, "--replicas", ",".join(replicas.grpc), "--data", "data"]
            lab.start("adapter", [*adapter, "--http-listen", f"{HOST}:{self.http['adapter']}"])
        else:
            file.write_text(f"[participant.events]\nkind='{broker.kind}'\nurl='{broker.url}'\njournal='{journal}'")
        is_up = "triumvir_messages_broker_up"
        wait_until("the adapter", lambda: metric(self.http[self._with_most(is_up)], is_up))
        self.publisher = self._with_most(is_up)

    def published(self) -> int:
        """How many messages the broker has confirmed."""
        return metric(self.http[self.publisher], "triumvir_messages_published_total")

    def holder(self) -> str:
        return self._with_most("triumvir_outbox_delivered_total")

    def _with_most(self, name: str) -> str:
        return max(self.http, key=lambda process: metric(self.http[process], name))
