"""Runs a shop on this machine, with everything that it needs. Whatever is killed is started again.

    python3 run.py           place orders until Ctrl-C
    python3 run.py audit     in another terminal: check all orders
"""

import argparse
import asyncio
import base64
import json
import os
import pwd
import secrets
import shutil
import subprocess
import sys
import time
import urllib.request
from contextlib import suppress
from pathlib import Path
from signal import SIGINT, SIGTERM, default_int_handler, signal

import nats
import psycopg

HERE = Path(__file__).resolve().parent
# Contains the payment service and the parcel service. Its folder `client` has the service for orders.
EXAMPLES = HERE.parents[2] / "docs/examples/python"
# PostgreSQL does not run as root.
POSTGRES_USER = "postgres" if os.geteuid() == 0 else None


def find(program: str) -> str:
    """Finds a program in PATH, beside Python, or where Debian installs PostgreSQL."""
    folders = sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)
    path = os.pathsep.join([os.environ["PATH"], str(Path(sys.executable).parent), "/usr/sbin", *map(str, folders)])
    return shutil.which(program, path=path) or sys.exit(f"{program} is not installed: see README.md")


class Shop:
    def __init__(self, port: int, data: Path) -> None:
        self.data = data
        self.running: dict[str, subprocess.Popen] = {}
        postgres, events, payments = (str(port + above) for above in (10, 11, 12))
        http = [f"127.0.0.1:{port + above}" for above in (100, 101, 102)]
        self.environment = {
            **os.environ,
            "PGHOST": "127.0.0.1",
            "PGPORT": postgres,
            "PGUSER": "shop",
            "NATS_URL": f"nats://127.0.0.1:{events}",
            "TRIUMVIR_REPLICAS": ",".join(http),
            "TRIUMVIR_SECRET": "whsec_" + base64.b64encode(secrets.token_bytes(32)).decode(),
            "PYTHONPATH": f"{EXAMPLES / 'client'}:{os.environ.get('PYTHONPATH', '')}",
        }
        address = ["--addr", "127.0.0.1", "--port", events]
        self.servers = {
            "postgres": [find("postgres"), "-D", "postgres", "-k", "", "-p", postgres]
            + ["-c", "max_prepared_transactions=100"],
            "nats": [find("nats-server"), *address, "--jetstream", "--store_dir", "nats"],
        }
        self.programs = {
            "triumvir": [find("triumvir"), "dev", "--port", str(port), "--data", "triumvir"]
            + ["--participant", f"orders=postgres://shop@127.0.0.1:{postgres}/orders"]
            + ["--participant", f"payments=http://127.0.0.1:{payments}/triumvir"]
            + ["--participant", f"events=nats://127.0.0.1:{events}"],
            "payments": [sys.executable, str(EXAMPLES / "payments.py"), payments],
            "shipping": [sys.executable, str(EXAMPLES / "shipping.py")],
            "shop": [sys.executable, str(HERE / "shop.py")],
        }

    def create_databases(self) -> None:
        """Creates the databases at the first start."""
        database = None
        while not database:
            self.check("postgres")
            with suppress(psycopg.OperationalError):
                port = self.environment["PGPORT"]
                database = psycopg.connect(
                    host="127.0.0.1", port=port, user="shop", dbname="postgres", autocommit=True
                )
            time.sleep(0.1)
        for name in ("orders", "shipping"):
            with suppress(psycopg.errors.DuplicateDatabase):
                database.execute(f"create database {name}")
        database.close()

    async def create_stream(self) -> None:
        """Creates the stream for events at the first start. Without it, orders are refused."""
        client = None
        while not client:
            self.check("nats")
            with suppress(OSError, nats.errors.Error):
                client = await nats.connect(self.environment["NATS_URL"], allow_reconnect=False)
            await asyncio.sleep(0.1)
        await client.jetstream().add_stream(name="orders", subjects=["orders.>"])
        await client.close()

    def wait_for_cluster(self) -> None:
        """Waits until the cluster knows all participants. Before, it would refuse orders."""
        known = json.dumps({"participants": ["orders", "payments", "events"]}).encode()
        replica = self.environment["TRIUMVIR_REPLICAS"].split(",")[0]
        request = urllib.request.Request(
            f"http://{replica}/v1/transactions", known, {"content-type": "application/json"}
        )
        while True:
            self.check("triumvir")
            with suppress(OSError):
                return urllib.request.urlopen(request).close()
            time.sleep(0.1)

    def start(self, name: str, command: list[str]) -> None:
        with open(self.data / f"{name}.log", "a") as log:
            self.running[name] = subprocess.Popen(
                command,
                cwd=self.data,
                env=self.environment,
                # The orders appear on the terminal.
                stdout=None if name == "shop" else log,
                stderr=log,
                user=POSTGRES_USER if name == "postgres" else None,
            )

    def check(self, name: str) -> None:
        """Gives up if a program does not even start."""
        if self.running[name].poll() is not None:
            log = (self.data / f"{name}.log").read_text()
            sys.exit(f"{name} does not start:\n{log[-1000:]}")

    def run(self) -> None:
        postgres = self.data / "postgres"
        if not (postgres / "PG_VERSION").exists():
            postgres.mkdir(parents=True, exist_ok=True)
            if POSTGRES_USER:
                shutil.chown(postgres, POSTGRES_USER)
            initdb = [find("initdb"), "--auth", "trust", "--username", "shop", str(postgres)]
            subprocess.run(initdb, check=True, stdout=subprocess.DEVNULL, user=POSTGRES_USER)
        for name, command in self.servers.items():
            self.start(name, command)
        self.create_databases()
        asyncio.run(self.create_stream())
        for name, command in self.programs.items():
            if name == "shop":
                self.wait_for_cluster()
            self.start(name, command)
        print(f"The shop is open. Its data and logs are in {self.data}.", flush=True)
        while True:
            time.sleep(1)
            for name, command in (self.servers | self.programs).items():
                if self.running[name].poll() is not None:
                    print(f"{name} has ended, and is started again", flush=True)
                    self.start(name, command)

    def stop(self) -> None:
        """Stops the servers last."""
        for name in reversed(self.running):
            # With SIGTERM, PostgreSQL would wait for its clients.
            self.running[name].send_signal(SIGINT if name == "postgres" else SIGTERM)
            self.running[name].wait()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("what", nargs="?", choices=["audit"])
    parser.add_argument("--port", type=int, default=7401, help="the first port of the cluster")
    parser.add_argument("--data", type=Path, default=Path("triumvir-data/shop"))
    arguments = parser.parse_args()
    shop = Shop(arguments.port, arguments.data.absolute())
    if arguments.what == "audit":
        audit = [sys.executable, str(HERE / "audit.py")]
        sys.exit(subprocess.run(audit, cwd=shop.data, env=shop.environment).returncode)
    signal(SIGTERM, default_int_handler)
    try:
        shop.run()
    except KeyboardInterrupt:
        print("The shop closes.")
    finally:
        shop.stop()


if __name__ == "__main__":
    main()
