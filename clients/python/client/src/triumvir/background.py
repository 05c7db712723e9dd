"""Runs blocking calls beside the caller.

`ThreadPoolExecutor` does not serve: it takes no work once the main thread has ended, its threads are lost in a fork,
and the end of the program would wait for a request to a silent replica.
"""

import os
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial

# For how many seconds a thread waits for more work.
IDLE_SECONDS = 5.0


class Worker:
    def __init__(self, job: Callable[[], None]) -> None:
        self.jobs = [job]
        # gevent and eventlet replace `threading`, perhaps after this import. A `SimpleQueue` would stop their process.
        self.wake = threading.Lock()
        self.wake.acquire()

    def serve(self) -> None:
        while True:
            self.jobs.pop()()
            _idle.append(self)
            if not self.wake.acquire(timeout=IDLE_SECONDS):
                with suppress(ValueError):
                    _idle.remove(self)
                    return
                # It was just chosen for a job.
                self.wake.acquire()


_idle: list[Worker] = []
os.register_at_fork(after_in_child=_idle.clear)


def submit[T](call: Callable[[], T]) -> Future[T]:
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()
    job = partial(perform, call, future)
    if sys.is_finalizing():
        # No other thread runs any more.
        job()
        return future
    try:
        worker = _idle.pop()
    except IndexError:
        try:
            threading.Thread(target=Worker(job).serve, name="triumvir", daemon=True).start()
        except RuntimeError:
            # The interpreter is shutting down, or the system allows no more threads.
            job()
    else:
        worker.jobs.append(job)
        worker.wake.release()
    return future


def perform[T](call: Callable[[], T], future: Future[T]) -> None:
    try:
        result = call()
    except BaseException as error:
        future.set_exception(error)
    else:
        future.set_result(result)
