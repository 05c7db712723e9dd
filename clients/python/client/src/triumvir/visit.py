"""The options of a block, and what a block on the application's own connection means for its transaction."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack, closing
from types import TracebackType
from typing import TYPE_CHECKING, Union

from .attempts import is_from_driver
from .context import inside
from .errors import NotPrepared
from .ids import checked_id, checked_name
from .receiving import Key, Once, checked_key
from .transaction import Branches, Fate

if TYPE_CHECKING:
    from .drivers.branch import Branch

Lock = Union[str, Sequence[str]]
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
        with self.state.watch(self.what):
            self.participant, self.txn = checked_name(participant), checked_id(transaction.id)
            self.isolation = isolation and isolation.upper().replace("_", " ")
            if self.isolation not in (None, *ISOLATIONS):
                raise ValueError(f"isolation must be one of {', '.join(ISOLATIONS).lower()}: {isolation!r}")
            self.lock = [lock] if isinstance(lock, str) else list(lock)
            self.check_place()
            self.once = None if once is None else self._checked_once(once)
            earlier = self.state.once
            is_unprepared = earlier and (self.state.is_open_at(earlier[0]) or earlier[0] in self.state.held)
            self.inside_once = earlier[1] if earlier and is_unprepared else None
            """The message of a block that is not prepared yet, so that this one may be prepared first."""
            self.state.running.append(self.what)
        self.fate = Fate()
        self.state.fates.append(self.fate)
        self.is_fake = False
        """Whether the work is committed directly, and not prepared."""
        self.is_prompt = False
        """Whether the commit request follows the PREPARE at once."""
        self._added = savepoint and self._additions()

    def check_place(self) -> None:
        if self.participant == self.state.local:
            return
        if self.participant not in self.state.held or self.participant in self.transaction.parts:
            self.transaction._check_new(self.participant)

    def preparing(self) -> None:
        self.state.prepared.append(self.participant)
        self.state.is_prompt |= self.is_prompt

    def part(self, kind: str | None) -> dict[str, object]:
        """What the commit request says about the prepared work."""
        return {"prepared": [PROMPT] if self.is_prompt and kind == "postgres" else True}

    def end(self, error: BaseException | None, *, is_whole: bool) -> None:
        """The block is left."""
        state = self.state
        if self.savepoint and isinstance(error, Exception):
            if self._added != self._additions():
                state.doom(
                    f"{self.what} has failed, and its savepoint cannot take back what was added meanwhile", error
                )
        elif error and not isinstance(error, Exception):
            state.doom(f"{self.what} was interrupted by {error!r}, and the program went on", error)
        elif not is_whole:
            how = f" with {error!r}" if error else ""
            state.doom(f"{self.what} has failed{how}, and the program went on. `savepoint=True` allows that", error)
        state.running.remove(self.what)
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
            name: held.count for name, held in [*state.held.items()] if name != self.participant and held.count
        }
        counts = [len(added) for added in (state.prepared, state.hooks, state.starts, state.signals)]
        return {**self.transaction.parts}, counts, state.sent_signals, elsewhere


class Visit(Terms):
    """One block `with transaction.at(…, connection)`. The transaction cannot commit unless it ends prepared."""

    is_closed_after = False
    """Whether the connection's own `with` block closes it."""
    is_managed = False
    """Whether that block also ends the transaction."""
    is_adopted = False
    """Whether that block has begun earlier and may go on, so that only it may roll back."""
    branch: Branch | None = None
    refusal: BaseException | None = None
    """The error of a read-only server that has ended the block."""

    def check_place(self) -> None:
        self.transaction._check_new(self.participant)
        self.state.visited.add(self.participant)

    def opened(self, block: object, connection: object) -> None:
        self.is_closed_after |= connection is block or isinstance(block, closing)

    def all_open(self) -> list[str]:
        """The participants whose blocks have not ended. An error that leaves this block can come from any of them."""
        return sorted(name for name in {*self.state.visited} if self.state.is_open_at(name))

    def found_changes(self) -> None:
        """The connection has changes from before the block. They commit or roll back with it."""
        self.state.brought.add(self.participant)

    def preparing(self) -> None:
        self.state.check_open()
        super().preparing()

    def prepared(self) -> None:
        self.state.check_open()
        self.transaction.parts[self.participant] = self.part(self.branch.kind if self.branch else None)

    def __enter__(self) -> None:
        self._context = ExitStack()
        if self.state.is_foreign:
            # A service that has joined has no other block in which nested calls could find the transaction.
            self._context.enter_context(inside(self.transaction))

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._context.close()
        is_whole = error is None and self.participant in self.transaction.parts
        self.fate.is_rolled_back |= not is_whole
        if error and not self.branch:
            # It comes from the attempt to get the connection.
            self.state.database_errors.append(error)
        if self.savepoint and isinstance(error, Exception):
            self.state.visited.discard(self.participant)
        self.end(error, is_whole=is_whole)
        if self.refusal and error is not self.refusal and isinstance(error, Exception) and is_from_driver(error):
            # What has lent the connection has tried to roll it back after it was closed.
            raise self.refusal
