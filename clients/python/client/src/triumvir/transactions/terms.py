"""The options of a block, and what its end means for its transaction."""

from collections.abc import Sequence

from ..errors import NotPrepared
from ..ids import checked_id, checked_name
from ..receiving import Key, Once, checked_key
from . import marks
from .branches import Branches
from .state import Fate, Running

type Lock = str | Sequence[str]
"""One or several statements."""
# The cluster aborts work of this name if no commit request has come two seconds later.
PROMPT = "commit-follows"
ISOLATIONS = ("READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE")


def named(databases: Sequence[str]) -> set[str]:
    return set(map(checked_name, [databases] if isinstance(databases, str) else databases))


class Terms:
    """The checked options of one `transaction.at(…)`."""

    def __init__(
        self,
        transaction: Branches,
        participant: str,
        isolation: str | None,
        savepoint: bool,
        once: Once | None = None,
        lock: Lock = (),
    ) -> None:
        self.transaction, self.savepoint = transaction, savepoint
        self.state, self.what = transaction._state, f"the block at {participant}"
        self._running = Running(self.what, participant)
        with self.state.watch(self._running):
            self.participant, self.txn = checked_name(participant), checked_id(transaction._id)
            self.isolation = isolation and isolation.upper().replace("_", " ")
            if self.isolation not in (None, *ISOLATIONS):
                raise ValueError(f"isolation must be one of {', '.join(ISOLATIONS).lower()}: {isolation!r}")
            self.lock = [lock] if isinstance(lock, str) else list(lock)
            self.check_place()
            self.once = None if once is None else self._checked_once(once)
            earlier = self.state.once
            is_unprepared = earlier and (self.state.is_open_at(earlier[0]) or earlier[0] in self.state.databases.held)
            self.inside_once = earlier[1] if earlier and is_unprepared else None
            """The message of a block that is not prepared yet, so that this one may be prepared first."""
            self.state.running.append(self._running)
        self.state.databases.entered[participant], self.state.retry.waited_at = None, participant
        for mark in marks.of_caller(self.state):
            mark.is_mixed |= mark.participant != participant
        self.fate = Fate()
        self.state.databases.fates.append(self.fate)
        self.is_in_test = False
        """Whether the work is committed directly, and not prepared."""
        self.is_prompt = False
        """Whether the commit request follows the PREPARE at once."""
        self.has_written = False
        """Whether the branch is known to have written. That saves a one-phase commit a query."""
        self.has_set = False
        """Whether a statement may have changed its role or its access mode."""
        self._added = savepoint and self._additions()

    def check_place(self) -> None:
        if self.participant == self.state.databases.local:
            return
        if self.participant not in self.state.databases.held or self.participant in self.transaction.parts:
            self.transaction._check_new(self.participant)

    def preparing(self) -> None:
        self.state.databases.prepared.append(self.participant)
        self.state.commit.is_prompt |= self.is_prompt

    def part(self, kind: str | None) -> dict[str, object]:
        """What the commit request says about the prepared work."""
        return {"prepared": [PROMPT] if self.is_prompt and kind == "postgres" else True}

    def check_additions(self, error: BaseException) -> None:
        """The block has failed."""
        if self.savepoint and isinstance(error, Exception) and self._added != self._additions():
            why = f"{self.what} has failed, and its savepoint cannot take back what was added meanwhile"
            self.state.doom(why, error)

    def end(self, error: BaseException | None, *, is_whole: bool) -> None:
        """The block is left."""
        state = self.state
        if self.savepoint and isinstance(error, Exception):
            self.check_additions(error)
        elif error and not isinstance(error, Exception):
            state.doom(f"{self.what} was interrupted by {error!r}, and the program went on", error)
        elif not is_whole:
            how = f" with {error!r}" if error else ""
            state.doom(f"{self.what} has failed{how}, and the program went on. `savepoint=True` allows that", error)
        state.running.remove(self._running)
        if state.is_foreign and error is None and state.failure:
            raise NotPrepared(f"the transaction must not commit: {state.failure[0]}") from state.failure[1]

    def _checked_once(self, once: Once) -> Key:
        key = checked_key(once)
        if self.savepoint:
            raise ValueError("`once` cannot have a savepoint: the rest could commit without it, and so commit twice")
        if self.state.once:
            raise ValueError(f"the block at {self.state.once[0]} has `once` already, and that covers all others")
        self.state.once = self.participant, key
        return key

    def _additions(self) -> tuple[object, ...]:
        state = self.state
        elsewhere = {
            name: held.count
            for name, held in [*state.databases.held.items()]
            if name != self.participant and held.count
        }
        counts = [
            len(added)
            for added in (state.databases.prepared, state.after.hooks, state.commit.starts, state.commit.signals)
        ]
        return {**self.transaction.parts}, counts, state.commit.sent_signals, elsewhere
