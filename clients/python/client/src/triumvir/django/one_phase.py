"""A one-phase commit at the end of the outermost block, while Django's blocks on the connections are still open."""

from collections.abc import Sequence
from contextlib import AbstractContextManager, suppress
from typing import Any

from ..borrowed.branch import Branch
from ..borrowed.postgres import Postgres
from ..one_phase.choice import choose
from ..one_phase.table import CommitTable
from ..sql import abandoned
from ..steps import Steps, run
from ..transactions.branches import Branches
from ..transactions.terms import Terms


class Alias:
    """The branch on one of Django's connections, as a `Candidate`."""

    def __init__(self, connection: Any, branch: Branch, table: CommitTable, table_name: str | None) -> None:
        self.connection, self.branch, self.table, self.table_name = connection, branch, table, table_name
        self.terms: Terms = branch.terms
        self.kind, self.sql = branch.kind, branch.sql

    def ask(self, statement: str) -> Steps[str | None]:
        return self.branch.ask(statement)

    def driver_connection(self) -> Any:
        return self.branch.driver_connection()

    def ending(self) -> AbstractContextManager[object]:
        wrapping: AbstractContextManager[object] = self.connection.wrap_database_errors
        return wrapping

    def stop(self) -> Steps[None]:
        yield from ()
        self.branch.check()
        self.branch.is_ending = True

    def close_guard(self) -> Steps[list[str]]:
        yield from self.branch.check_work()
        return self.branch.sql.last[:1]

    def send(self, statements: list[str]) -> Steps[None]:
        for statement in statements:
            yield from self.ask(statement)

    def commit_after(self, statements: list[str]) -> Steps[None]:
        assert isinstance(self.branch, Postgres)
        return self.branch.finish([*statements, *self.branch.unfence, "COMMIT"])

    def release(self) -> Steps[None]:
        self.branch.is_open = False
        return self.branch.abandon()

    def abandon(self) -> Steps[None]:
        return self.branch.abandon()

    def discard(self) -> Steps[None]:
        """Django learns of it when its block ends. Before that, query caches would take it for a rollback."""
        abandoned.add(self.terms.participant, self.branch.number)
        yield from self.release()
        with suppress(Exception):
            yield from self.branch.discard()


def commit(transaction: Branches, aliases: Sequence[Alias]) -> bool:
    """Returns false if the transaction needs the cluster. Raises only if nothing is committed."""
    state = transaction._state
    assert state.one_phase
    state.seal(besides={one.terms.participant for one in aliases})
    try:
        chosen = run(choose(transaction, aliases))
    except BaseException:
        state.phase = "aborted"
        raise
    if not chosen:
        state.phase = "open"
        return False
    for one in aliases:
        one.branch.terms.is_one_phase = True
    try:
        run(chosen.run())
    except BaseException as error:
        run(chosen.recover())
        if state.phase == "aborted":
            raise
        # Query caches must invalidate, so Django's blocks end without it.
        state.one_phase.late_error = error
    return True
