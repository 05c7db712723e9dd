"""Registers the databases of Flask-SQLAlchemy, so that `db.session` and `Model.query` work in their blocks.

triumvir = Triumvir(databases={"orders": database(db), "stock": database(db, "stock")})
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from sqlalchemy import event
from sqlalchemy.orm import Session

from .registered.alchemy import HeldSession, LendingMaker, watched_engine

__all__ = ["database"]

OUTSIDE = (
    "the `db.session` from before the block has changes that are not part of the transaction. Commit them first, and "
    "inside the block, change only objects that were loaded or merged there"
)


def database(db: Any, bind_key: str | None = None) -> object:
    """What to register for the default database of the extension `db`, or for a key of SQLALCHEMY_BINDS.

    Inside a block at that database, `db.session` is the session that the block hands out.
    """
    return Bind(db, bind_key)


class Bind(LendingMaker):
    """Its engine is that of the current application."""

    def __init__(self, db: Any, key: str | None) -> None:
        self._db, self._key, usual = db, key, db.session.session_factory

        def get_bind(session: Any, *args: Any, **options: Any) -> Any:
            """The extension chooses among its engines, and ignores the connection that a session is bound to."""
            chosen = usual.class_.get_bind(session, *args, **options)
            return session.bind if chosen is session.bind.engine else chosen

        self.class_ = type(usual.class_.__name__, (usual.class_,), {"get_bind": get_bind})

    @property
    def kw(self) -> dict[str, Any]:  # type: ignore[override]
        return {**self._db.session.session_factory.kw, "bind": self._db.engines[self._key]}

    def watch(self, participant: str) -> None:
        event.listen(self._db.session, "after_transaction_create", lambda *_: watched_engine(participant, self))

    @contextmanager
    def lending(self, session: Session, note: Callable[[str], None]) -> Iterator[None]:
        # The block may be cleaned up outside its application context.
        sessions, scope = self._db.session.registry.registry, self._db.session.registry.scopefunc()
        before = sessions.get(scope)
        sessions[scope] = session
        try:
            yield
        finally:
            if sessions.get(scope) is session:
                del sessions[scope]
            if before is not None:
                sessions.setdefault(scope, before)
                # The session of a block around this one is flushed with its transaction.
                if not isinstance(before, HeldSession) and (before.new or before.dirty or before.deleted):
                    note(OUTSIDE)
