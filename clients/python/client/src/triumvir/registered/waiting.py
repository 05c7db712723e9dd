"""Keeps a connection in its pool's count while MariaDB or MySQL waits for the standby server.

The server keeps such a session even if its client has gone. With asyncio, each timeout would leave one more behind.
"""

import asyncio
import inspect
import re
from contextlib import suppress
from typing import Any

from ..steps import Steps, run_async, spawn

MAY_WAIT = re.compile(r"\b(COMMIT|XA PREPARE)\b")
# For how many seconds the caller waits after a cancellation, so that its abort does not overtake a healthy PREPARE.
GRACE = 1.0
# After so many seconds the connection is closed, because the network may be dead.
PATIENCE = 600.0


class Waiting:
    """That of one connection."""

    def __init__(self) -> None:
        self.left: asyncio.Future[Any] | None = None
        """The statement whose caller was cancelled."""

    def shielded(self, returned: Any) -> Any:
        """Takes what `Driver.execute` has returned."""
        return self._shield(returned) if inspect.isawaitable(returned) else returned

    async def _shield(self, returned: Any) -> Any:
        running = spawn(returned)
        try:
            return await asyncio.shield(running)
        except asyncio.CancelledError:
            self.left = running
            raise

    def then(self, release: Steps[None]) -> Steps[None]:
        """Runs the steps when no statement is left, if necessary in the background."""

        async def later(left: asyncio.Future[Any]) -> None:
            try:
                with suppress(Exception):
                    await asyncio.wait_for(left, PATIENCE)
            finally:
                await run_async(release)

        if self.left:
            yield asyncio.wait([spawn(later(self.left))], timeout=GRACE)
        else:
            yield from release
