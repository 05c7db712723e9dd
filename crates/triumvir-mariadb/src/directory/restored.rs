//! Notices a database that was restored to an older state, and names the committed transactions that it lacks.
//!
//! The data directory remembers what was committed, and the database has a marker for it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::SystemTime;

use redb::{ReadableTable as _, TableDefinition, TableError};
use triumvir_participant::{Database, Registered, StorageError, TxnId, Write, WriteBatch};

use crate::adapter::MariadbAdapter;
use crate::finish::marker;

const COMMITTED: TableDefinition<'_, u128, ()> = TableDefinition::new("mariadb_committed");
/// What was prepared when the last restore was noticed.
const BROUGHT_BACK: TableDefinition<'_, u128, ()> = TableDefinition::new("mariadb_brought_back");
/// Only one in so many commits forgets old ones: to read them takes time.
const FORGET_EVERY: usize = 256;
/// It forgets up to this number.
const FORGOTTEN_AT_ONCE: usize = 512;
/// If the database has the latest transactions, it has the others, too.
const LATEST: usize = 100;
/// How many markers are read at once.
const AT_ONCE: usize = 1000;

/// Remembers that a transaction was committed, for as long as its marker is kept.
pub(crate) fn remember(txn: TxnId) -> Write {
    static COMMITS: AtomicUsize = AtomicUsize::new(0);
    Write::new(64, move |write| {
        write.insert(COMMITTED, txn.as_u128(), ())?;
        if COMMITS.fetch_add(1, Relaxed).is_multiple_of(FORGET_EVERY) {
            forget_old(write)?;
        }
        Ok(())
    })
}

fn forget_old(write: &mut WriteBatch<'_>) -> Result<(), StorageError> {
    let table = match write.read_earlier()?.open_table(COMMITTED) {
        Ok(table) => table,
        Err(TableError::TableDoesNotExist(_)) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    let old = marker::oldest(SystemTime::now()).as_u128();
    for entry in table.range(..old)?.take(FORGOTTEN_AT_ONCE) {
        write.remove(COMMITTED, entry?.0.value())?;
    }
    Ok(())
}

/// Names each committed transaction that the database lacks, once. If there are any, notes that a restore has brought back
/// what is `prepared`.
pub(crate) async fn report(
    adapter: &MariadbAdapter,
    registered: &Registered,
    prepared: Vec<TxnId>,
) -> anyhow::Result<()> {
    let committed = committed(&adapter.database)?;
    let latest = &committed[committed.len().saturating_sub(LATEST)..];
    if missing(adapter, latest).await?.is_empty() {
        return Ok(());
    }
    let mut lost = BTreeSet::new();
    for some in committed.chunks(AT_ONCE) {
        lost.extend(missing(adapter, some).await?);
    }
    for txn in &lost {
        tracing::error!(%txn, "ALARM: the server was restored and has lost this committed transaction");
    }
    if !lost.is_empty() {
        let (cluster, why) = (
            &adapter.frame.cluster,
            "the server was restored or has failed over",
        );
        cluster.report_loss(why, lost.clone()).await;
    }
    let reported = Write::new(lost.len() * 32, move |write| {
        write.remove_range(BROUGHT_BACK, u128::MIN, u128::MAX)?;
        for txn in prepared {
            write.insert(BROUGHT_BACK, txn.as_u128(), ())?;
        }
        let mut table = write.open_table(COMMITTED)?;
        for txn in &lost {
            table.remove(txn.as_u128())?;
        }
        Ok(())
    });
    registered.writes.force(reported).await?;
    Ok(())
}

/// Whether a restore is why `txn` is prepared. The other databases may have been restored, too, so that nobody else has
/// the transaction any more.
pub(crate) fn has_brought_back(database: &Database, txn: TxnId) -> Result<bool, StorageError> {
    has(database, BROUGHT_BACK, txn)
}

/// Whether `txn` was committed here, as far as the data directory remembers.
pub(crate) fn was_committed(database: &Database, txn: TxnId) -> Result<bool, StorageError> {
    has(database, COMMITTED, txn)
}

/// Whether this `table` of ids has `txn`.
pub(crate) fn has(
    database: &Database,
    table: TableDefinition<'_, u128, ()>,
    txn: TxnId,
) -> Result<bool, StorageError> {
    match database.read()?.open_table(table) {
        Ok(table) => Ok(table.get(txn.as_u128())?.is_some()),
        Err(TableError::TableDoesNotExist(_)) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Those that are neither committed in the database nor prepared there.
async fn missing(adapter: &MariadbAdapter, txns: &[TxnId]) -> anyhow::Result<Vec<TxnId>> {
    if txns.is_empty() {
        return Ok(Vec::new());
    }
    let session = adapter.frame.session()?;
    let mut lent = adapter.frame.questioner(&session).await?;
    let mut found =
        marker::committed(&mut lent.connection, &adapter.xids.participant, txns).await?;
    found.extend(adapter.recover(&mut lent.connection).await?);
    lent.give_back();
    let missing = txns.iter().filter(|txn| !found.contains(txn));
    Ok(missing.copied().collect())
}

/// The remembered transactions whose markers cannot have been removed yet, oldest first.
fn committed(database: &Database) -> Result<Vec<TxnId>, StorageError> {
    let read = database.read()?;
    let table = match read.open_table(COMMITTED) {
        Ok(table) => table,
        Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        Err(error) => return Err(error.into()),
    };
    let old = marker::oldest(SystemTime::now()).as_u128();
    let entries = table.range(old..)?;
    entries
        .map(|entry| Ok(TxnId::from_u128(entry?.0.value())))
        .collect()
}

#[cfg(test)]
mod tests {
    use triumvir_storage::{Limits, Options, Writer};

    use super::*;

    #[test]
    fn only_old_commits_are_forgotten() {
        let directory = tempfile::tempdir().unwrap();
        let database = Database::open(directory.path(), &Options::default()).unwrap();
        let writer = Writer::start(&database, Limits::default());
        let (old, new) = (TxnId::at_millis(1), TxnId::at_millis(1 << 46));
        let (sender, synced) = std::sync::mpsc::channel();
        for txn in [old, new] {
            let sender = sender.clone();
            let commit = move |write: &mut WriteBatch<'_>| {
                write.insert(COMMITTED, txn.as_u128(), ())?;
                forget_old(write)
            };
            writer.submit(0, commit, move |result| sender.send(result).unwrap());
            synced.recv().unwrap().unwrap();
        }
        writer.submit_lazy(0, forget_old);
        writer.shutdown();
        let table = database.read().unwrap().open_table(COMMITTED).unwrap();
        let kept = [old, new].map(|txn| table.get(txn.as_u128()).unwrap().is_some());
        assert_eq!(kept, [false, true]);
    }
}
