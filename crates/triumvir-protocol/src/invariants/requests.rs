//! docs/internals/protocol.md, "Invariants", durability of requests and inquiries. An Accept is sent only
//! after its sender has recorded the ballot and the decision. A participant also stores the ballot
//! of a fence before it sends the fence. An outcome is sent only under two conditions. First, it is
//! certain, because the sender or other parties have made it durable. Second, the sender can know
//! it: from its disk, from the log that it has applied, or from an answer that it has received.
//!
//! The answers that a leader has received are only in its memory, which the check does not see. The
//! check assumes that the leader has received an answer if the participant has made its content
//! durable.

use super::history::{COORDINATOR, Key};
use super::{History, SentRequest, Stored, Verdict, View, Violation, abort_evidence, client_truth};
use crate::{
    Accepted, Answer, Branch, BranchState, Decision, Decisions, Mode, Open, ParticipantId,
    RecordState, Request,
};

pub(super) fn check(history: &History, view: &View<'_>, requests: &[SentRequest<'_>]) -> Verdict {
    match requests.iter().find(|sent| !is_backed(history, view, sent)) {
        None => Ok(()),
        Some(sent) => {
            let from = sent.from.unwrap_or(COORDINATOR);
            let (txn, digest) = (sent.txn, sent.digest);
            let what = sent.request.map(|request| format!("{request:?}"));
            let what = what.unwrap_or_else(|| "an inquiry".into());
            let detail = format!("{from} sends {what} for {txn} {digest} without evidence");
            Err(Violation::new("durability", detail))
        }
    }
}

fn is_backed(history: &History, view: &View<'_>, sent: &SentRequest<'_>) -> bool {
    let key = (sent.txn, sent.digest);
    let outcome = match sent.request {
        Some(Request::DoCommit) => {
            client_truth::is_committed(history, key).then_some(Decision::Commit)
        }
        Some(Request::Abort) => is_aborted(history, key).then_some(Decision::Abort),
        request => return is_recorded(view, sent, key, request),
    };
    outcome.is_some_and(|outcome| match (sent.from, sent.applied) {
        (None, log) => log.is_some_and(|log| is_logged(history, log, key, outcome)),
        (Some(id), _) => is_known(history, view, sent, id, outcome),
    })
}

/// Whether the sender's disk, or the log that the sender has applied, contains what a request says.
/// Not for requests that contain an outcome.
fn is_recorded(
    view: &View<'_>,
    sent: &SentRequest<'_>,
    key: Key,
    request: Option<&Request>,
) -> bool {
    let Some(log) = sent.applied else {
        let stored = sent.from.and_then(|id| view.participants.get(&id));
        return stored.is_some_and(|stored| is_stored(stored, key, request));
    };
    match request {
        Some(&Request::Accept { ballot, value }) => match log.record_state(key.0) {
            RecordState::Open(open) => {
                open.terms.digest == key.1 && open.accepted == Accepted { ballot, value }
            }
            _ => false,
        },
        Some(Request::Over) => {
            log.record_state(key.0) == RecordState::Forgotten && !log.is_lost(key.0)
        }
        Some(Request::CanCommit { .. } | Request::Fence { .. }) => true,
        Some(Request::Poll | Request::DoCommit | Request::Abort) | None => false,
    }
}

/// Whether a replica that has applied `log` and has received the voters' answers can know
/// `outcome`.
fn is_logged(history: &History, log: &Decisions, key: Key, outcome: Decision) -> bool {
    let refused = outcome == Decision::Abort && abort_evidence::is_refused(history, key);
    refused
        || match log.record_state(key.0) {
            RecordState::Ended(ended) if ended.covers(key.1) => ended.outcome == outcome,
            RecordState::Open(open) if open.terms.digest == key.1 => {
                open.accepted.value == outcome && is_confirmed(history, open, key)
            }
            RecordState::Ended(_) | RecordState::Open(_) => outcome == Decision::Abort,
            RecordState::Absent | RecordState::Forgotten => false,
        }
}

