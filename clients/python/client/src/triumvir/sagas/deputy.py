"""A process that renews the leases of a worker's calls while no thread of the worker can run.

Compiled code can hold the interpreter's lock for seconds. A step would then only be retried, but a call would take
effect again. The worker keeps a note with its running calls in a file, and the deputy acts when that note gets old.
"""

from __future__ import annotations

import json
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
from ..errors import Error
from ..steps import run

# After this share of a lease, a note is old.
SILENT_AFTER = 0.2
START = "import sys; sys.path.append(sys.argv[1]); from triumvir.sagas.deputy import main; main(int(sys.argv[2]))"
# `sys.executable` may be a server that embeds Python, or the packed application itself.
INTERPRETER = Path(sys.base_exec_prefix, "bin", "python{}.{}".format(*sys.version_info))


def is_possible() -> bool:
    return INTERPRETER.exists() and Path("/proc/self/stat").exists() and not getattr(sys, "frozen", False)


@contextmanager
def running(
    client: Client, kind: str, lease: float, calls: Callable[[], dict[str, float]]
) -> Iterator[Callable[[], None]]:
    """Yields the function that writes the note. `calls` returns the deadline of each, by its id."""
    cluster, turn = client._cluster, threading.Lock()
    worker = {"kind": kind, "lease": lease, "credentials": cluster.connections.credentials.paths()}

    def write() -> None:
        with turn:
            if not file.closed:
                note = {**worker, "replicas": cluster.replicas.all(), "calls": calls(), "at": time.monotonic()}
                os.pwrite(file.fileno(), f"{json.dumps(note)}\n".encode(), 0)

    command = [str(INTERPRETER), "-I", "-S", "-c", START, str(Path(__file__).parents[2]), str(os.getpid())]
    # A container may have no directory to write to.
    with open(os.memfd_create("triumvir"), "r+b") if hasattr(os, "memfd_create") else tempfile.TemporaryFile() as file:
        write()
        # After Ctrl-C, the worker still finishes its calls.
        with subprocess.Popen(command, stdin=file, stdout=subprocess.DEVNULL, start_new_session=True) as process:
            try:
                yield write
            finally:
                process.kill()
                with turn:
                    file.close()


def main(worker: int) -> None:
    client, pause = None, 0.0
    while os.getppid() == worker:
        # A note that cannot be parsed is being written.
        with suppress(Error, OSError, ValueError):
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
