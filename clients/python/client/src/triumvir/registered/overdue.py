"""Takes the connections from a thread that hangs in a step. Its retries would wait for its locks, or drain the pool."""

from ..causes import has_code
from ..steps import Steps
from .bare import Bare
from .held import Held
from .sources import is_alchemy

# The error of mysqlclient while rows are still being read.
OUT_OF_SYNC = 2014


def take_away(held: Held) -> Steps[None]:
    """The transaction must be doomed: one that commits first changes its phase, and then looks for a failure."""
    if held.state.phase != "open":
        return
    held.has_ended = held.is_abandoned = True
    # Another library may be bound to its thread. A running statement ends by itself, and the next one is refused.
    if not (isinstance(held.driver, Bare) or is_alchemy(held.source)) or not held.mutex.acquire(blocking=False):
        return
    try:
        if held.driver and not (yield from is_reading(held)):
            # The function may have kept a cursor that the package does not see.
            held.watch.has_changed_session = True
            yield from held.let_go()
    finally:
        held.mutex.release()


def is_reading(held: Held) -> Steps[bool]:
    try:
        if held.kind == "mariadb":
            yield from held.ask(held.watch.idle())
    except Exception as error:
        return has_code(error, OUT_OF_SYNC)
    return False
