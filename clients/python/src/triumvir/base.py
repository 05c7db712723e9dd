"""What the clients for threads and for asyncio have in common: their settings, and the end of a transaction."""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Sequence
from contextlib import AbstractContextManager, suppress

from .attempts import Attempts
from .credentials import Credentials
from .drivers.inbox import count_abort
from .errors import Conflict, Error, Refused, Unavailable, Unknown
from .exchange import ABORT_PATIENCE, Cluster, Pause
from .ids import checked_id
from .sagas.release import release
from .sagas.requests import Requests
from .steps import Steps
from .transaction import Branches, Phase, State, around, inside

log = logging.getLogger("triumvir")

PHASES: dict[str, Phase] = {"aborted": "aborted", "committed": "committed", "expired": "unknown"}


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

        - `replicas`: the HTTP addresses of all replicas. By default those in the environment variable
          `TRIUMVIR_REPLICAS`, or those of `triumvir dev`.
        - `credentials`: the directory with the certificate of this application, if the cluster is encrypted. By
          default the one in `TRIUMVIR_CREDENTIALS`.
        - `retry_on`: errors after which `transact` does the work again, in addition to deadlocks, lock timeouts and
          lost connections.
        - `patience`: for how many seconds a call that fails is repeated.
        """
        self._cluster = Cluster(replicas, patience)
        self._sagas = Requests(self._cluster)
        self._credentials = Credentials(credentials)
        self._retry_on = tuple(retry_on)

    def independent(self) -> AbstractContextManager[None]:
        """A `with` block in which transactions commit by themselves, and do not join the one around it."""
        return inside(None)

    def _attempts(self) -> Attempts:
        return Attempts(self._cluster, self._retry_on)

    def _outer(self, *, can_wait: bool) -> Steps[Branches | None]:
        """The transaction to join. A task that starts while that commits learns its outcome first."""
        while (outer := around(self._cluster.replicas)) and outer._state.phase == "committing":
            if not can_wait and outer._state.runner[0] == threading.get_ident():
                break
            yield Pause(0.005)
        return outer

    def _new(self, first_attempt: str | None) -> Steps[Branches]:
        first_attempt = first_attempt and checked_id(first_attempt)
        txn = yield from self._cluster.draw()
        return Branches(txn, first_attempt or txn, _state=State(self._cluster.replicas))

    def _foreign(self, txn: str) -> Branches:
        txn = checked_id(txn)
        return Branches(txn, txn, _state=State(self._cluster.replicas, is_foreign=True))

    def _commit(self, transaction: Branches) -> Steps[None]:
        state = transaction._state
        state.seal()
        try:
            yield from self._start_sagas(transaction)
            yield from self._cluster.commit(transaction)
        except Error as error:
            state.phase = "unknown" if isinstance(error, Unknown) else "aborted"
            # After a conflict, the cluster has told the databases. Without an answer, it would not hear the abort.
            if isinstance(error, Conflict) or (isinstance(error, Unknown) and not error.answer):
                state.needs_abort = False
            has_rivals = state.once or state.starts
            if has_rivals and type(error) is Refused and error.answer.get("cause") and not error.participant:
                # Aborted on request: another delivery or start took this one for dead. A retry learns how that ends.
                if state.once:
                    count_abort(state.once[1])
                raise Conflict(str(error), error.answer) from None
            raise
        state.phase = "committed"

    def _start_sagas(self, transaction: Branches) -> Steps[None]:
        state = transaction._state
        for name, input in state.starts:
            state.may_be_bound = True
            try:
                saga = yield from self._sagas.start(name, input, transaction.id)
            except Unknown as error:
                raise Unavailable(f"nothing is committed: the start of {name} had no answer") from error
            if saga["transaction"] == transaction.id and not transaction.parts:
                # Only a request with `step` commits without parts.
                state.result = state.result or "null"

    def _give_up(self, transaction: Branches, error: BaseException) -> Steps[None]:
        """Lets the databases roll back what they have prepared. Without this they do it after 30 seconds."""
        state = transaction._state
        try:
            if state.phase in ("committing", "committed"):
                yield from self._find_outcome(transaction, error)
            elif state.may_be_bound or (state.needs_abort and (state.prepared or transaction.prepared())):
                with suppress(Error):
                    yield from self._abort(transaction, error)
        finally:
            for fate in state.fates:
                fate.is_rolled_back |= state.phase != "committed"

    def _find_outcome(self, transaction: Branches, error: BaseException) -> Steps[None]:
        """A cancellation or a signal has interrupted the commit."""
        state = transaction._state
        try:
            with suppress(Error):
                if state.phase == "committing":
                    state.phase = PHASES[(yield from self._abort(transaction, error))]
        finally:
            if state.phase == "committing":
                state.phase = "unknown"
            tell(error, transaction, "its commit was interrupted")

    def _call_hooks(self, transaction: Branches) -> Steps[None]:
        try:
            for hook in transaction._state.hooks:
                yield hook()
        except BaseException as error:
            tell(error, transaction, "a function for on_commit has failed")
            raise

    def _abort(self, transaction: Branches, error: BaseException) -> Steps[str]:
        state = transaction._state
        own, step = state.prepared, release(state, error) if state.step_millis else None
        # If this word is lost, the work is done again.
        patience = self._cluster.patience if step and "stuck" in step else ABORT_PATIENCE
        named = sorted({*own, *transaction.prepared()})
        try:
            return (yield from self._cluster.abort(transaction.id, named, patience, step))
        except Refused:
            if len(named) == len(own):
                raise
        # One of the names that were given to `add` may be wrong.
        return (yield from self._cluster.abort(transaction.id, own, patience, step))


def tell(error: BaseException, transaction: Branches, what: str) -> None:
    """Adds the id and the outcome to an error that does not mean that nothing is committed, and logs them."""
    outcome = transaction._state.phase
    note = f"the outcome of transaction {transaction.id} is {outcome}: {what}"
    log.warning("%s", note)
    vars(error).update(triumvir_id=transaction.id, triumvir_outcome=outcome)
    # `add_note`, also before Python 3.11.
    vars(error).setdefault("__notes__", []).append(note)
