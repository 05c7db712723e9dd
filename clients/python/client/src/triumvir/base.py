"""What the clients for threads and for asyncio have in common: their settings, and the end of a transaction."""

import logging
import os
import threading
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from typing import Any

from .cluster.connections import Connections
from .cluster.credentials import Credentials
from .cluster.exchange import ABORT_PATIENCE, Cluster, Outcome
from .cluster.requests import Requests
from .errors import Conflict, Error, Refused, Unavailable, Unknown
from .ids import Clock, checked_id, checked_name, one_phase_id
from .one_phase.choice import choose
from .one_phase.held import OnePhaseHeld
from .one_phase.table import CommitTable
from .registered import carried, held, sources
from .registered.independent import independent, is_inside_work
from .sql.inbox import count_abort
from .steps import Pause, Steps
from .transactions.arguments import Arguments
from .transactions.attempts import Attempts
from .transactions.branches import Branches
from .transactions.context import Entry, around, check_joins
from .transactions.release import release, trace
from .transactions.state import PHASES, OnePhase, State
from .transactions.terms import Terms
from .transactions.turns import Turns

log = logging.getLogger("triumvir")


class Client:
    """The settings of a client."""

    _is_async = False
    _may_inherit = False
    """Whether a nested call joins from a thread that has only inherited a transaction without registered databases."""

    def __init__(
        self,
        replicas: Sequence[str] | None = None,
        credentials: str | os.PathLike[str] | None = None,
        *,
        token_file: str | os.PathLike[str] | None = None,
        databases: Mapping[str, Any] | None = None,
        retry_on: Sequence[type[Exception]] = (),
        patience: float = 60.0,
        one_phase: bool = False,
    ) -> None:
        """Connects to a cluster as soon as the client is used.

        - `replicas`: the HTTP addresses of all replicas. By default those in the environment variable
          `TRIUMVIR_REPLICAS`, or those of `triumvir dev`.
        - `credentials`: the directory with the certificate or the token of this application, if the cluster is
          encrypted. By default the one in `TRIUMVIR_CREDENTIALS`.
        - `token_file`: a file with a token, which is sent in place of a certificate. By default the one in
          `TRIUMVIR_TOKEN_FILE`.
        - `databases`: by participant, where `at` takes its connection from: a pool, an engine or a sessionmaker of
          SQLAlchemy, or a function that connects.
        - `retry_on`: errors after which `transact` does the work again, in addition to deadlocks, lock timeouts and
          lost connections.
        - `patience`: for how many seconds a call that fails is repeated.
        - `one_phase`: whether a transaction that writes to only one registered database commits without the cluster, as
          in docs/use/one-phase.md.
        """
        self._cluster = Cluster(replicas, patience, Connections(Credentials(credentials, token_file, replicas)))
        self._sagas = Requests(self._cluster)
        self._databases = {checked_name(name): sources.register(name, one) for name, one in (databases or {}).items()}
        self._cluster.known.update(self._databases)
        self._retry_on, self._one_phase = tuple(retry_on), one_phase
        self._tables: dict[str, CommitTable] = {}

    def independent(self) -> AbstractContextManager[None]:
        """A `with` block in which transactions commit by themselves, and do not join the one around it.

        If that one holds a connection of a registered database, and this block lasts longer than the `patience`, that
        one is rolled back, and this block ends with `Conflict`.
        """
        return independent()

    def close(self) -> None:
        """Closes the connections to the cluster. The next call opens new ones."""
        self._cluster.connections.close()

    def _attempts(self, work: object, *arguments: object) -> Attempts:
        turns = Turns(self._cluster, work, may_wait=not is_inside_work())
        return Attempts(self._cluster, self._retry_on, Arguments(work, arguments), turns)

    def _outer(self, *, can_wait: bool) -> Steps[Branches | None]:
        """The transaction to join. A task that starts while that commits learns its outcome first."""
        while (entry := (yield from self._around())) and entry.transaction._state.phase == "committing":
            if not can_wait and entry.transaction._state.runner[0] == threading.get_ident():
                break
            yield Pause(0.005)
        if not entry:
            return None
        check_joins(entry, may_inherit=self._may_inherit)
        return entry.transaction

    def _before_lone_start(self) -> None:
        """A saga is about to start outside any transaction. The client of a framework may warn of that."""

    def _around(self) -> Steps[Entry | None]:
        for entry in list(around()):
            if not isinstance(entry, Entry) or (yield from self._cluster.is_same(entry.transaction._state.cluster)):
                return entry
        return None

    def _state(self) -> State:
        return State(self._cluster, has_registered=bool(self._databases))

    def _may_skip_cluster(self) -> bool:
        """The fake and a test's outer transaction switch the setting off."""
        return self._one_phase

    def _new(self, first_attempt: str | None) -> Steps[Branches]:
        # The cluster would refuse the id of a one-phase commit.
        first = checked_id(first_attempt) if first_attempt and not one_phase_id(first_attempt) else None
        if self._may_skip_cluster():
            txn, state = self._cluster.guess(), self._state()
            state.one_phase = OnePhase(Clock(txn), is_id_read=bool(first_attempt))
        else:
            txn, state = (yield from self._cluster.draw()), self._state()
        # An earlier attempt may have failed because its PREPARE was slow.
        state.commit.may_be_prompt = not first_attempt
        return Branches(txn, first or txn, {}, {}, state)

    def _foreign(self, txn: str) -> Branches:
        txn, state = checked_id(txn), self._state()
        state.is_foreign = True
        return Branches(txn, txn, {}, {}, state)

    def _hold(self, terms: Terms) -> held.Held:
        """The branch at a registered database. The fake has its own."""
        if self._one_phase and terms.state.one_phase:
            return OnePhaseHeld(terms, self._table(terms.participant))
        return held.Held(terms, self._source(terms.participant), sources.connect)

    def _table(self, name: str) -> CommitTable:
        if name not in self._tables:
            self._tables.setdefault(name, CommitTable(name, self._source(name), sources.connect, self._is_async))
        return self._tables[name]

    def _settle(self, txn: str, participants: Sequence[str]) -> Steps[Outcome]:
        if found := one_phase_id(txn):
            name, key = found
            return self._table(name).settle(key, self._cluster, self._cluster.patience)
        return self._cluster.abort(txn, participants, self._cluster.patience)

    def _source(self, participant: str) -> Any:
        if participant not in self._databases:
            raise ValueError(f"{participant} is not registered: give the client `databases={{{participant!r}: …}}`")
        return self._databases[participant]

    def _commit(self, transaction: Branches) -> Steps[None]:
        state = transaction._state
        if state.step.is_passed:
            state.phase = "committed"
            return
        if state.one_phase and state.one_phase.id:
            # The block of a framework has committed already.
            if state.one_phase.late_error:
                raise state.one_phase.late_error
            return
        if not (state.failure or state.running):
            yield from held.flush_all(state)
        state.seal()
        if not (state.one_phase and (yield from self._commit_in_one_phase(transaction))):
            yield from self._commit_in_cluster(transaction)

    def _commit_in_one_phase(self, transaction: Branches) -> Steps[bool]:
        """Returns false if the transaction needs the cluster."""
        state = transaction._state
        candidates = [one for one in state.databases.held.values() if isinstance(one, OnePhaseHeld)]
        try:
            yield from state.databases.reserve.give_back()
            commit = yield from choose(transaction, candidates)
        except BaseException:
            state.phase = "aborted"
            raise
        if commit:
            yield from commit.run()
        return bool(commit)

    def _commit_in_cluster(self, transaction: Branches) -> Steps[None]:
        state = transaction._state
        try:
            yield from self._start_sagas(transaction)
            yield from self._send_signals(transaction)
            voters = yield from carried.prepare(transaction)
        except BaseException as error:
            state.phase = "aborted"
            raise_if_taken_for_dead(state, error)
            raise
        try:
            if not (voters and (yield from carried.commit(transaction, voters))):
                yield from self._cluster.commit(transaction)
        except Error as error:
            state.phase = "unknown" if isinstance(error, Unknown) else "aborted"
            if (
                state.step.acts_alone
                and isinstance(error, Refused)
                and (error.code == "TV0012" or error.reason_code == "bad-result")
            ):
                state.step.took_effect = (
                    f"the cluster refuses the commit request as malformed: {error.answer.get('detail')!s:.200}"
                )
            # After a conflict, the cluster has told the databases. Without an answer, it would not hear the abort.
            if isinstance(error, Conflict) or (isinstance(error, Unknown) and not error.answer):
                state.commit.needs_abort = False
            raise_if_taken_for_dead(state, error)
            raise
        state.phase = "committed"

    def _start_sagas(self, transaction: Branches) -> Steps[None]:
        state = transaction._state
        for name, input in state.commit.starts:
            state.commit.may_be_bound = True
            try:
                saga = yield from self._sagas.start(name, input, transaction._id)
            except Unknown as error:
                raise Unavailable(f"nothing is committed: the start of {name} had no answer") from error
            state.commit.is_bound |= saga["transaction"] == transaction._id

    def _send_signals(self, transaction: Branches) -> Steps[None]:
        state = transaction._state
        for signal in state.commit.signals:
            state.commit.may_be_bound = True
            try:
                yield from self._sagas.signal(signal, transaction._id)
            except Unknown as error:
                raise Unavailable(f"nothing is committed: the signal for {signal.saga} had no answer") from error
            state.commit.is_bound = True

    def _give_up(self, transaction: Branches, error: BaseException) -> Steps[None]:
        """Lets the databases roll back what they have prepared. Without this they do it after 30 seconds."""
        state = transaction._state
        try:
            if state.one_phase and state.one_phase.recover:
                return (yield from self._end_one_phase(transaction, state.one_phase.recover(), error))
            yield from held.abandon_all(state)
            if state.phase in ("committing", "committed"):
                yield from self._find_outcome(transaction, error)
            elif state.commit.may_be_bound or (
                state.commit.needs_abort and (state.databases.prepared or transaction.prepared())
            ):
                if state.step.before_abort:
                    yield from state.step.before_abort()
                with suppress(Error):
                    yield from self._abort(transaction, error)
        finally:
            for fate in state.databases.fates:
                fate.is_rolled_back |= state.phase != "committed"

    def _end_one_phase(self, transaction: Branches, recovery: Steps[None], error: BaseException) -> Steps[None]:
        """The readers keep their locks until the outcome is known."""
        try:
            yield from recovery
        finally:
            if transaction._state.phase == "committed" or not isinstance(error, Exception):
                tell(error, transaction, "its commit was interrupted")
            yield from held.abandon_all(transaction._state)

    def _find_outcome(self, transaction: Branches, error: BaseException) -> Steps[None]:
        """A cancellation or a signal has interrupted the commit."""
        state = transaction._state
        try:
            with suppress(Error):
                if state.phase == "committing":
                    outcome = "committed" if state.commit.is_certain else (yield from self._abort(transaction, error))
                    state.phase = PHASES[outcome]
                    if (
                        state.phase == "committed"
                        and (state.after.events or state.after.hooks)
                        and not state.step.millis
                    ):
                        # The hooks need the results, and rows that are visible. Only this answer waits for those.
                        yield from self._cluster.commit(transaction, ABORT_PATIENCE)
        finally:
            if state.phase == "committing":
                state.phase = "unknown"
            tell(error, transaction, "its commit was interrupted")

    def _call_hooks(self, transaction: Branches) -> Steps[None]:
        """Calls all of them, and then raises the first error."""
        state, errors = transaction._state, []
        while hooks := state.due_hooks():
            try:
                yield hooks.pop(0)()
            except BaseException as error:
                tell(error, transaction, "a function for on_commit has failed")
                if not isinstance(error, Exception):
                    raise
                errors.append(error)
        for later in errors[1:]:
            log.warning("another function for on_commit has failed", exc_info=later)
        if errors:
            raise errors[0]

    def _call_left_hooks(self, transaction: Branches) -> Steps[None]:
        """After an error, which stays the one that is raised. It may have interrupted the commit or a hook."""
        try:
            yield from self._call_hooks(transaction)
        except Exception as error:
            log.warning("a function for on_commit has failed after another error", exc_info=error)

    def _abort(self, transaction: Branches, error: BaseException) -> Steps[str]:
        state = transaction._state
        own, step = state.databases.prepared, release(state, error) if state.step.millis else None
        # If this word is lost, the work is done again.
        patience = self._cluster.patience if step and "stuck" in step else ABORT_PATIENCE
        traceback = trace(error) if step and not step.keys() & {"refused", "later"} else None
        named, passed = sorted({*own, *transaction.prepared()}), state.step.passed()
        try:
            return (yield from self._cluster.abort(transaction._id, named, patience, step, traceback, passed))
        except Refused:
            if len(named) == len(own):
                raise
        # One of the names that were given to `add` may be wrong.
        return (yield from self._cluster.abort(transaction._id, own, patience, step, traceback, passed))


def raise_if_taken_for_dead(state: State, error: BaseException) -> None:
    """The cluster, another delivery or another start may have aborted it for being slow. A retry can succeed."""
    if not (isinstance(error, Refused) and error.answer.get("cause") and not error.participant):
        return
    state.commit.is_late = state.commit.is_prompt
    if type(error) is Refused and (state.commit.is_prompt or state.once or state.commit.starts or state.commit.signals):
        if state.once:
            count_abort(state.once[1])
        raise Conflict(str(error), error.answer) from None


def tell(error: BaseException, transaction: Branches, what: str) -> None:
    """Adds the id and the outcome to an error that does not mean that nothing is committed, and logs them."""
    outcome = transaction._state.phase
    note = f"the outcome of transaction {transaction.id} is {outcome}: {what}"
    log.warning("%s", note)
    vars(error).update(triumvir_id=transaction.id, triumvir_outcome=outcome)
    # `add_note` fails if the error is a frozen dataclass.
    vars(error).setdefault("__notes__", []).append(note)
