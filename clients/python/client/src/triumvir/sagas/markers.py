"""The table `triumvir_step` at the database of local steps, as in docs/internals/local-steps.md.

The cluster hands out the SQL.
"""

from collections import OrderedDict
from collections.abc import Callable
from typing import Any, NamedTuple

from ..causes import causes, has_code, is_unique_violation
from ..cluster.requests import Requests
from ..errors import Conflict, NotPrepared
from ..registered.driver import Driver
from ..registered.held import Held
from ..registered.local import LocalHeld
from ..registered.markers import NOT_NULL, Errand, Table
from ..sql.identity import is_denied
from ..steps import Steps
from ..transactions.state import SagaStep, State
from ..transactions.terms import Terms
from .attempt import Attempt

TAKEN = "another attempt has written the marker of this step"


class Marker(NamedTuple):
    is_refused: bool
    value: str
    """The result as JSON, the result with a choice, or the reason of the refusal."""
    at_millis: int = 0
    """In one that was read: the time of the attempt that has written it."""


class Database(Table):
    """One for each worker. A test that is rolled back has its own."""

    subject = "this step"
    writes_markers = True

    def __init__(
        self, name: str, source: Any, connect: Callable[[Held], Steps[Driver]], requests: Requests, is_async: bool
    ) -> None:
        super().__init__(name, source, connect, is_async)
        self.requests = requests
        self.participant: str | None = name
        """The name under which the cluster may know this database."""
        self.in_doubt: OrderedDict[tuple[str, int], list[Callable[[], object]]] = OrderedDict()
        """The hooks of the attempts whose COMMIT may have succeeded, by the key and the time in their marker."""

    def hold(self, terms: Terms) -> Held:
        held = super().hold(terms)
        assert isinstance(held, LocalHeld)
        held.checked_as = self.participant
        return held

    def set_up(self, attempt: Attempt) -> Steps[str]:
        """Finds or creates the table."""
        self.sql = yield from self.requests.markers()
        return (yield from self._find_or_create(errand_of(attempt)))

    def missing(self, failure: Exception | None) -> Exception:
        advice = ". Create it in a migration, as docs/use/local-steps.md shows" * bool(failure and is_denied(failure))
        return NotPrepared(f"{self.name}: the table triumvir_step could not be created: {failure}{advice}")

    def commit(self, held: Held, attempt: Attempt, marker: Marker) -> Steps[None]:
        """Commits the work with its marker."""
        assert isinstance(held, LocalHeld)
        table, at, errand = self.table or "triumvir_step", int(attempt.claim["local"]["at_millis"]), errand_of(attempt)
        # For an attempt that is too old, the statement fails. So the COMMIT can follow in the same round trip.
        value, refused = marker.value.encode().hex(), int(marker.is_refused)
        insert = self.statement("insert", table, errand, value=value, refused=refused)

        def confirm() -> Steps[None]:
            # Behind a pooler, the same connection may lead to another server now.
            if parsed((yield from self._read(held, table, errand))) != marker._replace(at_millis=at):
                raise Conflict(f"{self.name}: the database has lost the commit of this step")

        try:
            yield from held.commit(insert, self.standby, confirm)
        except Exception as error:
            *_, cause = causes(error)
            # In PostgreSQL, the COMMIT checks the application's deferred constraints.
            is_ours = self.kind == "mariadb" or "triumvir_step" in str(cause)
            if is_ours and is_unique_violation(cause):
                raise Conflict(f"{self.name}: {TAKEN}") from None
            if is_ours and has_code(cause, *NOT_NULL):
                raise NotPrepared(f"{self.name}: by the database's clock, the attempt is more than a day old") from None
            raise

    def refuse(self, attempt: Attempt, reason: str) -> Steps[None]:
        """Commits the marker of a refusal."""

        def write(held: LocalHeld) -> Steps[None]:
            yield from held.start()
            yield from self.commit(held, attempt, Marker(True, reason))

        return self._alone(errand_of(attempt), write)

    def read(self, attempt: Attempt) -> Steps[Marker | None]:
        """Returns a marker only if it is durable."""
        table = yield from self.set_up(attempt)
        return parsed((yield from self._read_alone(table, errand_of(attempt))))

    def delete_expired(self, attempt: Attempt) -> Steps[bool]:
        """Deletes a batch of the markers of this kind. Returns whether there were any."""
        table = yield from self.set_up(attempt)
        return (yield from self._delete_expired(table, errand_of(attempt)))


def errand_of(attempt: Attempt) -> Errand:
    claim, local, state = attempt.claim, attempt.claim["local"], attempt.state
    values = {"id": claim["key"], "kind": attempt.kind, "saga": claim["saga"].encode().hex(), "step": claim["step"]}
    values.update(at_millis=local["at_millis"], before_millis=local["expired_before_millis"])
    return Errand(attempt.transaction.id, lambda: State(state.cluster, step=SagaStep(state.step.millis)), values)


def parsed(row: str | None) -> Marker | None:
    if not row:
        return None
    at, refused, value = row.split(",")
    return Marker(refused == "1", bytes.fromhex(value).decode(), int(at))
