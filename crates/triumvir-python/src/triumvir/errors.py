"""The errors that an application can get from this package."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any


class Error(Exception):
    """The base of all errors of this package."""


class NotPrepared(Error):
    """The database has prepared nothing, because a statement of the work had failed before."""


class Unavailable(Error):
    """No replica answers. Nothing has happened: the work had not begun."""


class Unknown(Error):
    """The transaction may be committed: no replica has answered in time, or the answer leaves it open.

    Before you do the same work again, ask `Triumvir.abort(error.id)` how the transaction ended.
    """

    def __init__(self, message: str = "", answer: Mapping[str, Any] | None = None, *, id: str = "") -> None:
        super().__init__(message)
        self.id = id
        """The id of the transaction."""
        self.answer: Mapping[str, Any] = answer or {}
        """The final answer of the cluster. It is empty if none came."""

    def __str__(self) -> str:
        message = super().__str__()
        return f"transaction {self.id} may be committed: {message}" if self.id else message


class Refused(Error):
    """The cluster refuses the request, and would refuse the same work again."""

    def __init__(self, message: str, answer: Mapping[str, Any] | None = None) -> None:
        super().__init__(message)
        self.answer: Mapping[str, Any] = answer or {}
        """The whole answer of the cluster, as docs/applications.md describes it."""
        cause = self.answer.get("cause") or {}
        self.participant: str | None = cause.get("participant")
        """The participant that has refused its part, if it was one."""
        self.word: str | None = cause.get("word")
        """The participant's word for the reason, such as `no-money`."""
        self.reason: str = cause.get("text") or message
        """What to tell a user."""


class Conflict(Refused):
    """The transaction is aborted. The same work may succeed in a new one."""
