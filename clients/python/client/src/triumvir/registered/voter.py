"""A branch whose vote this process carries. The statements are the cluster's. See docs/internals/carried-votes.md."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from .. import sql
from ..causes import code_of
from ..cluster.offers import Offer
from ..sql import abandoned, opening
from ..steps import Steps, result_of
from .driver import Carrier
from .held import Held

NO_LOCK = "the connection has not found the adapter's lock, or the server's settings have changed"


class Voter:
    def __init__(self, held: Held, driver: Carrier, offer: Offer) -> None:
        self.held, self.offer, self.name = held, offer, held.terms.participant
        self.unproved = ""
        """Why the work is prepared without a proof."""
        self.has_accepted = self.has_committed = False
        self._driver, self._standing = driver, held.state.cluster.offers.of(self.name)
        self._voters, self._is_late = "", False

    def lack(self) -> Steps[str]:
        """Why the session cannot carry the vote. That is empty if it can."""
        if (lack := self._standing.checked() if self.offer.check else "") is not None:
            return lack
        held = self.held
        yield from held.take_mutex()
        try:
            yield from held.watch.reach_pooler()
            with held.own_errors(is_ending=True):
                lack = (yield from held.ask(self.offer.check)) or ""
        finally:
            held.mutex.release()
        self._standing.set_checked(lack)
        return lack

    def vote(self, voters: str) -> Steps[None]:
        """Prepares the work. Afterwards, nothing in this process rolls it back."""
        self._voters = voters
        return self.held.prepare_by(self._vote_in_postgres if self.held.kind == "postgres" else self._vote_in_mariadb)

    def accept(self) -> Steps[None]:
        return self._exclusively(self._accept())

    def commit(self) -> Steps[None]:
        return self._exclusively(self._commit())

    def let_go(self) -> Steps[None]:
        """No statement begins after this. One that is still running gives its connection back when it ends."""
        held = self.held
        if held.mutex.locked():
            self._is_late = True
            abandoned.add(self.name, held.number)
            # Not every driver shows its socket.
            with suppress(Exception):
                opening.break_off(self._driver.connection)
        held.is_abandoned = True
        yield from self._give_back()

    def _filled(self, statements: Sequence[str]) -> list[str]:
        return [one.replace("{txn}", self.held.terms.txn).replace("{voters}", self._voters) for one in statements]

    def _vote_in_mariadb(self) -> Steps[None]:
        held = self.held
        # The session has the short timeout of the vote, and keeps the work. Only a commit makes it fit for a pool.
        held.is_reset = held.is_spent = True
        try:
            yield from held.ask(sql.compound([sql.MYSQL_RESTORE, *self._filled(self.offer.vote)]))
        except Exception as error:
            if not self._lacks_lock(error):
                raise

    def _vote_in_postgres(self) -> Steps[None]:
        held = self.held
        try:
            yield from self._send([*held.closing(), *self._filled(self.offer.vote)])
        except Exception as error:
            if not (self._lacks_lock(error) or (yield from self._prepare_without_marker(error))):
                raise
        held.is_reset = held.is_spent = True
        with suppress(Exception):
            yield from result_of(self._driver.rollback())
            held.is_spent = held.watch.has_changed_session

    def _send(self, statements: list[str]) -> Steps[None]:
        begin = ["BEGIN"] * (not self._driver.follows_server)
        yield from result_of(self._driver.execute_together([*statements, *begin]))

    def _lacks_lock(self, error: Exception) -> bool:
        if str(code_of(error)) == self.offer.unproved:
            self.unproved = NO_LOCK
            self._standing.spoil(self.offer, NO_LOCK)
        return bool(self.unproved)

    def _prepare_without_marker(self, error: Exception) -> Steps[bool]:
        if code_of(error) and self.offer.vote_unproved:
            with suppress(Exception):
                yield from self._send(self._filled(self.offer.vote_unproved))
                self.unproved = "the marker was refused: " + str(error).partition("\n")[0]
                self._standing.set_checked(self.unproved)
        return bool(self.unproved)

    def _accept(self) -> Steps[None]:
        yield from self._send_alone([self.offer.accept])
        self.has_accepted = True

    def _commit(self) -> Steps[None]:
        held = self.held
        if held.kind == "postgres":
            yield from self._send_alone(self.offer.commit)
        else:
            yield from held.ask(sql.compound(self._filled(self.offer.commit)))
        self.has_committed = held.state.commit.is_certain = True
        if held.kind != "postgres":
            held.must_close = held.is_spent = False
            yield from held.reset_committed()

    def _send_alone(self, statements: Sequence[str]) -> Steps[None]:
        """After a failure, the connection is closed."""
        was_spent, self.held.is_spent = self.held.is_spent, True
        yield from self._driver.execute_alone("; ".join(self._filled(statements)))
        self.held.is_spent = was_spent

    def _exclusively(self, steps: Steps[None]) -> Steps[None]:
        """It runs in another thread or task. No error matters, because the adapter finishes the work."""
        held = self.held
        yield from held.take_mutex()
        try:
            if not held.is_abandoned:
                with suppress(Exception):
                    yield from steps
        finally:
            held.mutex.release()
            if held.is_abandoned:
                yield from self._give_back()

    def _give_back(self) -> Steps[None]:
        held = self.held
        if held.mutex.acquire(blocking=False):
            try:
                held.is_spent |= self._is_late
                yield from held.give_back()
            finally:
                held.mutex.release()
