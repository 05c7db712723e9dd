//! Work that an application has prepared and that no vote covers. The cluster asks for it before it answers a client.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use triumvir_participant::{JournalledBranch, TxnId};
use triumvir_wire::v1::PostgresBranch;

use crate::adapter::PostgresAdapter;
use crate::finish::Fate;
use crate::vote::prepared::{Found, Seen};

/// How often the journal is read until the end of a branch is recorded.
const RECORDED_EVERY: Duration = Duration::from_millis(10);

/// What the cluster tells clients and operators about work that was prepared after its transaction had committed.
pub(crate) const COPY: &str = "other work was prepared under this id after the transaction had committed, and was \
                               rolled back: each transaction needs a new id";
/// The same about work of a committed transaction whose commit request did not name this participant.
pub(crate) const NOT_NAMED: &str = "work was prepared here, but the commit request did not name this participant: the \
                                    work was rolled back";

impl PostgresAdapter {
    /// The names of this work. A second copy of committed work is undone here, so that nothing stays locked.
    pub(crate) async fn unclaimed(&self, txn: TxnId) -> Vec<String> {
        let Ok(seen) = self.look(txn).await else {
            return Vec::new(); // The participant reports that its database cannot be used.
        };
        let live = self.branches.live(txn);
        let is_live = |found: &&Found| live.as_deref().is_some_and(|branch| has(branch, found));
        let here = seen.found.iter().filter(|found| found.here);
        let others: Vec<_> = here.filter(|found| !is_live(found)).collect();
        if others.is_empty() {
            return Vec::new();
        }
        // The commit of the first work may not be recorded yet. Its record tells the two apart.
        let recorded = async {
            while matches!(self.frame.journal.branch(txn), Ok(JournalledBranch::Live)) {
                sleep(RECORDED_EVERY).await;
            }
        };
        let _ = timeout(self.config.call_timeout, recorded).await;
        let kept = self.branches.kept(txn).ok().flatten();
        let kept = kept.filter(|kept| !kept.inherited);
        let mut names = Vec::new();
        for found in others {
            if kept.as_ref().is_some_and(|kept| has(kept, found)) {
                continue;
            }
            let undone = match &kept {
                Some(kept) => self.undo_copy(txn, kept, &seen, found).await,
                None => false,
            };
            if !undone {
                names.push(self.names.name(txn, &found.piece));
            }
        }
        names
    }

    /// Undoes `found`, which was prepared after the branch `kept` had committed. False if that is not certain.
    async fn undo_copy(
        &self,
        txn: TxnId,
        kept: &PostgresBranch,
        seen: &Seen,
        found: &Found,
    ) -> bool {
        let first = kept.pieces.iter().find(|piece| piece.name == found.piece);
        if let Some(first) = first
            && !matches!(
                self.fate(&seen.session, kept, first).await,
                Ok(Fate::Committed)
            )
        {
            return false;
        }
        self.frame.cluster.report_undone(txn, COPY).await;
        let undone = self.roll_back(&seen.session, txn, found).await;
        undone.is_ok()
    }
}

/// Whether `found` is a piece of `branch`.
fn has(branch: &PostgresBranch, found: &Found) -> bool {
    let mut pieces = branch.pieces.iter();
    pieces.any(|piece| piece.name == found.piece && piece.xid == found.xid)
}
