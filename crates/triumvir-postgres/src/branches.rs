//! Stores which database transactions belong to each branch. A branch is stored in the same commit
//! as its vote: in tables of the data directory, or as the note in its row of the journal.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use redb::{ReadableTable as _, ReadableTableMetadata as _, TableDefinition, TableError};
use triumvir_adapter::database::Sighting;
use triumvir_participant::{
    Database, JournalReader, JournalledBranch, ResourceError, StorageError, TxnId, Write,
    WriteBatch,
};
use triumvir_wire::v1::PostgresBranch;

/// Branches that have voted and have not ended.
const LIVE: TableDefinition<'_, u128, &[u8]> = TableDefinition::new("postgres_live");
/// Committed branches, and *inherited* branches, whose votes were in a lost data directory.
const KEPT: TableDefinition<'_, u128, &[u8]> = TableDefinition::new("postgres_kept");

/// A [`Complete`]: system identifier, timeline, and time.
const COMPLETE: TableDefinition<'_, (), (u64, u32, u64)> =
    TableDefinition::new("postgres_complete");

/// How long a committed branch is kept. A failover can undo its `COMMIT PREPARED`, which is then
/// repeated.
const KEPT_TIME: Duration = Duration::from_secs(24 * 60 * 60);
/// Maximum number of committed branches that are kept. If there are more, the oldest are removed
/// before their time is over.
const KEPT_MAX: u64 = 1_000_000;
/// Only one in so many commits removes old branches: to read them takes time.
const REMOVE_EVERY: u64 = 256;
/// Maximum number of old branches that it removes.
const REMOVED_AT_ONCE: usize = 512;

/// The live branches in memory, and all stored branches on disk.
#[derive(Debug)]
pub(crate) struct Branches {
    pub(crate) database: Database,
    /// Set if the journal is in the database. Then [`LIVE`] is not used, and [`KEPT`] only for inherited branches.
    notes: Option<JournalReader>,
    /// When this process has committed a branch last, in milliseconds since the Unix epoch.
    pub(crate) last_commit: AtomicU64,
    /// How many branches this process has committed.
    commits: AtomicU64,
    live: Mutex<HashMap<TxnId, Live>>,
}

#[derive(Debug)]
struct Live {
    branch: Arc<PostgresBranch>,
    /// `None` if this process has not voted on it, or has begun to finish it.
    sighting: Option<Sighting>,
}

/// The time since which this data directory has recorded every vote on one server and timeline, in
/// milliseconds since the Unix epoch, by the database's clock. Votes before that time may have been
/// in a data directory that is lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Complete {
    pub(crate) system: u64,
    pub(crate) timeline: u32,
    pub(crate) since_millis: u64,
}

impl Branches {
    pub(crate) fn new(database: Database, notes: Option<JournalReader>) -> Self {
        Self {
            database,
            notes,
            last_commit: AtomicU64::new(0),
            commits: AtomicU64::new(0),
            live: Mutex::default(),
        }
    }

    /// The branch of `txn`, if it has voted and has not ended.
    pub(crate) fn live(&self, txn: TxnId) -> Option<Arc<PostgresBranch>> {
        self.lock().get(&txn).map(|live| live.branch.clone())
    }

    /// When the vote has seen the branch of `txn`. Only the first attempt to finish it gets this.
    pub(crate) fn take_sighting(&self, txn: TxnId) -> Option<Sighting> {
        self.lock().get_mut(&txn)?.sighting.take()
    }

    /// Adds a branch that votes YES. The returned write must be in the same commit as the vote.
    pub(crate) fn vote(&self, txn: TxnId, branch: PostgresBranch, sighting: Sighting) -> Write {
        let bytes = branch.encode_to_vec();
        let (branch, sighting) = (Arc::new(branch), Some(sighting));
        self.lock().insert(txn, Live { branch, sighting });
        if self.notes.is_some() {
            return Write::note(txn, bytes);
        }
        Write::new(bytes.len() + 32, move |write| {
            write.insert(LIVE, txn.as_u128(), &*bytes)
        })
    }

