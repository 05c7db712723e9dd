"""Limits the sessions that MariaDB or MySQL keeps for its standby server after their callers have given up."""

from ..errors import Conflict
from ..steps import Steps
from .identity import Ask

WAITING_MAX = 16
# Each user sees their own sessions.
WAITING = (
    "SELECT count(*) FROM information_schema.processlist "
    "WHERE id IN ({}) AND id <> connection_id() AND info REGEXP 'XA PREPARE|COMMIT'"
)

# The numbers of the sessions that may still wait, by participant.
sessions: dict[str, set[int]] = {}


def admit(participant: str, connection: object, ask: Ask) -> Steps[int | None]:
    """Returns the session's number, unless too many wait. It asks this session, so a new primary is used at once."""
    if not hasattr(connection, "thread_id"):
        return None
    if len(known := {*sessions.get(participant, ())}) >= WAITING_MAX:
        count = int((yield from ask(WAITING.format(",".join(map(str, known))))))
        if count >= WAITING_MAX:
            raise Conflict(
                f"{participant}: no work begins while {count} commits that were given up still wait at the server. "
                "Check its semi-synchronous replica"
            )
        if not count:
            sessions[participant] -= known
    return int(connection.thread_id())


def add(participant: str, number: int | None) -> None:
    if number:
        sessions.setdefault(participant, set()).add(number)
