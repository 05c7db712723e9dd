"""An attempt that goes through several local steps and reports once, as in docs/internals/local-steps.md."""

import functools
import json
import logging
import threading
import time
from collections import deque

from .. import background, steps
from ..cluster.data import Document
from ..cluster.requests import Requests
from ..errors import Error

log = logging.getLogger("triumvir")


class Run:
    """What the steps of such an attempt share."""

    def __init__(self, claim: Document) -> None:
        self.id: str = claim["id"]
        self.due: float = time.monotonic() + claim["local"]["ahead_millis"] / 1000
        """From this time on, it begins no further step."""
        self.is_reported = False
        # A function may change its input and its results, so each step decodes its own.
        self._claim = json.dumps(claim)
        self._passed: list[str] = []
        self._mutex = threading.Lock()

    def go_on(self, result: str) -> Document | None:
        """Passes the current step with the JSON of its marker. Returns the claim of the next one, unless it ends."""
        claim: Document = json.loads(self._claim)
        ahead = claim["local"].pop("ahead")
        with self._mutex:
            if self.is_reported or len(self._passed) == len(ahead) or time.monotonic() >= self.due:
                return None
            self._passed.append(result)
        for text, following in zip(self._passed, ahead):
            claim["results"][claim["step"]] = json.loads(text)
            claim.update(step=following["step"], key=following["key"], visit=1, progress=None)
            claim["local"]["refusal_undoes"] = following["refusal_undoes"]
        return claim

    def report(self) -> str:
        """Returns the JSON of the field `passed`. No step follows after this, so all requests have the same."""
        with self._mutex:
            self.is_reported = True
            return f"[{','.join(self._passed)}]"


class Reporter:
    """Reports the runs of a worker whose time ends during a step. One thread waits for all, also with asyncio."""

    def __init__(self, requests: Requests, kind: str) -> None:
        self._requests, self._kind = requests, kind
        # The cluster gives each run the same time, so the first one is due first.
        self._runs: deque[Run] = deque()
        self._mutex = threading.Lock()

    def watch(self, run: Run) -> None:
        with self._mutex:
            was_idle = not self._runs
            self._runs.append(run)
        if was_idle:
            background.submit(self._serve)

    def _serve(self) -> None:
        while True:
            run = self._runs[0]
            if not run.is_reported:
                time.sleep(max(0, run.due - time.monotonic()))
            if not run.is_reported:
                background.submit(functools.partial(self._send, run.id, run.report()))
            with self._mutex:
                self._runs.popleft()
                if not self._runs:
                    return

    def _send(self, attempt: str, passed: str) -> None:
        try:
            steps.run(self._requests.passed(self._kind, attempt, passed))
        except Error as error:
            log.debug("the worker for %s could not report a run: %s", self._kind, error)
