"""The threads that run beside the caller."""

import signal
import subprocess
import sys
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from triumvir import background
from triumvir.steps import Together

AT_EXIT = """
from triumvir import background

class Late:
    def __del__(self, submit=background.submit, print=print):
        print(submit(lambda: "done").result())

background.submit(int).result()
late = Late()
"""


def test_an_idle_thread_ends(monkeypatch):
    monkeypatch.setattr(background, "IDLE_SECONDS", 0.001)
    background.submit(threading.current_thread).result().join()
    assert [background.submit(lambda n=n: n).result() for n in range(100)] == list(range(100))


def test_a_call_is_done_while_the_interpreter_ends():
    sources = Path(background.__file__).parents[1]
    assert subprocess.check_output([sys.executable, "-c", AT_EXIT], cwd=sources, timeout=90) == b"done\n"


def test_an_idle_thread_waits_in_the_way_that_gevent_has_chosen_after_the_import(monkeypatch):
    class Replaced(threading.Semaphore):
        def acquire(self, blocking=True, timeout=None):
            if timeout == background.IDLE_SECONDS:
                is_waiting.set()
            return super().acquire(blocking, timeout)

    is_waiting = threading.Event()
    monkeypatch.setattr(background, "_idle", [])
    monkeypatch.setattr(background, "threading", SimpleNamespace(Thread=threading.Thread, Lock=Replaced))
    background.submit(int).result()
    assert is_waiting.wait(90)


def test_a_signal_can_wait_for_the_steps_in_other_threads():
    def expire(*_):
        if not is_interrupted.is_set():
            is_interrupted.set()
            raise KeyboardInterrupt

    def first():
        yield has_begun.set()

    def second():
        yield has_begun.wait()
        # A signal that arrives just before the main thread blocks does not wake it.
        while not is_interrupted.is_set():
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
            is_interrupted.wait(0.1)
        # Only a caller that does not wait sets it.
        ended.append(has_left.wait(0.05))

    has_begun, is_interrupted, has_left, ended = threading.Event(), threading.Event(), threading.Event(), []
    signal.signal(signal.SIGUSR1, expire)
    with pytest.raises(KeyboardInterrupt):
        Together([first(), second()], is_patient=True).block()
    has_left.set()
    assert ended == [False]
