"""Decides whether a transaction needs the cluster, and catches up on what it has left out if it does."""

from collections.abc import Sequence

from ..sql import UNLESS_BINARY_LOG, identity, notices
from ..steps import Steps
from ..transactions.branches import Branches
from .candidate import Candidate
from .commit import Commit


def choose(transaction: Branches, candidates: Sequence[Candidate]) -> Steps[Commit | None]:
    """For a sealed transaction. After `None`, it can be prepared."""
    state = transaction._state
    assert state.one_phase
    for one in candidates:
        yield from one.stop()
    if not needs_cluster(transaction, candidates):
        writers = yield from writers_of(candidates)
        if not writers or (len(writers) == 1 and (yield from can_commit(writers[0]))):
            commit = Commit(state, writers[0] if writers else None, [one for one in candidates if one not in writers])
            if state.one_phase.replace_id(commit.id):
                state.one_phase.recover = commit.recover
                return commit
    yield from catch_up(transaction, candidates)
    return None


def needs_cluster(transaction: Branches, candidates: Sequence[Candidate]) -> bool:
    """As far as that is known without a query."""
    state = transaction._state
    others = {*state.databases.held, *state.databases.borrowed} - {one.terms.participant for one in candidates}
    is_id_read = state.one_phase and state.one_phase.is_id_read
    has_sagas = state.commit.starts or state.commit.signals
    return bool(is_id_read or transaction.parts or has_sagas or others or state.databases.prepared)


def writers_of(candidates: Sequence[Candidate]) -> Steps[list[Candidate]]:
    """It stops looking when it has two."""
    writers = [one for one in candidates if is_known_writer(one)]
    for one in candidates:
        if len(writers) < 2 and one not in writers and not (yield from holds(one, "has_only_read")):
            writers.append(one)
    return writers


def is_known_writer(branch: Candidate) -> bool:
    return branch.kind != "postgres" or branch.terms.has_written or bool(branch.terms.once)


def can_commit(writer: Candidate) -> Steps[bool]:
    if writer.kind != "postgres" and not writer.sql.first[-1].startswith(UNLESS_BINARY_LOG):
        writer.table.warn_of_binary_log()
        return False
    if not writer.table_name:
        writer.table.warn()
        return False
    if writer.kind != "postgres":
        return True
    # A read-only transaction at SERIALIZABLE counts as a writer. It can be prepared, but cannot have a marker.
    if writer.terms.has_set or not is_known_writer(writer):
        with writer.ending():
            if not (yield from writer.ask(writer.table.may_insert(writer.table_name))):
                return False
    return notices.are_shown(writer.driver_connection()) or not (yield from holds(writer, "has_standby"))


def holds(branch: Candidate, statement: str) -> Steps[bool]:
    with branch.ending():
        return bool((yield from branch.ask(branch.table.sql["postgres"][statement])))


def catch_up(transaction: Branches, candidates: Sequence[Candidate]) -> Steps[None]:
    state = transaction._state
    for one in candidates:
        name = one.terms.participant
        if (kind := (yield from state.cluster.check(name)).kind) != one.kind:
            raise TypeError(f"{name} is of the kind {kind}, but the connection is for {one.kind}")
        with one.ending():
            yield from identity.verify(one.terms, one.driver_connection(), one.ask)
    yield from state.check_clock()
