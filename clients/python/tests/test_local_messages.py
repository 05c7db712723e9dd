"""A local step sends a message, with a cluster that relays its outbox to a NATS server. This needs PostgreSQL."""

import base64
import json
import shutil
import socket
import subprocess
from contextlib import suppress

import outboxes
import pytest
import servers
from psycopg_pool import ConnectionPool
from sagas import LONG

from triumvir import Outbox, Triumvir


@pytest.fixture
def nats(tmp_path):
    """The URL of a server with the stream and the subject `orders`."""

    def url():
        with suppress(OSError, ValueError):
            return json.loads((tmp_path / f"nats-server_{server.pid}.ports").read_text())["nats"][0]

    flags = ["-js", "-sd", tmp_path, "-a", "127.0.0.1", "-p", "-1", "--ports_file_dir", tmp_path]
    with subprocess.Popen([shutil.which("nats-server") or "/usr/sbin/nats-server", *flags]) as server:
        try:
            assert "error" not in api(servers.until(url), "CREATE", name="orders")
            yield url()
        finally:
            server.kill()


def api(nats, call, **request):
    """Calls JetStream, and returns its answer."""
    address, body = ("127.0.0.1", int(nats.rpartition(":")[2])), json.dumps(request)
    with socket.create_connection(address, LONG) as connection, connection.makefile() as lines:
        publish = f"PUB $JS.API.STREAM.{call}.orders answer {len(body)}\r\n{body}\r\n"
        connection.sendall(f"CONNECT {{}}\r\nSUB answer 1\r\n{publish}".encode())
        return json.loads(next(line for line in lines if line.startswith("{")))


def messages(nats):
    found = []
    while message := api(nats, "MSG.GET", seq=len(found) + 1).get("message"):
        found.append(base64.b64decode(message["data"]).decode())
    return found


def test_the_message_of_a_local_step_arrives_once(nats):
    with (
        outboxes.relayed("events", events=nats) as (cluster, database),
        ConnectionPool(f"dbname={database}", min_size=1, max_size=2, open=True) as pool,
    ):
        order = Triumvir(cluster.replicas, databases={"orders": pool}).saga("order")

        @order.local("orders", timeout=LONG, pause=0.001)
        def ship(step, orders):
            Outbox(orders).publish("events", {"to": "orders", "data": "shipped" if step.failures else "failed"})
            if not step.failures:
                raise OSError("not yet")

        with order.working(1, lease=LONG):
            assert order.start(1).wait(LONG) == "done"
        assert "not yet" in order.handle(1).describe().failed[0].error
        with servers.connect(database) as connection:
            Outbox(connection).publish("events", {"to": "orders", "data": "last"})
        servers.until(lambda: "last" in messages(nats))
        assert messages(nats) == ["shipped", "last"]
