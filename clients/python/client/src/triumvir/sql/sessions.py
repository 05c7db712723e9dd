"""The marks for SQLAlchemy's sessions, which send SAVEPOINT only with their next statement."""

from typing import Any

from sqlalchemy import event
from sqlalchemy.orm import Session

from ..transactions.marks import Addition, Mark
from ..transactions.terms import Terms

AMBIGUOUS = (
    "the session has rolled back changes that were uncommitted when a start, a signal or a part was added, which may "
    "belong to them. Add it after `commit()` or `rollback()`, or put both into `begin_nested()`"
)


class SessionMark:
    """For a session's `rollback()`. It takes nothing back, because the application has not said what it covers."""

    def __init__(self, session: Session, terms: Terms) -> None:
        self._session, self._terms = session, terms
        self._additions: list[Addition] = []
        self.participant, self.has_changes = terms.participant, False
        terms.state.databases.session_marks[id(self)] = self

    def note(self, addition: Addition) -> None:
        session = self._session
        if self.has_changes or session.new or session.deleted or session.identity_map.check_modified():
            self.has_changes = True
            self._additions.append(addition)

    def roll_back(self) -> None:
        if not all(one.is_taken_back for one in self._additions):
            self._terms.state.doom(f"{self.participant}: {AMBIGUOUS}")


def mark(transaction: Any, terms: Terms) -> None:
    if transaction.nested:
        transaction.triumvir_mark = Mark(terms.state, terms.participant)


@event.listens_for(Session, "after_rollback")
def rolled_back(session: Session) -> None:
    if found := getattr(session.get_nested_transaction() or session.get_transaction(), "triumvir_mark", None):
        found.roll_back()
