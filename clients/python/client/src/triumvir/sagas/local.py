"""The course of an attempt at a local step, as in docs/internals/local-steps.md."""

import logging
import sys
from collections.abc import Callable, Collection
from typing import Any

from ..base import Client
from ..errors import Refused
from ..registered import sources
from ..registered.block import Block
from ..registered.held import abandon_all, flush_all
from ..registered.local import LocalHeld
from ..steps import Pause, Steps
from ..transactions.context import inside
from ..transactions.release import reason, refusal
from ..transactions.terms import Terms
from .attempt import Attempt
from .markers import Database, Marker

log = logging.getLogger("triumvir")

# The most batches of one sweep, and the pause after each, in which the steps have the pool.
BATCHES_MAX = 1000
BATCH_PAUSE = 0.02
# For so many attempts at one database, a worker keeps the hooks. Another worker may have found their markers.
IN_DOUBT_MAX = 1000
LEAKED = "the function has ended the transaction, by a commit, a rollback or a change of the schema"


def database(client: Client, name: str, is_async: bool) -> Database:
    """One that is registered with the client, or an alias of Django."""
    if name in client._databases:
        return Database(name, client._databases[name], sources.connect, client._sagas, is_async)
    if "triumvir.django" in sys.modules:
        from ..django import local

        if local.is_alias(client, name):
            alias = Database(local.name_of(name), name, local.connect, client._sagas, is_async)
            alias.participant = local.participant_of(name)
            return alias
    raise ValueError(f"{name} has a local step, but is not registered: give the client `databases={{{name!r}: …}}`")


def allow_runs(databases: Collection[Database]) -> bool:
    """Whether a worker with these databases may go through several steps without a report. That needs real markers."""
    return bool(databases) and all(one.writes_markers for one in databases)


def perform(database: Database, attempt: Attempt, work: Callable[[Block], Any]) -> Steps[None]:
    """Gives the attempt its result, or raises what is to be reported. `work` calls the function in the block."""
    with inside(None):
        yield from database.set_up(attempt)
        marker = (yield from database.read(attempt)) if attempt.claim["failures"] else None
        if not marker:
            try:
                if (close := attempt.claim["local"].get("close")) is not None:
                    raise Refused(close)
                return (yield from transact(database, attempt, work))
            except Exception as error:
                if attempt.state.databases.leak:
                    raise
                if not (marker := (yield from settle(database, attempt, error))):
                    attempt.state.retry.conflict = attempt.work._state.retry.conflict
                    raise
    if marker.is_refused:
        raise Refused(marker.value)
    attempt.work._state.after.endings += database.in_doubt.pop((attempt.claim["key"], marker.at_millis), [])
    attempt.found(marker.value)


def transact(database: Database, attempt: Attempt, work: Callable[[Block], Any]) -> Steps[None]:
    state = attempt.work._state
    state.databases.local = database.name
    try:
        with inside(attempt.work):
            yield work(
                Block(Terms(attempt.work, database.name, None, False), database.hold, is_async=database.is_async)
            )
        if not (state.failure or state.running):
            yield from flush_all(state)
        state.seal()
        yield from database.commit(state.databases.held[database.name], attempt, Marker(False, attempt.marker))
    except BaseException as error:
        if state.phase != "committed":
            state.phase = "unknown" if state.phase == "committing" else "aborted"
            for fate in state.databases.fates:
                fate.is_rolled_back = True
        yield from abandon_all(state)
        if isinstance(held := state.databases.held.get(database.name), LocalHeld) and held.has_leaked(error):
            attempt.state.databases.leak = f"{database.name}: {LEAKED}"
        if state.phase == "unknown" and (hooks := state.after.events + state.after.hooks):
            database.in_doubt[attempt.claim["key"], int(attempt.claim["local"]["at_millis"])] = hooks
            if len(database.in_doubt) > IN_DOUBT_MAX:
                database.in_doubt.popitem(last=False)
        raise


def settle(database: Database, attempt: Attempt, error: Exception) -> Steps[Marker | None]:
    """After a failure or a refusal: the marker of another attempt, or `None` if the error itself is to be reported."""
    # An error of the database says nothing about the result.
    has_wrong_result, attempt.state.step.has_wrong_result = attempt.state.step.has_wrong_result, False
    refused = None if attempt.work._state.retry.conflict else refusal(error)
    if not (refused and attempt.claim["local"]["refusal_undoes"]):
        marker = yield from database.read(attempt)
        attempt.state.step.has_wrong_result = has_wrong_result and not marker
        return marker
    try:
        yield from database.refuse(attempt, reason(str(refused)))
    except Exception:
        if marker := (yield from database.read(attempt)):
            return marker
        raise
    return None


def sweep(database: Database, attempt: Attempt, is_stopping: Callable[[], bool]) -> Steps[None]:
    try:
        for _ in range(BATCHES_MAX):
            if not (yield from database.delete_expired(attempt)) or is_stopping():
                return
            yield Pause(BATCH_PAUSE)
    except Exception as error:
        log.warning("%s: the expired rows of triumvir_step could not be deleted: %s", database.name, error)
