//! Which attempts of sagas the leader takes back.

use super::{Coordinator, Phase};
use crate::{Decisions, TxnId};

impl Coordinator {
    /// The attempts whose time has passed without a commit request.
    pub fn overdue_attempts(&self, decisions: &Decisions, now: u64) -> Vec<TxnId> {
        let sagas = decisions.sagas();
        let is_overdue = |txn: &TxnId| {
            let attempt = sagas.attempted(*txn).and_then(|saga| saga.attempt.as_ref());
            attempt.is_some_and(|attempt| attempt.until <= now)
                && self.may_take_back(decisions, *txn)
        };
        sagas
            .attempts()
            .keys()
            .copied()
            .filter(is_overdue)
            .collect()
    }

    /// Whether the attempt `txn` is still in its worker's hands. A vote has its own timeout.
    #[doc(hidden)]
    pub fn may_take_back(&self, decisions: &Decisions, txn: TxnId) -> bool {
        let votes = self.phase(txn).is_some_and(|phase| phase != Phase::Aborted);
        decisions.is_undecided(txn) && (!votes || self.rules.release_during_vote())
    }
}
