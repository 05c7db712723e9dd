"""Runs blocking calls beside the caller.

`ThreadPoolExecutor` does not serve: it takes no work once the main thread has ended, its threads are lost in a fork,
and the end of the program would wait for a request to a silent replica.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from concurrent.futures import Future
from queue import SimpleQueue
from typing import Any, TypeVar

T = TypeVar("T")
Job = tuple[Callable[[], Any], "Future[Any]"]

IDLE_MAX = 64
# The queue of each thread that has no work.
_idle: list[SimpleQueue[Job]] = []
os.register_at_fork(after_in_child=_idle.clear)


def submit(call: Callable[[], T]) -> Future[T]:
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()
    try:
        jobs = _idle.pop()
    except IndexError:
        jobs = SimpleQueue()
        try:
            threading.Thread(target=serve, args=[jobs], name="triumvir", daemon=True).start()
        except RuntimeError:
            # The interpreter is shutting down.
            perform(call, future)
    jobs.put((call, future))
    return future


def serve(jobs: SimpleQueue[Job]) -> None:
    while True:
        perform(*jobs.get())
        if len(_idle) >= IDLE_MAX:
            return
        _idle.append(jobs)


def perform(call: Callable[[], T], future: Future[T]) -> None:
    try:
        result = call()
    except BaseException as error:
        future.set_exception(error)
    else:
        future.set_result(result)
