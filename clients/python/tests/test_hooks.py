"""The functions for `on_commit` run whenever the caller is told that the transaction has committed."""

import asyncio
import signal
import threading

import anyio
import pytest
from gateway import gateway
from sagas import LONG

from triumvir import AsyncTriumvir, Triumvir


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    monkeypatch.setattr("triumvir.base.ABORT_PATIENCE", LONG)
    monkeypatch.setattr("triumvir.steps.SHIELD_SECONDS", LONG)


def interrupting(cluster, interrupt):
    """A gateway that interrupts the caller in place of telling it about its commit."""
    has_asked = threading.Event()

    def change(path, answer):
        if path.endswith("/abort"):
            has_asked.set()
        elif path.endswith("/commit") and answer[0] == 200 and not has_asked.is_set():
            interrupt()
            has_asked.wait(LONG)
        return answer

    return gateway(cluster.replicas[0], change)


def test_a_signal_falls_into_the_commit(triumvir_cluster):
    def interrupt():
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    seen = []
    signal.signal(signal.SIGUSR1, signal.default_int_handler)
    with interrupting(triumvir_cluster, interrupt) as (address, _), pytest.raises(KeyboardInterrupt) as raised:
        with Triumvir([address]).begin() as transaction:
            transaction.add("keys", operations=[{"get": {"key": "1"}}])
            transaction.on_commit(lambda: 1 / 0)
            transaction.on_commit(lambda: seen.append([*transaction.results]))
    assert (raised.value.triumvir_outcome, seen) == ("committed", [["keys"]])


@pytest.mark.parametrize("place", ["commit", "hook"])
def test_a_timeout_falls_into(place, triumvir_cluster):
    """Unlike asyncio, anyio cancels each later `await`, too."""

    async def main():
        async def note():
            await asyncio.sleep(0.01)
            seen.append(1)

        async def work(transaction):
            transaction.add("keys", operations=[{"get": {"key": "1"}}])
            if place == "hook":
                transaction.on_commit(lambda: scope.cancel() or asyncio.sleep(LONG))
            transaction.on_commit(note)

        seen, loop = [], asyncio.get_running_loop()
        with interrupting(triumvir_cluster, lambda: loop.call_soon_threadsafe(scope.cancel)) as (address, _):
            with anyio.CancelScope() as scope:
                await AsyncTriumvir([address] if place == "commit" else None).transact(work)
        assert (scope.cancelled_caught, seen) == (True, [1])

    asyncio.run(main())
