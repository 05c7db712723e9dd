"""A process that renews the leases of a worker's calls while no thread of the worker can run.

Compiled code can hold the interpreter's lock for seconds. A step would then only be retried, but a call would take
effect again. The worker keeps a note with its running calls in a file, and the deputy acts when that note gets old.
"""

import functools
import json
import logging
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from ..base import Client
from ..errors import Unavailable, Unknown
from ..steps import run

log = logging.getLogger("triumvir")

# The least number of seconds between two starts of the process.
RESTART_AFTER = 1.0
# After this share of a lease, a note is old.
SILENT_AFTER = 0.2
START = "import sys; sys.path.append(sys.argv[1]); from triumvir.sagas.deputy import main; main(int(sys.argv[2]))"
# `sys.executable` may be a server that embeds Python, or the packed application itself.
INTERPRETER = Path(sys.base_exec_prefix, "bin", "python{}.{}".format(*sys.version_info))


@functools.cache
def is_possible() -> bool:
    """Tries it, because a sandbox may forbid processes, and only the application may know how to import the package."""
    if getattr(sys, "frozen", False) or not os.path.exists("/proc/self/stat"):
        return False
    try:
        # No process has this id, so the deputy ends at once.
        return subprocess.run(command(-1), stdin=subprocess.DEVNULL, capture_output=True, check=False).returncode == 0
    except OSError, RuntimeError:
        return False


def command(worker: int) -> list[str]:
    return [str(INTERPRETER), "-I", "-S", "-c", START, str(Path(__file__).parents[2]), str(worker)]


@contextmanager
def running(
    client: Client, kind: str, lease: float, calls: Callable[[], dict[str, float]], failed: Callable[[], None]
) -> Iterator[Callable[[], None]]:
    """Yields the function that writes the note. `calls` returns the deadline of each, by its id.

    `failed` is called when the process has ended. Another one starts for the running calls, but it may fail, too.
    """
    cluster, mutex = client._cluster, threading.Lock()
    worker = {"kind": kind, "lease": lease, "credentials": cluster.connections.credentials.paths()}
    process: subprocess.Popen[bytes]
    started: float

    def start() -> subprocess.Popen[bytes]:
        # After Ctrl-C, the worker still finishes its calls.
        return subprocess.Popen(command(os.getpid()), stdin=file, stdout=subprocess.DEVNULL, start_new_session=True)

    def write() -> None:
        nonlocal process, started
        with mutex:
            if file.closed:
                return
            now = time.monotonic()
            note = {**worker, "replicas": cluster.replicas.all(), "calls": calls(), "at": now}
            os.pwrite(file.fileno(), f"{json.dumps(note)}\n".encode(), 0)
            if process.poll() is None:
                return
            failed()
            # A service manager sends its SIGTERM to every process, while the worker still finishes its calls.
            if now - started > RESTART_AFTER:
                started = now
                log.warning("the process that renews the leases of %s has ended with %d", kind, process.returncode)
                with suppress(OSError):
                    process = start()

    # A container may have no directory to write to.
    with open(os.memfd_create("triumvir"), "r+b") if hasattr(os, "memfd_create") else tempfile.TemporaryFile() as file:
        process, started = start(), time.monotonic()
        try:
            write()
            yield write
        finally:
            with mutex:
                file.close()
            process.kill()
            process.wait()


def main(worker: int) -> None:
    client, pause = None, 0.1
    while os.getppid() == worker:
        # A note that cannot be parsed is being written. A lasting error ends the process, which the worker notices.
        with suppress(Unavailable, Unknown, json.JSONDecodeError):
            note = json.loads(os.pread(0, os.fstat(0).st_size, 0).partition(b"\n")[0])
            now, pause = time.monotonic(), note["lease"] * SILENT_AFTER
            calls = [call for call, deadline in note["calls"].items() if now < deadline]
            if calls and now - note["at"] > pause and not is_stopped(worker):
                directory, token_file = note["credentials"]
                client = client or Client(note["replicas"], directory, token_file=token_file)
                run(client._sagas.renew(note["kind"], calls))
        time.sleep(min(pause, 1.0))


def is_stopped(process: int) -> bool:
    """By a signal or a debugger."""
    return Path(f"/proc/{process}/stat").read_bytes().rpartition(b")")[2].split()[0] in (b"T", b"t")
