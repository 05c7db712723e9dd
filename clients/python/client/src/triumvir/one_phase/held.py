"""The branch at a registered database, for a client that commits in one phase."""

from contextlib import AbstractContextManager

from ..registered.held import Held
from ..steps import Steps
from ..transactions.terms import Terms
from .table import CommitTable


class OnePhaseHeld(Held):
    """A `Candidate`."""

    def __init__(self, terms: Terms, table: CommitTable) -> None:
        super().__init__(terms, table.source, table.connect)
        self.table = table
        self.table_name: str | None = None

    def find_kind(self) -> Steps[str]:
        self.table_name = yield from self.table.set_up(self.state)
        return self.table.kind

    def verify(self) -> Steps[bool]:
        """Only a transaction that needs the cluster does that, at its end."""
        yield from ()
        return False

    def ending(self) -> AbstractContextManager[object]:
        return self.own_errors(is_ending=True)

    def stop(self) -> Steps[None]:
        yield from self.take_mutex()
        try:
            self.watch.check_whole()
            yield from self.watch.reach_pooler()
            self.has_ended = True
        finally:
            self.mutex.release()

    def close_guard(self) -> Steps[list[str]]:
        yield from ()
        return self.closing()

    def commit_after(self, statements: list[str]) -> Steps[None]:
        return self.send([*statements, *self.postgres_commit()])

    def release(self) -> Steps[None]:
        # Only a PREPARE would tie the work to the session.
        self.must_close = False
        return self.let_go_committed()

    def discard(self) -> Steps[None]:
        self.is_reset = self.is_spent = True
        return self.give_back()
