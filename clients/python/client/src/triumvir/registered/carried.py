"""Carries the votes of the databases, and commits there. The steps are in docs/internals/carried-votes.md."""

from ..cluster.offers import Offer
from ..steps import Beside, Steps, Together
from ..transactions.branches import Branches
from .driver import Carrier
from .held import prepare_all
from .voter import Voter

VOTERS_MAX = 3
# For so many seconds, the connections wait for the record, and for the commits.
STEP_SECONDS = 1.0
# For so many seconds, a transaction that is known to be committed waits until the adapters have applied the rest.
APPLY_SECONDS = 2.0


def prepare(transaction: Branches) -> Steps[list[Voter]]:
    """Prepares all registered databases. Returns them if their votes are proved: they then keep their connections."""
    state, request = transaction._state, transaction._state.commit
    yield from state.databases.reserve.give_back()
    voters = find_voters(transaction)
    if isinstance(voters, str):
        request.not_carried = voters
        yield from prepare_all(state)
        return []
    digits = "".join(sorted(one.offer.voter for one in voters))
    if len(voters) > 1:
        yield Together([one.vote(digits) for one in voters])
    else:
        yield from voters[0].vote(digits)
    transaction.parts.update({one.name: {"prepared": True} for one in voters})
    request.voters, request.locks = digits, ",".join(one.offer.lock for one in voters)
    request.not_carried = next((f"{one.name}: {one.unproved}" for one in voters if one.unproved), "")
    if not request.not_carried:
        return voters
    for one in voters:
        yield from one.let_go()
    return []


def find_voters(transaction: Branches) -> list[Voter] | str:
    """All branches, or else why their votes cannot be carried. That is empty if no word is needed."""
    state, voters = transaction._state, []
    if (why := obstacle(transaction)) is not None:
        return why
    # Each database is looked up, so that all offers are renewed together.
    for name, offer in [(name, state.cluster.offer(name)) for name in state.databases.held]:
        held = state.databases.held[name]
        held.watch.check_whole()
        if not isinstance(offer, Offer):
            return offer and f"{name}: {offer}"
        if not isinstance(held.driver, Carrier):
            return f"{name}: the application has its own driver"
        if why := held.driver.obstacle():
            return f"{name}: {why}"
        voters.append(Voter(held, offer))
    return voters


def obstacle(transaction: Branches) -> str | None:
    """What the transaction itself has against carried votes."""
    state = transaction._state
    branches = state.databases.held.values()
    if not (branches or state.databases.borrowed) or any(held.terms.is_in_test for held in branches):
        return ""
    if state.step.millis:
        return "the transaction is a step of a saga"
    if state.databases.borrowed:
        return "the transaction has a connection from Django"
    if transaction.parts or state.commit.starts or state.commit.signals:
        return "the transaction has a part, or starts or signals a saga"
    if len(branches) > VOTERS_MAX:
        return f"the transaction has more than {VOTERS_MAX} databases"
    if not all(held.terms.is_prompt for held in branches):
        return "an earlier attempt may have been too slow"
    return None


def commit(transaction: Branches, voters: list[Voter]) -> Steps[bool]:
    """Commits the branches and lets their connections go. Unless it returns true, the commit request must follow."""
    state = transaction._state
    if (yield from state.cluster.record(transaction, STEP_SECONDS)):
        yield Beside([one.commit() for one in voters], STEP_SECONDS)
    for one in voters:
        yield from one.let_go()
    if not state.commit.is_certain:
        return False
    # The adapters would have answered with these.
    transaction.results.update(dict.fromkeys(one.name for one in voters))
    if not all(one.has_committed for one in voters):
        state.commit.needs_abort = False
        yield from state.cluster.commit_rest(transaction, APPLY_SECONDS)
    return True