    /// Marks a branch as committed. It is kept for [`KEPT_TIME`].
    /// `is_proven` says that the adapter's own statements have committed it.
    pub(crate) fn committed(&self, txn: TxnId, is_proven: bool) -> Option<Write> {
        let branch = self.lock().remove(&txn)?.branch;
        if self.notes.is_some() {
            return is_proven.then(Write::proven);
        }
        let committed_millis = millis(SystemTime::now());
        self.last_commit.store(committed_millis, Relaxed);
        let branch = PostgresBranch {
            committed_millis,
            ..(*branch).clone()
        };
        let commits = self.commits.fetch_add(1, Relaxed);
        Some(keep(txn, &branch, commits.is_multiple_of(REMOVE_EVERY)))
    }

    /// Removes an aborted branch.
    pub(crate) fn aborted(&self, txn: TxnId) -> Option<Write> {
        self.lock().remove(&txn)?;
        let remove = Write::new(32, move |write| write.remove(LIVE, txn.as_u128()));
        self.notes.is_none().then_some(remove)
    }

    /// Stores a branch that the cluster waits for and that this journal does not know.
    pub(crate) fn inherit(&self, txn: TxnId, branch: &PostgresBranch) -> Write {
        let (bytes, has_commits) = (branch.encode_to_vec(), self.notes.is_none());
        Write::new(bytes.len() + 64, move |write| {
            if has_commits && write.open_table(KEPT)?.get(txn.as_u128())?.is_some() {
                return Ok(());
            }
            write.insert(KEPT, txn.as_u128(), &*bytes)
        })
    }

    /// The stored data of a committed or inherited branch.
    pub(crate) fn kept(&self, txn: TxnId) -> Result<Option<PostgresBranch>, StorageError> {
        match &self.notes {
            Some(notes) if notes.branch(txn)? == JournalledBranch::Committed => noted(notes, txn),
            _ => self.stored(KEPT, txn),
        }
    }

