"""Commits the only writer with its marker, and then ends the readers."""

from contextlib import suppress

from .. import sql
from ..cluster.exchange import ABORT_PATIENCE
from ..errors import Conflict, Unknown
from ..ids import new_key
from ..sql.identity import is_mariadb
from ..steps import Steps
from ..transactions.state import PHASES, State
from .candidate import Candidate


class Commit:
    def __init__(self, state: State, writer: Candidate | None, readers: list[Candidate]) -> None:
        self._state, self._writer, self._readers = state, writer, readers
        self._key = new_key()
        self.id = f"{writer.terms.participant}/{self._key}" if writer else self._key
        """Without a writer, no database knows the outcome. The cluster refuses this id, too."""
        self._is_sent = self._is_answered = False

    def run(self) -> Steps[None]:
        """After a cancellation or a signal, `recover` must follow."""
        try:
            for reader in self._readers:
                # A branch that has lost its work to a stray ROLLBACK looks like a reader. Only its guard tells.
                with reader.ending():
                    yield from reader.send((yield from reader.close_guard()))
            if self._writer:
                yield from self._commit(self._writer)
            else:
                self._state.phase = "committed"
        except Exception:
            self._give_up()
            yield from self._end_readers()
            raise
        yield from self._end_readers()

    def recover(self) -> Steps[None]:
        """Finds out the outcome of a commit that was interrupted."""
        try:
            if self._state.phase == "committing" and self._writer and self._is_sent:
                with suppress(Unknown):
                    yield from self._settle(self._writer, ABORT_PATIENCE)
        finally:
            self._give_up()
        yield from self._end_readers()

    def _give_up(self) -> None:
        if self._state.phase == "committing":
            self._state.phase = "unknown" if self._is_sent else "aborted"

    def _commit(self, writer: Candidate) -> Steps[None]:
        name, failure = writer.terms.participant, None
        try:
            with writer.ending():
                is_clean = yield from writer.table.standby.commit(writer, self._send(writer))
        except Exception as error:
            # After the answer, the error is that of the question about the standby server.
            if not self._is_answered and (writer.table.has_rolled_back(error) or not self._is_sent):
                self._state.phase = "aborted"
                raise
            is_clean, failure = False, error
        if is_clean:
            self._state.phase = "committed"
            yield from writer.release()
            return
        yield from self._settle(writer, self._state.cluster.patience)
        if self._state.phase == "aborted":
            raise failure or Conflict(f"{name}: the database has lost the commit of this transaction")
        if self._state.phase == "unknown":
            raise Unknown(f"{name} no longer knows the outcome", id=self.id) from failure

    def _send(self, writer: Candidate) -> Steps[None]:
        marker = writer.table.marker(writer.table_name or "", self._key)
        if writer.kind == "postgres":
            commit = writer.commit_after([*(yield from writer.close_guard()), marker])
        else:
            last = sql.one_phase_in_mysql(writer.terms, marker)
            if (yield from is_mariadb(writer.driver_connection(), writer.ask)):
                last = [sql.compound(last)]
            yield from writer.send(last[:-1])
            commit = writer.send(last[-1:])
        self._is_sent = True
        yield from commit
        self._is_answered = True

    def _settle(self, writer: Candidate, patience: float) -> Steps[None]:
        # The tombstone would wait for this session.
        yield from writer.discard()
        self._state.phase = PHASES[(yield from writer.table.settle(self._key, self._state.cluster, patience))]

    def _end_readers(self) -> Steps[None]:
        """They have kept their locks until the writer's outcome was known."""
        while self._readers:
            yield from self._end_reader(self._readers[-1])
            self._readers.pop()

    def _end_reader(self, reader: Candidate) -> Steps[None]:
        if self._state.phase == "committed":
            with suppress(Exception):
                yield from reader.commit_after([])
                return (yield from reader.release())
        yield from reader.abandon()
