//! What a restored cluster knows about the time before it.
//!
//! The log of a lost cluster may have recorded more than its last known state says. So a restored cluster keeps quiet
//! about older transactions: it only tells the outcomes in that state. Participants end the others among themselves.

use super::{Decisions, Effect, Ended, Outcomes, RecordState};
use crate::coordinator::record_decides;
use crate::{AbortReason, Decision, Digest, Horizon, TxnId};

/// For how long after a restore the known outcomes stay, once it is closed: a week.
const KEPT_MILLIS: u64 = 7 * 24 * 3600 * 1000;

/// The transactions from before a restore. Empty if the cluster was never restored.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Past {
    /// The bound of the last restore. Participants ignore replicas with a lower one: they belong to the lost cluster.
    pub restored: Horizon,
    /// Every id that the lost cluster can have used is at or below this bound. Zero once an operator has closed the
    /// restore.
    pub bound: Horizon,
    /// The outcomes that are known.
    pub outcomes: Outcomes,
}

impl Decisions {
    /// Turns the last known state of a lost cluster into the first state of a new one. Every id that the lost cluster
    /// can have used must be at or below `bound`.
    pub fn restore_after_loss(&mut self, bound: Horizon) {
        self.lose_sagas();
        if std::mem::take(&mut self.went_back) {
            // It may have aborted what it had committed before it went back.
            self.ended.retain(|ended| ended.outcome == Decision::Commit);
        }
        if !self.rules.open_restored() {
            // A YES voter also takes part in the decision of the others, so their outcome is not known.
            let open = std::mem::take(&mut self.open).into_iter();
            let decided = open.filter(|(_, open)| record_decides(open.terms.mode, &open.voters));
            for (txn, open) in decided {
                self.end(txn, Ended::committed(open.terms.digest));
            }
            self.outside.lose_undecided();
            self.open_votes.clear();
        }
        self.commits.lose();
        if self.rules.restored_horizon_stays() {
            return;
        }
        self.horizon = bound;
        self.past.outcomes.append(&mut self.ended);
        (self.past.bound, self.past.restored) = (bound, bound);
    }

    /// What the cluster knows about the time before its restore.
    pub fn past(&self) -> &Past {
        &self.past
    }

    /// Sets what the cluster knows about the time before its restore. For snapshots.
    #[must_use]
    pub fn with_past(self, past: Past) -> Self {
        Self { past, ..self }
    }

    /// Whether `txn` is from before the restore, and only participants can know its outcome.
    pub fn is_lost(&self, txn: TxnId) -> bool {
        self.past.bound.covers(txn)
            && self.record_state(txn) == RecordState::Forgotten
            && !self.rules.lost_is_over()
    }

    pub(super) fn apply_decide(&mut self, txn: TxnId, digest: Digest, outcome: Decision) -> Effect {
        if self.is_lost(txn) {
            let (digest, reason) = (Some(digest), AbortReason::Requested);
            let reason = (outcome == Decision::Abort).then_some(reason);
            self.past.outcomes.insert(
                txn,
                Ended {
                    digest,
                    outcome,
                    reason,
                },
            );
        }
        Effect::Transaction(txn)
    }

    pub(super) fn apply_close(&mut self) -> Effect {
        self.past.bound = Horizon::default();
        Effect::Horizon(self.horizon)
    }

    /// Forgets the outcomes of a closed restore, if the horizon is far beyond it.
    pub(super) fn forget_past(&mut self) {
        let until = self.past.restored.0.millis().saturating_add(KEPT_MILLIS);
        if self.past.bound == Horizon::default() && self.horizon.0.millis() > until {
            self.past.outcomes.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Mode, ParticipantId, Record, Rules, Terms};

    const P1: ParticipantId = ParticipantId(1);

    fn id(number: u128) -> TxnId {
        TxnId::from_u128(number)
    }

    /// 1 is open in three-phase mode and 2 in two-phase mode, 3 is aborted, and 5 was never heard of.
    fn restored() -> Decisions {
        let mut state = Decisions::new(Rules::default());
        for (txn, mode) in [(1, Mode::ThreePhase), (2, Mode::TwoPhase)] {
            let terms = Terms::of(mode, &[(P1, [].into())]).expect("one participant");
            let (txn, voters) = (id(txn), [P1].into());
            state.apply(1, Record::PreCommit { txn, terms, voters });
        }
        let reason = AbortReason::Requested;
        let (txn, digest) = (id(3), None);
        state.apply(
            2,
            Record::Abort {
                txn,
                digest,
                reason,
            },
        );
        state.restore_after_loss(Horizon(id(9)));
        state
    }

    fn outcome(state: &Decisions, txn: u128) -> Option<Decision> {
        match state.record_state(id(txn)) {
            RecordState::Ended(ended) => Some(ended.outcome),
            _ => None,
        }
    }

    #[test]
    fn a_restored_cluster_tells_only_what_the_lost_one_cannot_have_changed() {
        let state = restored();
        assert!(state.open().is_empty() && state.open_votes().is_empty());
        let outcomes = [1, 2, 3, 5].map(|txn| outcome(&state, txn));
        assert_eq!(
            outcomes,
            [None, Some(Decision::Commit), Some(Decision::Abort), None]
        );
        assert_eq!(
            [1, 2, 3, 5, 10].map(|txn| state.is_lost(id(txn))),
            [true, false, false, true, false]
        );
        let notice = state.horizon_notice(P1);
        assert_eq!(notice.horizon, Horizon(id(9)));
        assert!([1, 2, 3, 5].iter().all(|txn| !notice.is_over(id(*txn))));
        assert_eq!(state.record_state(id(10)), RecordState::Absent);
    }

    #[test]
    fn older_transactions_stay_until_the_restore_is_closed() {
        let mut state = restored();
        state.apply(5, Record::Horizon(Horizon(id(20))));
        assert!(state.is_lost(id(5)) && !state.is_lost(id(15)));
        assert_eq!(outcome(&state, 2), Some(Decision::Commit));
        let (txn, digest) = (id(5), Digest([1; 32]));
        let decide = |outcome| Record::Decide {
            txn,
            digest,
            outcome,
        };
        state.apply(6, decide(Decision::Abort));
        state.apply(7, decide(Decision::Commit));
        assert_eq!(outcome(&state, 5), Some(Decision::Abort));
        state.apply(8, Record::Close);
        assert!([1, 2, 5].iter().all(|txn| !state.is_lost(id(*txn))));
        assert!(state.horizon_notice(P1).is_over(id(1)));
        state.apply(9, decide(Decision::Commit));
        state.apply(10, Record::Horizon(Horizon(id(30))));
        let outcomes = |state: &Decisions| [1, 2, 5].map(|txn| outcome(state, txn));
        let known = [None, Some(Decision::Commit), Some(Decision::Abort)];
        assert_eq!(outcomes(&state), known);
        let later = Horizon(TxnId::at_millis(KEPT_MILLIS + 1));
        state.apply(11, Record::Horizon(later));
        assert_eq!(outcomes(&state), [None; 3]);
    }
}
