//! docs/internals/protocol.md, "Invariants", durability of answers. A participant's answer says only what is
//! on its disk when it is sent. Exception: the participant may report an outcome that it is still
//! applying, if other parties have made this outcome certain.

use super::history::COORDINATOR;
use super::{History, SentAnswer, Stored, Verdict, View, Violation, client_truth};
use crate::{Answer, Ballot, BranchState, Decision};

pub(super) fn check(history: &History, view: &View<'_>) -> Verdict {
    for sent in &view.answers {
        if let Some(stored) = view.participants.get(&sent.from)
            && !is_backed(history, stored, sent)
        {
            let SentAnswer {
                from,
                txn,
                digest,
                answer,
            } = sent;
            let state = stored.branches.get(txn).map(|branch| &branch.state);
            let detail = format!(
                "{from} answers {answer:?} for {txn} {digest}, but its disk holds {state:?}"
            );
            return Err(Violation::new("durability", detail));
        }
    }
    Ok(())
}

fn is_backed(history: &History, stored: &Stored<'_>, sent: &SentAnswer<'_>) -> bool {
    use BranchState::{Aborted, Committed, PreCommitted, Prepared, Read, Refused};
    let key = (sent.txn, sent.digest);
    // When a participant acknowledges an abort, its disk contains only the state *aborted*. The
    // ballot is only in the coordinator's log.
    let aborts = |ballot: &Ballot| {
        let at = history.accepts.get(&key).and_then(|at| at.get(ballot));
        at.and_then(|accepts| accepts.get(&COORDINATOR)) == Some(&Decision::Abort)
    };
    let Some(branch) = stored.branches.get(&sent.txn) else {
        return match sent.answer {
            Answer::NeedPayload => true,
            Answer::Forgotten { horizon } => *horizon <= stored.horizon,
            _ => false,
        };
    };
    if branch.digest != sent.digest {
        return matches!(sent.answer, Answer::No { .. });
    }
    match (sent.answer, &branch.state) {
        (Answer::Yes { .. }, Prepared { .. } | PreCommitted { .. })
        | (Answer::Read { .. }, Read { .. })
        | (Answer::No { .. }, Refused(_))
        | (Answer::Decided, PreCommitted { .. })
        | (Answer::Committed { .. }, Committed)
        | (Answer::Aborted, Aborted) => true,
        (Answer::Decided, Prepared { .. }) => client_truth::is_committed(history, key),
        (Answer::Ack { ballot }, Aborted) => aborts(ballot),
        (Answer::Ack { ballot }, Prepared { accepted, .. }) => {
            accepted.is_some_and(|accepted| accepted.ballot == *ballot)
        }
        (Answer::Ack { ballot }, PreCommitted { ballot: at, .. }) => ballot == at,
        (
            Answer::Promise {
                ballot: at,
                accepted: told,
            }
            | Answer::Refuse {
                promised: at,
                accepted: told,
            }
            | Answer::Prepared {
                promised: at,
                accepted: told,
            },
            Prepared {
                promised, accepted, ..
            },
        ) => at == promised && told == accepted,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::pair::{P1, P2, Pair, TXN};

    /// Whether p1, which is prepared on disk, may answer DECIDED. The log has pre-commit;
    /// `accepted` says whether p2 has accepted it.
    fn may_answer_decided(accepted: bool) -> bool {
        let mut pair = Pair::prepared();
        if accepted {
            pair.pre_commit(P2);
        }
        let mut view = pair.view();
        view.answers.push(SentAnswer {
            from: P1,
            txn: TXN,
            digest: pair.terms.digest,
            answer: &Answer::Decided,
        });
        let mut history = History::default();
        history.observe(&view);
        check(&history, &view).is_ok()
    }

    #[test]
    fn decided_may_be_answered_only_if_commit_is_chosen() {
        assert!(may_answer_decided(true));
        assert!(!may_answer_decided(false));
    }
}
