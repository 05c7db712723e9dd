"""Finds out whether a connection leads to the database that the cluster knows under the participant's name.

Work in any other database would stay prepared for ever, and a local step would miss its marker there.
"""

from collections.abc import Callable
from typing import Any

from ..causes import has_code
from ..cluster.exchange import Database
from ..errors import NotPrepared
from ..steps import Steps
from ..transactions.terms import Terms
from .drivers import session_of

type Ask = Callable[[str], Steps[Any]]
# The errors that say that a privilege is missing.
DENIED = ("42501", 1044, 1142, 1143, 1227, 1370)

# The sessions that have passed, with their participants, and whether that was the weaker check of a local step.
passed: set[tuple[object, ...]] = set()
PASSED_MAX = 10_000


def is_mariadb(connection: Any, ask: Ask) -> Steps[bool]:
    method = getattr(connection, "get_server_info", None)
    return "MariaDB" in (method() if method else (yield from ask("SELECT version()")))


def is_denied(error: BaseException) -> bool:
    return has_code(error, *DENIED)


def verify(terms: Terms, connection: Any, ask: Ask) -> Steps[bool]:
    """Raises `NotPrepared` for another database. Returns whether it has had to ask the connection."""
    return compare(terms.participant, terms.state.cluster.check, connection, ask)


def accepted(database: Database, is_local: bool) -> tuple[str | None, ...]:
    """Returns the results of the query that pass, or none if there is no check."""
    if not database.query:
        return ()
    if is_local:
        return (database.identity, database.local) if database.local else ()
    return (database.identity,)


def compare(
    name: str, look_up: Callable[..., Steps[Database]], connection: Any, ask: Ask, *, is_local: bool = False
) -> Steps[bool]:
    """Does the work of `verify`. `look_up` asks the cluster about the participant."""
    database = yield from look_up(name)
    session = session_of(connection)
    if not database.query or not accepted(database, is_local) or (name, database, session, is_local) in passed:
        return False
    try:
        found = yield from ask(database.query)
    except Exception as error:
        if not is_denied(error):
            raise
        # The cluster may have been upgraded, and have another query for the next transaction.
        yield from look_up(name, again=True)
        raise NotPrepared(
            f"{name}: this user may not check that its connection leads to the participant's database. "
            f"Grant the right, or upgrade the cluster: {error}"
        ) from error
    if found not in accepted(database, is_local):
        # The database may have moved.
        database = yield from look_up(name, again=True)
    if (results := accepted(database, is_local)) and found not in results:
        hidden = ", and that its user may insert into triumvir_branch: the server hides the table otherwise"
        in_test = ". In a test, use `triumvir.testing.Fake`, or a cluster on the test databases"
        raise NotPrepared(
            f"the connection for {name} leads to another database than the cluster's {name}: it reaches "
            f"{found or 'no database'}, and the cluster {database.identity}. Check its URL"
            + (hidden if not is_local and "no table triumvir_branch" in (found or "") else "")
            + (in_test if "test_" in (found or "") else "")
        )
    if len(passed) >= PASSED_MAX:
        passed.clear()
    if session:
        passed.add((name, database, session, is_local))
    return True
