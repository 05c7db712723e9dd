"""What the clients for threads and for asyncio have in common."""

from __future__ import annotations

import os
from collections.abc import Sequence

from .attempts import Attempts
from .credentials import Credentials
from .errors import Conflict, Unknown
from .exchange import Branches, Cluster


class Client:
    """The settings of a client."""

    def __init__(
        self,
        replicas: Sequence[str] | None = None,
        credentials: str | os.PathLike[str] | None = None,
        *,
        retry_on: Sequence[type[Exception]] = (),
        patience: float = 60.0,
    ) -> None:
        """Connects to a cluster as soon as the client is used.

        - `replicas`: the HTTP addresses of all replicas. By default those in the environment variable `REPLICAS`,
          or those of `triumvir dev`.
        - `credentials`: the folder with the certificate of this application, if the cluster is encrypted. By default
          the one in `CREDENTIALS`.
        - `retry_on`: errors after which `transact` does the work again, in addition to deadlocks, lock timeouts and
          lost connections.
        - `patience`: for how many seconds a call that fails is repeated.
        """
        self._cluster = Cluster(replicas, patience)
        self._credentials = Credentials(credentials)
        self._retry_on = tuple(retry_on)

    def _attempts(self) -> Attempts:
        return Attempts(self._cluster.patience, self._retry_on)


def to_undo(transaction: Branches, error: BaseException) -> list[str]:
    """The participants that must be told to undo their work. The cluster itself tells them after a `Conflict`."""
    unanswered = isinstance(error, Unknown) and not error.answer
    return [] if unanswered or isinstance(error, (Conflict, GeneratorExit)) else transaction.prepared()
