"""What a one-phase commit needs from a branch."""

from contextlib import AbstractContextManager
from typing import Protocol

from ..sql import Sql
from ..sql.standby import Session
from ..steps import Steps
from ..transactions.terms import Terms
from .table import CommitTable


class Candidate(Session, Protocol):
    """A branch that has begun without the cluster, and can still be prepared."""

    terms: Terms
    sql: Sql
    table: CommitTable
    table_name: str | None
    """`None` if the database lacks the table."""

    def ending(self) -> AbstractContextManager[object]:
        """Goes around the statements at its end, and gives their errors the form that those of a PREPARE have."""

    def stop(self) -> Steps[None]:
        """The application sends no more statements. Raises `NotPrepared` unless its work is whole."""

    def close_guard(self) -> Steps[list[str]]:
        """Returns the statements that end the guard in PostgreSQL. They fail if the work was rolled back."""

    def send(self, statements: list[str]) -> Steps[None]: ...

    def commit_after(self, statements: list[str]) -> Steps[None]:
        """Sends the statements and COMMIT to PostgreSQL, in one round trip if the driver can."""

    def release(self) -> Steps[None]:
        """After the commit, restores the connection. Like the next two methods, it hides the connection's errors."""

    def abandon(self) -> Steps[None]:
        """Rolls back."""

    def discard(self) -> Steps[None]:
        """Closes the connection."""
