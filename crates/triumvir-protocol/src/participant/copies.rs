//! A participant whose journal is in a database (docs/internals/copies.md). Its ended branches need not be in memory.
//! If that database is also its resource, a commit is its own record.

use super::{Branch, BranchState, Participant, ParticipantOutputs, Target};
use crate::{Decision, TxnId};

impl Participant {
    /// From now on, a branch accepts commit by committing, without a record before that. The acknowledgement needs only
    /// the resource's commit to be durable.
    ///
    /// After every restart, the driver must ask the resource about each prepared branch before any other event, and
    /// call [`on_found_committed`](Self::on_found_committed).
    #[must_use]
    pub fn with_commit_as_acceptance(self) -> Self {
        Self {
            commit_is_acceptance: true,
            ..self
        }
    }

    /// The resource has committed some of the work of `txn` before the restart. So the branch has accepted commit.
    pub fn on_found_committed(&mut self, txn: TxnId, out: &mut ParticipantOutputs) {
        let is_prepared = |branch: &&Branch| matches!(branch.state, BranchState::Prepared { .. });
        let Some(branch) = self.branches.get(&txn).filter(is_prepared).cloned() else {
            return;
        };
        // A standby server may lack a commit that was only found. It has it once it has this record. The branch does not
        // become pre-committed: nobody knows the ballot, and the resource says the same after the next restart.
        self.write(txn, branch, out);
        self.decide(txn, Decision::Commit, Some(Target::AllReplicas), out);
    }

    /// Drops an ended branch from memory. The driver must [`load`](Self::load) it before each later event about `txn`.
    pub fn unload(&mut self, txn: TxnId) {
        if self.branches.get(&txn).is_some_and(|own| !own.is_live()) {
            self.branches.remove(&txn);
        }
    }

    /// Adds an ended branch from the journal.
    pub fn load(&mut self, txn: TxnId, branch: Branch) {
        self.branches.entry(txn).or_insert(branch);
    }
}
