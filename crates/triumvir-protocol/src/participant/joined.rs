//! Whom a participant listens to after an operator has restored a lost cluster.

use std::collections::BTreeSet;

use super::{Branch, BranchState, Participant, ParticipantOutputs};
use crate::{Horizon, HorizonNotice, ParticipantId, TxnId};

/// What a participant knows about the last restore. Its driver stores each change before it sends another message.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Joined {
    /// The bound with which the cluster was restored last, or zero.
    pub bound: Horizon,
    /// The removed participants without which an operator decides lost transactions.
    pub removed: BTreeSet<ParticipantId>,
}

/// Why a participant does not listen to a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotJoined {
    /// The participant has joined a cluster with a higher bound.
    #[error(
        "the replica belongs to a lost cluster that was restored without it: it must never run again. If this is the \
         cluster that was restored last, restore it again, with a longer --ids-ahead than the time before"
    )]
    Lost,
    /// The participant has voted on this transaction, which is above the bound.
    #[error(
        "this participant has voted on {0}, which is newer than all that the restored cluster leaves alone: a clock \
         was wrong when the cluster was restored; restore it again, with a longer --ids-ahead"
    )]
    TooEarly(TxnId),
}

impl Participant {
    /// Listens to replicas that were restored with `bound`, if that is possible. Returns whether `joined` has changed.
    /// From then on, the participant gives no vote to the lost cluster, and prepares nothing at or below the bound.
    pub fn join(
        &mut self,
        joined: &mut Joined,
        bound: Horizon,
        out: &mut ParticipantOutputs,
    ) -> Result<bool, NotJoined> {
        if !self.hears_replica(joined, bound) {
            return Err(NotJoined::Lost);
        }
        if bound <= joined.bound {
            return Ok(false);
        }
        // The restored cluster would take such a transaction for new, and could abort it.
        let counts = |branch: &Branch| branch.is_live() || branch.state == BranchState::Committed;
        let mut newer = self.branches.range(bound.0.after()..);
        if let Some((txn, _)) = newer.find(|(_, branch)| counts(branch))
            && !self.rules.join_unsettled()
        {
            return Err(NotJoined::TooEarly(*txn));
        }
        joined.bound = bound;
        let notice = HorizonNotice {
            horizon: bound,
            open: BTreeSet::new(),
            lost: bound,
        };
        self.on_horizon(&notice, out);
        if !self.rules.join_working() {
            for txn in self.working.keys().copied().collect::<Vec<_>>() {
                self.on_work_timeout(txn, out);
            }
        }
        Ok(true)
    }

    /// Whether to handle the messages of a replica whose cluster was restored with `bound`.
    pub fn hears_replica(&self, joined: &Joined, bound: Horizon) -> bool {
        bound >= joined.bound || self.rules.hear_old_cluster()
    }

    /// Whether to handle a message of `peer` about `txn`.
    pub fn hears_peer(&self, joined: &Joined, peer: ParticipantId, txn: TxnId) -> bool {
        !(joined.bound.covers(txn) && joined.removed.contains(&peer)) || self.rules.hear_removed()
    }

    /// How many branches from before the restore are prepared or pre-committed. The number never grows.
    pub fn in_doubt_before(&self, joined: &Joined) -> u64 {
        let older = self.branches.range(..=joined.bound.0);
        older.filter(|(_, branch)| branch.is_in_doubt()).count() as u64
    }
}