    fn stored(
        &self,
        table: TableDefinition<'_, u128, &[u8]>,
        txn: TxnId,
    ) -> Result<Option<PostgresBranch>, StorageError> {
        let read = self.database.read()?;
        let table = match read.open_table(table) {
            Ok(table) => table,
            Err(TableError::TableDoesNotExist(_)) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let Some(bytes) = table.get(txn.as_u128())? else {
            return Ok(None);
        };
        decode(txn, bytes.value()).map(Some)
    }

    /// The stored [`Complete`].
    pub(crate) fn complete(&self) -> Result<Option<Complete>, StorageError> {
        let read = self.database.read()?;
        let table = match read.open_table(COMPLETE) {
            Ok(table) => table,
            Err(TableError::TableDoesNotExist(_)) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let stored = table.get(())?.map(|stored| stored.value());
        Ok(stored.map(|(system, timeline, since_millis)| Complete {
            system,
            timeline,
            since_millis,
        }))
    }

    /// The committed branches for which `is_wanted` is true. Reads only the `latest` ones.
    pub(crate) fn among_committed(
        &self,
        latest: usize,
        is_wanted: impl Fn(&PostgresBranch) -> bool,
    ) -> Result<Vec<(TxnId, PostgresBranch)>, StorageError> {
        let read = self.database.read()?;
        let table = match read.open_table(KEPT) {
            Ok(table) => table,
            Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
            Err(error) => return Err(error.into()),
        };
        let mut found = Vec::new();
        for entry in table.iter()?.rev().take(latest) {
            let (txn, bytes) = entry?;
            let Ok(branch) = PostgresBranch::decode(bytes.value()) else {
                continue;
            };
            if !branch.inherited && is_wanted(&branch) {
                found.push((TxnId::from_u128(txn.value()), branch));
            }
        }
        Ok(found)
    }

    /// Reads a live branch from disk into memory after a restart.
    pub(crate) fn recover(&self, txn: TxnId) -> Result<(), ResourceError> {
        let stored = match &self.notes {
            Some(notes) => noted(notes, txn),
            None => self.stored(LIVE, txn),
        };
        let stored = stored.map_err(ResourceError::new)?;
        let missing = || {
            ResourceError::new(format!(
                "{txn} has a vote, but its database transactions are not stored"
            ))
        };
        let (branch, sighting) = (Arc::new(stored.ok_or_else(missing)?), None);
        self.lock().insert(txn, Live { branch, sighting });
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<TxnId, Live>> {
        self.live.lock()
    }
}

/// Stores a new [`Complete`].
pub(crate) fn put_complete(complete: Complete) -> Write {
    Write::new(64, move |write| {
        let Complete {
            system,
            timeline,
            since_millis,
        } = complete;
        let value = (system, timeline, since_millis);
        write.insert(COMPLETE, (), value)
    })
}

/// Stores a committed branch, and perhaps removes branches that have been kept long enough.
fn keep(txn: TxnId, branch: &PostgresBranch, removes_old: bool) -> Write {
    let bytes = branch.encode_to_vec();
    Write::new(bytes.len() + 64, move |write| {
        write.remove(LIVE, txn.as_u128())?;
        write.insert(KEPT, txn.as_u128(), &*bytes)?;
        if removes_old {
            remove_old(write)?;
        }
        Ok(())
    })
}

fn noted(notes: &JournalReader, txn: TxnId) -> Result<Option<PostgresBranch>, StorageError> {
    notes.note(txn)?.map(|note| decode(txn, &note)).transpose()
}

fn decode(txn: TxnId, bytes: &[u8]) -> Result<PostgresBranch, StorageError> {
    PostgresBranch::decode(bytes)
        .map_err(|error| StorageError::Corrupted(format!("the branch of {txn}: {error}")))
}

fn remove_old(write: &mut WriteBatch<'_>) -> Result<(), StorageError> {
    let table = match write.read_earlier()?.open_table(KEPT) {
        Ok(table) => table,
        Err(TableError::TableDoesNotExist(_)) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    let excess = table.len()?.saturating_sub(KEPT_MAX);
    let since = millis(SystemTime::now() - KEPT_TIME);
    for (place, entry) in (0..).zip(table.iter()?.take(REMOVED_AT_ONCE)) {
        let (txn, bytes) = entry?;
        let committed = PostgresBranch::decode(bytes.value()).map_or(0, |b| b.committed_millis);
        if committed < since || place < excess {
            write.remove(KEPT, txn.value())?;
        }
    }
    Ok(())
}

/// Milliseconds since the Unix epoch.
pub(crate) fn millis(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use triumvir_storage::{Limits, Options, Writer};

    use super::*;

    #[test]
    fn only_old_branches_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        let database = Database::open(directory.path(), &Options::default()).unwrap();
        let writer = Writer::start(&database, Limits::default());
        let (old, new) = (TxnId::from_u128(1), TxnId::from_u128(2));
        let (sender, synced) = std::sync::mpsc::channel();
        for (txn, age) in [(old, 2 * KEPT_TIME), (new, KEPT_TIME / 2)] {
            let branch = PostgresBranch {
                committed_millis: millis(SystemTime::now() - age),
                ..PostgresBranch::default()
            };
            let sender = sender.clone();
            let commit = move |write: &mut WriteBatch<'_>| {
                write.insert(KEPT, txn.as_u128(), &*branch.encode_to_vec())?;
                remove_old(write)
            };
            writer.submit(0, commit, move |result| sender.send(result).unwrap());
            synced.recv().unwrap().unwrap();
        }
        writer.submit_lazy(0, remove_old);
        writer.shutdown();
        let branches = Branches::new(database, None);
        let kept = [old, new].map(|txn| branches.kept(txn).unwrap().is_some());
        assert_eq!(kept, [false, true]);
    }
}
