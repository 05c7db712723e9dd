//! What the data folder has about each transaction for which the service was called. A restarted adapter
//! finds here the reservations without a vote, and tells the service to release them.

use std::sync::OnceLock;

use prost::Message as _;
use redb::{ReadableTable as _, TableDefinition, TableError};
use serde_json::value::RawValue;
use triumvir_participant::{
    DataFolder, JournalReader, JournalledBranch, StorageError, TxnId, Write, WriteError, Writes,
};
use triumvir_wire::v1::ServiceBranch;

const BRANCHES: TableDefinition<'_, u128, &[u8]> = TableDefinition::new("service_branches");

#[derive(Debug)]
pub(crate) struct Ledger {
    journal: JournalReader,
    /// Set once the cluster has accepted this start. No call is made before.
    writes: OnceLock<Writes>,
}

impl Ledger {
    pub(crate) fn new(folder: &DataFolder) -> Self {
        Self {
            journal: folder.journal(),
            writes: OnceLock::new(),
        }
    }

    pub(crate) fn open(&self, writes: Writes) {
        // The runtime calls this only once.
        let _ = self.writes.set(writes);
    }

    /// Records that `prepare` is about to be called.
    pub(crate) async fn prepare(&self, txn: TxnId, request: &RawValue) -> Result<(), WriteError> {
        let request = Some(request.get().to_owned());
        self.force(txn, request, false).await
    }

    /// Records that `abort` is about to be called, so that `prepare` never follows.
    pub(crate) async fn abort(&self, txn: TxnId) -> Result<(), WriteError> {
        // After a crash, the journal names a branch with a vote again, and only `abort` follows for it.
        match self.branch(txn).await {
            JournalledBranch::Live => Ok(()),
            _ => self.force(txn, None, false).await,
        }
    }

    /// Records that the service has answered `abort`.
    pub(crate) async fn aborted(&self, txn: TxnId) -> Result<(), WriteError> {
        // A takeover reads the whole ledger, so it keeps nothing that the journal's row says, too.
        if self.has_copies() && self.branch(txn).await == JournalledBranch::Refused {
            return self.write(remove(vec![txn])).await;
        }
        self.force(txn, None, true).await
    }

    /// Whether the journal is in a database.
    fn has_copies(&self) -> bool {
        self.journal.has_tables()
    }

    /// What the journal has about `txn`, if it can be read.
    async fn branch(&self, txn: TxnId) -> JournalledBranch {
        let journal = self.journal.clone();
        let read = move || journal.branch(txn).ok();
        let branch = match self.has_copies() {
            // It may wait for a query.
            true => tokio::task::spawn_blocking(read).await.ok().flatten(),
            false => read(),
        };
        branch.unwrap_or(JournalledBranch::Unknown)
    }

    async fn force(
        &self,
        txn: TxnId,
        request: Option<String>,
        aborted: bool,
    ) -> Result<(), WriteError> {
        let branch = ServiceBranch { request, aborted }.encode_to_vec();
        self.write(Write::new(branch.len() + 32, move |write| {
            write.insert(BRANCHES, txn.as_u128(), branch.as_slice())
        }))
        .await
    }

    /// Forgets a transaction that the service has refused.
    pub(crate) async fn refused(&self, txn: TxnId) -> Result<(), WriteError> {
        self.write(remove(vec![txn])).await
    }

    async fn write(&self, write: Write) -> Result<(), WriteError> {
        match self.writes.get() {
            Some(writes) => writes.force(write).await,
            None => Err(WriteError::Closed),
        }
    }
}

/// Forgets transactions.
pub(crate) fn remove(txns: Vec<TxnId>) -> Write {
    Write::new(txns.len() * 32, move |write| {
        for txn in txns {
            write.remove(BRANCHES, txn.as_u128())?;
        }
        Ok(())
    })
}

/// All transactions in the data folder.
pub(crate) fn read(folder: &DataFolder) -> Result<Vec<(TxnId, ServiceBranch)>, StorageError> {
    let read = folder.database().read()?;
    let table = match read.open_table(BRANCHES) {
        Ok(table) => table,
        Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        Err(error) => return Err(error.into()),
    };
    let mut branches = Vec::new();
    for entry in table.iter()? {
        let (txn, branch) = entry?;
        // An unreadable record counts as one without a request: the service is told to abort.
        let branch = ServiceBranch::decode(branch.value()).unwrap_or_default();
        branches.push((TxnId::from_u128(txn.value()), branch));
    }
    Ok(branches)
}
