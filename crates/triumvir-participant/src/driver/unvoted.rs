//! The branches that the resource may have prepared, and for which the journal has no vote.
//!
//! A store of its own is durable before the journal is. After a crash in between, nobody would end its work. So each
//! branch is recorded here before `prepare`, and removed in the same write as its vote. The next start aborts the rest.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use futures::future::BoxFuture;
use redb::{ReadableTable as _, TableDefinition, TableError};
use tokio_util::sync::CancellationToken;
use triumvir_protocol::TxnId;

use super::calls::Done;
use super::erased::AnyResource;
use crate::{DataFolder, Refusal, StorageError, Write, Writes};

const BRANCHES: TableDefinition<'_, u128, &[u8]> = TableDefinition::new("unvoted_branches");
const ROW_BYTES: usize = 32;

type Call = BoxFuture<'static, (TxnId, Done)>;

#[derive(Debug)]
pub(crate) struct Unvoted {
    writes: Writes,
    branches: BTreeMap<TxnId, State>,
}

#[derive(Debug)]
enum State {
    /// This process prepares the branch. The token says whether the vote is still needed.
    Preparing(CancellationToken),
    /// An earlier process may have prepared it, so it is being aborted.
    Interrupted,
}

impl Unvoted {
    /// Reads what the last process has left. `None` if the resource needs no such record.
    pub(crate) fn of(
        resource: &dyn AnyResource,
        directory: &DataFolder,
        writes: &Writes,
    ) -> Result<Option<Self>, StorageError> {
        if resource.undoes_unvoted() {
            return Ok(None);
        }
        let mut branches = BTreeMap::new();
        match directory.database().read()?.open_table(BRANCHES) {
            Ok(table) => {
                for row in table.iter()? {
                    branches.insert(TxnId::from_u128(row?.0.value()), State::Interrupted);
                }
            }
            Err(TableError::TableDoesNotExist(_)) => {}
            Err(error) => return Err(error.into()),
        }
        // An earlier release can have recorded a vote without knowing this table.
        for live in directory.live() {
            branches.remove(&live.branch.txn);
        }
        let writes = writes.clone();
        Ok(Some(Self { writes, branches }))
    }

    pub(super) fn interrupted(&self) -> Vec<TxnId> {
        let all = self.branches.keys().copied();
        all.filter(|txn| self.is_interrupted(*txn)).collect()
    }

    pub(super) fn is_interrupted(&self, txn: TxnId) -> bool {
        matches!(self.branches.get(&txn), Some(State::Interrupted))
    }

    /// Notes a refused transaction. Returns true if it is unknown: then it needs an abort, because a journal that was
    /// put back can lack its row.
    pub(super) fn adopt(&mut self, txn: TxnId) -> bool {
        let entry = self.branches.entry(txn);
        let is_new = matches!(entry, Entry::Vacant(_));
        entry.or_insert(State::Interrupted);
        is_new
    }

    /// Runs `prepare` once the branch is recorded.
    pub(super) fn record(&mut self, txn: TxnId, prepare: Call) -> Call {
        let (writes, token) = (self.writes.clone(), CancellationToken::new());
        self.branches.insert(txn, State::Preparing(token.clone()));
        let row = Write::new(ROW_BYTES, move |batch| {
            batch.insert(BRANCHES, txn.as_u128(), [].as_slice())
        });
        Box::pin(async move {
            match writes.force(row).await {
                Ok(()) if !token.is_cancelled() => prepare.await,
                _ => (txn, Done::Prepared(Err(interrupted()))),
            }
        })
    }

    /// The resource cannot cancel a `prepare` that it has not seen yet.
    pub(super) fn cancel(&self, txn: TxnId) {
        if let Some(State::Preparing(token)) = self.branches.get(&txn) {
            token.cancel();
        }
    }

    /// The write that removes a branch which has a vote, or is undone.
    pub(super) fn forget(&mut self, txn: TxnId) -> Option<Write> {
        self.branches.remove(&txn)?;
        Some(Write::new(ROW_BYTES, move |batch| {
            batch.remove(BRANCHES, txn.as_u128()).map(drop)
        }))
    }

    /// The same after a refusal, which says nothing about the work of an earlier process.
    pub(super) fn forget_refused(&mut self, txn: TxnId) -> Option<Write> {
        match self.is_interrupted(txn) {
            true => None,
            false => self.forget(txn),
        }
    }
}

pub(super) fn interrupted() -> Refusal {
    let detail = "the participant was interrupted while it prepared this transaction";
    Refusal::new("interrupted", detail).retryable()
}
