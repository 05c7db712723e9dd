"""Runs a cluster on this machine with `triumvir dev`."""

import os
import random
import shutil
import socket
import subprocess
import sysconfig
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from types import TracebackType

from ..cluster.credentials import TOKEN_VARIABLE

# Where to look for free ports.
PORTS = range(21000, 21900)
# `triumvir dev` uses these ports above the first one. The last three are for HTTP.
USED = (0, 1, 2, 100, 101, 102)
DATABASES = ("postgres", "mysql", "mariadb")
# How long the end of the cluster waits for prepared work to be rolled back.
DRAIN_SECONDS = 30


class WithoutToken:
    """Unsets the variable until the last of the blocks has ended."""

    def __init__(self) -> None:
        self._blocks = 0
        self._hidden: dict[str, str] = {}

    def __enter__(self) -> None:
        self._blocks += 1
        if value := os.environ.pop(TOKEN_VARIABLE, None):
            self._hidden[TOKEN_VARIABLE] = value

    def __exit__(self, *_: object) -> None:
        self._blocks -= 1
        if not self._blocks:
            os.environ.update(self._hidden)
            self._hidden.clear()


without_token = WithoutToken()


class LocalCluster:
    """A cluster with three replicas, which ends with the `with` block.

    `participants` are as for `triumvir dev`: `{"orders": "postgres://localhost/orders", "stock": "kv"}`.
    `outboxes` has, by database, the destinations to which its outbox is relayed: `{"orders": ["saga.order"]}`.

    It has no TLS and takes no token, so `TRIUMVIR_TOKEN_FILE` is unset in this process while it runs.
    """

    def __init__(self, participants: Mapping[str, str], outboxes: Mapping[str, Sequence[str]] | None = None) -> None:
        self._participants, self._outboxes = dict(participants), dict(outboxes or {})
        self._block = ExitStack()
        self.replicas: list[str] = []
        """The HTTP addresses of the replicas."""

    def __enter__(self) -> LocalCluster:
        with ExitStack() as block:
            block.enter_context(without_token)
            folder = Path(block.enter_context(tempfile.TemporaryDirectory(prefix="triumvir-")))
            port = block.enter_context(leased_ports())
            command = [program(), "dev", "--port", str(port), "--data", str(folder / "data")]
            command += options(self._participants, self._outboxes)
            block.enter_context(running(command, folder / "dev.log"))
            databases = [name for name, what in self._participants.items() if what.startswith(DATABASES)]
            block.callback(drain, databases, port)
            self.replicas = [f"127.0.0.1:{port + above}" for above in USED[3:]]
            self._block = block.pop_all()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._block.close()


def options(participants: Mapping[str, str], outboxes: Mapping[str, Sequence[str]]) -> list[str]:
    command = []
    for name, what in participants.items():
        command += ["--participant", f"{name}={what}"]
    for name, destinations in outboxes.items():
        listed = destinations if isinstance(destinations, str) else ",".join(destinations)
        command += ["--outbox", f"{name}={listed}"]
    return command


@contextmanager
def as_default(replicas: Sequence[str]) -> Iterator[None]:
    """Clients without `replicas` use these, without credentials."""
    before = {name: os.environ.pop(name, None) for name in ("TRIUMVIR_REPLICAS", "TRIUMVIR_CREDENTIALS")}
    os.environ["TRIUMVIR_REPLICAS"] = ",".join(replicas)
    try:
        yield
    finally:
        os.environ.pop("TRIUMVIR_REPLICAS", None)
        os.environ.update({name: value for name, value in before.items() if value is not None})


# Stops the cluster as soon as nobody holds the other end of its standard input, even if the tests are killed.
GUARD = '"$@" 3<&- </dev/null & { read _; kill $!; } <&3 >/dev/null & wait %1'


@contextmanager
def running(command: list[str], log: Path, *, needs_guard: bool = True) -> Iterator[bytes]:
    """Runs `triumvir dev` or the test server. Begins when that is ready, and yields its first line."""
    # Remembers elsewhere which folder has last used a database: this one does not stay.
    environment = {**os.environ, "XDG_STATE_HOME": str(log.parent)}
    guarded = ["sh", "-c", f"exec 3<&0; {GUARD}", "sh", *command]
    with (
        log.open("w") as errors,
        subprocess.Popen(
            guarded if needs_guard else command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            env=environment,
            start_new_session=True,
        ) as dev,
    ):
        assert dev.stdout
        # It prints its guide or its addresses when it is ready.
        if not (line := dev.stdout.readline()):
            raise RuntimeError(f"the cluster does not start: {log.read_text()}")
        yield line


def drain(databases: list[str], port: int) -> None:
    """Rolls back what the tests have left prepared. It would keep its locks, and the databases could not be dropped."""
    replicas = ",".join(f"127.0.0.1:{port + above}" for above in USED[:3])
    environment = {name: value for name, value in os.environ.items() if name != "TRIUMVIR_TLS"}
    for name in databases:
        command = [program(), "participant", "drain", name, "--replicas", replicas]
        with suppress(subprocess.TimeoutExpired):
            subprocess.run(command, env=environment, capture_output=True, timeout=DRAIN_SECONDS, check=False)


def program() -> str:
    """The program `triumvir`. The distribution `triumvir` installs it, and `triumvir-client` does not."""
    installed = Path(sysconfig.get_path("scripts"), "triumvir")
    found = str(installed) if installed.exists() else shutil.which("triumvir")
    if not found:
        raise FileNotFoundError(
            f"the program triumvir is neither at {installed} nor in PATH. A local cluster needs it. Install a release "
            "as docs/run/install.md says, or run `cargo build` in a clone of Triumvir and add its target/debug to "
            "PATH. `Fake` and the fixture triumvir_fake need no program."
        )
    return found


@contextmanager
def leased_ports() -> Iterator[int]:
    """The first of the ports of a cluster. Nobody listens there, and no other cluster chooses them during the block.

    The cluster binds its ports only later, and tests may run in parallel. So the UDP ports of the same numbers are
    bound as a lease.
    """
    for port in random.sample(PORTS, 100):
        with ExitStack() as leases:
            try:
                for above in USED:
                    address = ("127.0.0.1", port + above)
                    leases.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(address)
                    with socket.socket() as listener:
                        listener.bind(address)
            except OSError:
                continue
            yield port
            return
    raise OSError(f"no free ports from {PORTS.start} to {PORTS.stop}")
