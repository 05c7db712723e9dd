"""The errors that an application can get from this package."""

from collections.abc import Mapping, Sequence
from typing import Any

# The code with which the cluster refuses a caller: its token has expired, it is revoked, or it lacks a permission.
DENIED = "TV0053"


class Error(Exception):
    """The base of all errors of this package."""

    reason_code: str | None = None
    """The cluster's word for the problem, such as `other-input`. Later releases may add words."""


class NotPrepared(Error):
    """Nothing is committed, because of a mistake in the work. The message names it."""


class AlreadyDone(Error):
    """A committed transaction has handled the message of `once`. This one commits nothing. Acknowledge the message."""

    def __init__(self, consumer: str = "", id: str = "") -> None:
        super().__init__(consumer, id)

    def __str__(self) -> str:
        return "{} has handled the message {} already".format(*self.args)


class Terminated(Error):
    """An operator has ended the saga where it was. It is neither done nor undone."""


class Interrupted(Error):
    """The attempt was taken back, its saga is to be undone, or its worker is stopping. Let it end the call."""


class Unavailable(Error):
    """No replica answers, or a participant is away. Nothing is committed."""

    def __init__(self, *args: object, participants: Sequence[str] = ()) -> None:
        super().__init__(*args)
        self.participants = list(participants)
        """The participants of the work, if one of them is away."""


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
        self.reason_code = self.answer.get("reason")

    def __str__(self) -> str:
        message = super().__str__()
        return f"transaction {self.id} may be committed: {message}" if self.id else message


class Refused(Error):
    """The cluster refuses the request, and would refuse the same work again.

    A step of a saga raises `Refused("why")` to undo the saga.
    """

    # The package's own always have an `answer`, if only an empty one. They undo no saga.
    _is_ours = False

    def __init__(self, message: str, answer: Mapping[str, Any] | None = None) -> None:
        super().__init__(message)
        self._is_ours = answer is not None
        self.answer: Mapping[str, Any] = answer or {}
        """The whole answer of the cluster, as docs/use/http.md describes it."""
        self.code: str | None = self.answer.get("code")
        """The cluster's error code, such as `TV0064`."""
        self.reason_code = self.answer.get("reason")
        cause = self.answer.get("cause") or {}
        self.participant: str | None = cause.get("participant")
        """The participant that has refused its part, if it was one."""
        self.word: str | None = cause.get("word")
        """The participant's word for the reason, such as `no-money`."""
        self.reason: str = cause.get("text") or message
        """What to tell a user."""


class Conflict(Refused):
    """The transaction is aborted. The same work may succeed in a new one."""


class Malformed(Refused, ValueError):
    """An id, a name or a value that the cluster would refuse."""
