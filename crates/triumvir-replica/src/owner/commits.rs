//! The committed transactions in the order of the log, for readers that follow them.

use triumvir_protocol::{Decisions, RecordState, TxnId};

use crate::state::input::CommitPlace;

/// The maximum number of commits that a reader gets at once.
const PAGE_MAX: usize = 1000;

/// The place of `after` in the order of commits, or of the last commit.
pub(super) fn find_commit(decisions: &Decisions, after: Option<TxnId>) -> CommitPlace {
    let commits = decisions.commits();
    let last = || commits.latest(1).next().unwrap_or_default();
    let txn = after.unwrap_or_else(last);
    match commits.position(txn) {
        Some(position) => CommitPlace::Found { position, txn },
        None if decisions.record_state(txn) == RecordState::Forgotten => CommitPlace::Forgotten,
        None => CommitPlace::Unknown,
    }
}

/// Some commits after this position. `None` if the first of them is forgotten.
pub(super) fn read_commits(decisions: &Decisions, after: u64) -> Option<Vec<TxnId>> {
    let commits = decisions.commits().after(after)?;
    Some(commits.take(PAGE_MAX).collect())
}