/// Whether the decision that the coordinator accepted is also durable at a YES voter. Always true
/// if the coordinator's record alone decides on commit.
fn is_confirmed(history: &History, open: &Open, key: Key) -> bool {
    let value = open.accepted.value;
    let alone = open.terms.mode == Mode::TwoPhase || open.voters.is_empty();
    let ended = |id| history.outcomes.get(&key).and_then(|all| all.get(id)) == Some(&value);
    let accepted = |id| {
        let mut at = history.accepts.get(&key).into_iter().flatten();
        at.any(|(ballot, by)| !ballot.is_peer() && by.get(id) == Some(&value))
    };
    let mut voters = open.voters.iter();
    alone && value == Decision::Commit || voters.any(|id| ended(id) || accepted(id))
}

/// Whether participant `id` can know `outcome`: from its disk, from its own fence round, or from a
/// listed peer's latest answer.
fn is_known(
    history: &History,
    view: &View<'_>,
    sent: &SentRequest<'_>,
    id: ParticipantId,
    outcome: Decision,
) -> bool {
    let key = (sent.txn, sent.digest);
    let lists = |id| history.terms.get(&key).is_some_and(|terms| terms.lists(id));
    let told = sent
        .in_response_to
        .filter(|(peer, digest, _)| lists(*peer) && *digest == sent.digest);
    let told = told.and_then(|(_, _, answer)| match answer {
        Answer::Decided | Answer::Committed { .. } => Some(Decision::Commit),
        Answer::No { .. } | Answer::Aborted => Some(Decision::Abort),
        _ => None,
    });
    let stored = view.participants.get(&id);
    let branch = stored.and_then(|stored| stored.branches.get(&key.0));
    let committed = branch.is_some_and(|branch| {
        let state = &branch.state;
        branch.digest == key.1
            && matches!(
                state,
                BranchState::PreCommitted { .. } | BranchState::Committed
            )
    });
    // All YES voters have accepted abort at this participant's ballot.
    let round = || {
        let mut chosen = history.chosen(key).into_iter();
        chosen.any(|accepted| accepted.ballot.proposer == id.0)
    };
    told == Some(outcome)
        || match outcome {
            Decision::Commit => committed,
            Decision::Abort => round(),
        }
}

/// Whether abort is certain, or a participant has aborted its branch because the transaction is
/// over. In the second case, the answer of this participant is evidence for its peers.
fn is_aborted(history: &History, key: Key) -> bool {
    let undone = history.outcomes.get(&key).into_iter().flatten();
    let mut undone = undone.filter(|(_, outcome)| **outcome == Decision::Abort);
    abort_evidence::is_certain(history, key) || history.is_over(key.0) && undone.next().is_some()
}

