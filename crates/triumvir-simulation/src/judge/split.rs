//! What must hold while a restored cluster runs beside the old one. The invariants of the core assume a single log.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use triumvir_participant::OnDisk;
use triumvir_protocol::{BranchState, Decision, Decisions, Horizon, ParticipantId, TxnId};

use crate::network::NodeId;

/// The outcomes that the participants and the restored cluster have ever stored.
#[derive(Debug, Default)]
pub(super) struct Split {
    /// The only replica of the restored cluster.
    replica: NodeId,
    /// Each with the participant that has stored it, or with `None` for the cluster.
    outcomes: BTreeMap<TxnId, BTreeSet<(Option<ParticipantId>, Decision)>>,
    removed: BTreeSet<ParticipantId>,
}

impl Split {
    pub(super) fn new(replica: NodeId) -> Self {
        Self {
            replica,
            ..Self::default()
        }
    }

    /// A replica of either cluster has applied a record.
    pub(super) fn applied(&mut self, node: NodeId, decisions: &Decisions) {
        if node != self.replica {
            return;
        }
        for (txn, ended) in decisions
            .ended()
            .iter()
            .chain(decisions.past().outcomes.iter())
        {
            self.note(txn, None, ended.outcome);
        }
        let known = decisions.participants().iter();
        let removed = known.filter(|(_, known)| known.removed);
        self.removed.extend(removed.map(|(id, _)| *id));
    }

    /// A participant has written.
    pub(super) fn written(&mut self, id: ParticipantId, disk: &OnDisk) -> anyhow::Result<()> {
        for (txn, branch) in &disk.branches {
            // All transactions come from the old cluster. The restored one would take this one for its own.
            let is_newer = disk.joined != Horizon::default() && !disk.joined.covers(*txn);
            ensure!(
                !(is_newer && branch.is_live()),
                "{id} has joined, and has a vote for the old cluster on {txn}, which is above the bound"
            );
            match branch.state {
                BranchState::PreCommitted { .. } | BranchState::Committed => {
                    self.note(*txn, Some(id), Decision::Commit);
                }
                BranchState::Aborted | BranchState::Refused(_) => {
                    self.note(*txn, Some(id), Decision::Abort);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns how the transactions ended, if all agree that were not removed.
    pub(super) fn agreement(&self) -> anyhow::Result<String> {
        let mut all = Vec::new();
        for (txn, stored) in &self.outcomes {
            let counts = |by: &Option<_>| by.is_none_or(|id| !self.removed.contains(&id));
            let kept = stored.iter().filter(|(by, _)| counts(by));
            let outcomes: BTreeSet<_> = kept.map(|(_, outcome)| *outcome).collect();
            ensure!(outcomes.len() <= 1, "{txn} has two outcomes: {stored:?}");
            all.extend(outcomes);
        }
        let committed = all.iter().filter(|one| **one == Decision::Commit).count();
        let (aborted, removed) = (all.len() - committed, self.removed.len());
        Ok(format!(
            "{committed} committed, {aborted} aborted in two logs; {removed} participants removed"
        ))
    }

    /// Whether a participant has accepted or applied the commit of `txn`.
    pub(super) fn is_committed(&self, txn: TxnId) -> bool {
        let mut stored = self.outcomes.get(&txn).into_iter().flatten();
        stored.any(|(by, outcome)| by.is_some() && *outcome == Decision::Commit)
    }

    fn note(&mut self, txn: TxnId, by: Option<ParticipantId>, outcome: Decision) {
        self.outcomes.entry(txn).or_default().insert((by, outcome));
    }
}
