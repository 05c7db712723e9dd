"""A branch whose vote this process carries. The statements are the cluster's. See docs/internals/carried-votes.md."""

from collections.abc import Sequence
from contextlib import suppress

from .. import sql
from ..causes import code_of
from ..cluster.offers import Offer
from ..sql import abandoned, opening
from ..steps import Steps
from .held import Held

NO_LOCK = "the connection has not found the adapter's lock, or the server's settings have changed"


class Voter:
    def __init__(self, held: Held, offer: Offer) -> None:
        self.held, self.offer, self.name = held, offer, held.terms.participant
        self.unproved = ""
        """Why the work is prepared without a proof."""
        self.has_committed = False
        self._voters, self._is_late = "", False

    def vote(self, voters: str) -> Steps[None]:
        """Prepares the work. Afterwards, nothing in this process rolls it back."""
        self._voters = voters
        return self.held.prepare_by(self._vote)

    def commit(self) -> Steps[None]:
        """It runs in another thread or task. No error matters, because the adapter finishes the work."""
        held = self.held
        yield from held.take_mutex()
        try:
            if not held.is_abandoned:
                with suppress(Exception):
                    yield from self._send(self.offer.commit)
                    self.has_committed = held.state.commit.is_certain = True
                    held.must_close = held.is_spent = False
                    yield from held.reset_committed()
        finally:
            held.mutex.release()
            if held.is_abandoned:
                yield from self._give_back()

    def let_go(self) -> Steps[None]:
        """No statement begins after this. One that is still running gives its connection back when it ends."""
        held = self.held
        if held.mutex.acquire(blocking=False):
            held.is_abandoned = True
            held.mutex.release()
        else:
            self._is_late = True
            abandoned.add(self.name, held.number)
            # Not every driver shows its socket.
            with suppress(Exception):
                opening.shut_down(held.driver_connection())
            held.is_abandoned = True
        yield from self._give_back()

    def _vote(self) -> Steps[None]:
        held = self.held
        # The session has the short timeout of the vote, and keeps the work. Only a commit makes it fit for a pool.
        held.is_reset = held.is_spent = True
        try:
            yield from self._send([sql.MYSQL_RESTORE, *self.offer.vote])
        except Exception as error:
            if str(code_of(error)) != self.offer.unproved:
                raise
            self.unproved = NO_LOCK
            held.state.cluster.offers.of(self.name).spoil(self.offer, NO_LOCK)

    def _send(self, statements: Sequence[str]) -> Steps[None]:
        filled = [one.replace("{txn}", self.held.terms.txn).replace("{voters}", self._voters) for one in statements]
        yield from self.held.ask(sql.compound(filled))

    def _give_back(self) -> Steps[None]:
        held = self.held
        if held.mutex.acquire(blocking=False):
            try:
                held.is_spent |= self._is_late
                yield from held.give_back()
            finally:
                held.mutex.release()