/// Whether a participant's disk contains what its request to a peer, or its inquiry to the
/// replicas, says.
fn is_stored(stored: &Stored<'_>, key: Key, request: Option<&Request>) -> bool {
    let branch = stored.branches.get(&key.0);
    let Some(branch) = branch.filter(|branch| branch.digest == key.1) else {
        return false;
    };
    let prepared = match branch.state {
        BranchState::Prepared {
            promised, accepted, ..
        } => Some((promised, accepted)),
        _ => None,
    };
    match request {
        Some(Request::Poll) | None => Branch::is_live(branch),
        Some(Request::Fence { ballot }) => {
            prepared.is_some_and(|(promised, _)| promised == *ballot)
        }
        Some(&Request::Accept { ballot, value }) => {
            let own = Some(Accepted { ballot, value });
            prepared.is_some_and(|(_, accepted)| accepted == own && value == Decision::Abort)
        }
        Some(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Ballot;
    use crate::invariants::pair::{P1, P2, Pair, TXN};

    /// Whether p1 may send `request` while it is prepared, with this promised ballot and accepted
    /// decision.
    fn may_send_when_prepared(
        request: Option<&Request>,
        promised: Ballot,
        accepted: Option<Ballot>,
    ) -> bool {
        let mut pair = Pair::prepared();
        let value = Decision::Abort;
        let accepted = accepted.map(|ballot| Accepted { ballot, value });
        pair.promise(P1, promised, accepted);
        let sent = SentRequest {
            from: Some(P1),
            txn: TXN,
            digest: pair.terms.digest,
            request,
            applied: None,
            in_response_to: None,
        };
        is_allowed(&pair, &sent)
    }

    /// Whether `from` may send `request` when the log has pre-commit, p2 has accepted it and p1 is
    /// only prepared. `in_response_to`: a peer's answer, and whether it is about the same content.
    fn may_send(
        from: Option<ParticipantId>,
        request: &Request,
        log: bool,
        in_response_to: Option<(ParticipantId, bool, &Answer)>,
    ) -> bool {
        let mut pair = Pair::prepared();
        pair.pre_commit(P2);
        let (digest, empty) = (pair.terms.digest, Decisions::default());
        let applied = if log { &pair.log } else { &empty };
        let sent = SentRequest {
            from,
            txn: TXN,
            digest,
            request: Some(request),
            applied: from.is_none().then_some(applied),
            in_response_to: in_response_to.map(|(peer, same, answer)| {
                let about = if same { digest } else { crate::Digest([0; 32]) };
                (peer, about, answer)
            }),
        };
        is_allowed(&pair, &sent)
    }

    fn is_allowed(pair: &Pair, sent: &SentRequest<'_>) -> bool {
        let view = pair.view();
        let mut history = History::default();
        history.observe(&view);
        check(&history, &view, std::slice::from_ref(sent)).is_ok()
    }

    #[test]
    fn an_outcome_is_sent_only_by_parties_that_can_know_it() {
        let commit = Request::DoCommit;
        assert!(may_send(None, &commit, true, None));
        assert!(!may_send(None, &commit, false, None));
        assert!(may_send(Some(P2), &commit, false, None));
        assert!(!may_send(Some(P1), &commit, false, None));
        let told = |same, answer| may_send(Some(P1), &commit, false, Some((P2, same, answer)));
        assert!(told(true, &Answer::Decided) && !told(true, &Answer::Aborted));
        assert!(!told(false, &Answer::Decided));
        let stranger = (ParticipantId(3), true, &Answer::Decided);
        assert!(!may_send(Some(P1), &commit, false, Some(stranger)));
        assert!(!may_send(None, &Request::Abort, true, None));
    }

    #[test]
    fn a_leader_sends_accept_only_after_applying_its_record() {
        let (ballot, value) = (Ballot::ZERO, Decision::Commit);
        let accept = Request::Accept { ballot, value };
        assert!(may_send(None, &accept, true, None));
        assert!(!may_send(None, &accept, false, None));
    }

    #[test]
    fn a_peer_sends_only_ballots_that_are_on_its_own_disk() {
        let (low, own) = (Ballot::peer(1, P1), Ballot::peer(2, P1));
        let fence = Request::Fence { ballot: own };
        assert!(may_send_when_prepared(Some(&fence), own, None));
        assert!(!may_send_when_prepared(Some(&fence), low, None));
        let (ballot, value) = (own, Decision::Abort);
        let accept = Request::Accept { ballot, value };
        assert!(may_send_when_prepared(Some(&accept), own, Some(own)));
        assert!(!may_send_when_prepared(Some(&accept), own, None));
        assert!(!may_send_when_prepared(Some(&accept), own, Some(low)));
        assert!(
            may_send_when_prepared(None, own, None)
                && may_send_when_prepared(Some(&Request::Poll), own, None)
        );
        assert!(!may_send_when_prepared(
            Some(&Request::Abort),
            own,
            Some(own)
        ));
        assert!(!may_send_when_prepared(Some(&Request::DoCommit), own, None));
    }
}
