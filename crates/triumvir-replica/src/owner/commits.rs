//! The committed transactions in the order of the log, for readers that follow them.

use triumvir_protocol::{RecordState, TxnId};

use super::Owner;
use crate::state::input::CommitPlace;

/// The maximum number of commits that a reader gets at once.
const PAGE_MAX: usize = 1000;

impl Owner {
    /// The place of `after` in the order of commits, or of the last commit.
    pub(super) fn find_commit(&self, after: Option<TxnId>) -> CommitPlace {
        let commits = self.decisions.commits();
        let last = || commits.kept().back().copied().unwrap_or_default();
        let txn = after.unwrap_or_else(last);
        match commits.position(txn) {
            Some(position) => CommitPlace::Found { position, txn },
            None if self.decisions.record_state(txn) == RecordState::Forgotten => {
                CommitPlace::Forgotten
            }
            None => CommitPlace::Unknown,
        }
    }

    /// Some commits after this position. `None` if the first of them is forgotten.
    pub(super) fn read_commits(&self, after: u64) -> Option<Vec<TxnId>> {
        let commits = self.decisions.commits().after(after)?;
        Some(commits.take(PAGE_MAX).collect())
    }

    /// Wakes the readers if there are new commits.
    pub(super) fn publish_last_commit(&self) {
        let last = self.decisions.commits().last();
        self.channels
            .last_commit
            .send_if_modified(|known| std::mem::replace(known, last) != last);
    }
}
