//! The tables of a Raft log: entries, vote, and the committed and purged log ids, all as encoded
//! bytes. Keys contain the group, so that several Raft groups can share one file and one writer.

use bytes::Bytes;
use redb::{ReadableTable as _, TableDefinition};

use crate::batch::WriteBatch;
use crate::database::{Database, existing};
use crate::error::StorageError;

const ENTRIES: TableDefinition<'_, (u32, u64), &[u8]> = TableDefinition::new("raft_log");
const MARKS: TableDefinition<'_, (u32, &str), &[u8]> = TableDefinition::new("raft_marks");

const VOTE: &str = "vote";
const COMMITTED: &str = "committed";
const PURGED: &str = "purged";

/// The log of one Raft group. Its writes run in a transaction of the [`Writer`](crate::Writer).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaftLog {
    group: u32,
}

/// The content of a log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoadedLog {
    /// The saved vote.
    pub vote: Option<Bytes>,
    /// The saved id of the last committed entry.
    pub committed: Option<Bytes>,
    /// The saved id of the last purged entry.
    pub purged: Option<Bytes>,
    /// The entries by ascending index, without gaps.
    pub entries: Vec<(u64, Bytes)>,
}

impl LoadedLog {
    /// Whether the log was never written.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl RaftLog {
    /// The log of `group`.
    #[must_use]
    pub fn new(group: u32) -> Self {
        Self { group }
    }

    /// Reads the whole log.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupted`] if the entries have a gap; or a read error.
    pub fn load(&self, database: &Database) -> Result<LoadedLog, StorageError> {
        let mut loaded = LoadedLog::default();
        let read = database.read()?;
        if let Some(table) = existing(&read, MARKS)? {
            let mark = |name: &str| -> Result<Option<Bytes>, StorageError> {
                let value = table.get((self.group, name))?;
                Ok(value.map(|value| Bytes::copy_from_slice(value.value())))
            };
            loaded.vote = mark(VOTE)?;
            loaded.committed = mark(COMMITTED)?;
            loaded.purged = mark(PURGED)?;
        }
        if let Some(table) = existing(&read, ENTRIES)? {
            for entry in table.range((self.group, 0)..=(self.group, u64::MAX))? {
                let (key, value) = entry?;
                let (_, index) = key.value();
                let last = loaded.entries.last().map(|(index, _)| *index);
                if last.is_some_and(|last| last + 1 != index) {
                    let reason = format!("log entry {index} follows {last:?}");
                    return Err(StorageError::Corrupted(reason));
                }
                loaded
                    .entries
                    .push((index, Bytes::copy_from_slice(value.value())));
            }
        }
        Ok(loaded)
    }

    /// Writes entries, each under its index.
    ///
    /// # Errors
    ///
    /// When the write fails.
    pub fn put_entries<T: AsRef<[u8]>>(
        &self,
        write: &mut WriteBatch<'_>,
        entries: impl IntoIterator<Item = (u64, T)>,
    ) -> Result<(), StorageError> {
        for (index, entry) in entries {
            write.insert(ENTRIES, (self.group, index), entry.as_ref())?;
        }
        Ok(())
    }

    /// Removes every entry at or above `first`.
    ///
    /// # Errors
    ///
    /// When the write fails.
    pub fn truncate_from(
        &self,
        write: &mut WriteBatch<'_>,
        first: u64,
    ) -> Result<(), StorageError> {
        write.remove_range(ENTRIES, (self.group, first), (self.group, u64::MAX))
    }

    /// Removes every entry at or below index `last`. Stores `mark`, the encoded log id of `last`.
    ///
    /// # Errors
    ///
    /// When the write fails.
    pub fn purge_through(
        &self,
        write: &mut WriteBatch<'_>,
        last: u64,
        mark: &[u8],
    ) -> Result<(), StorageError> {
        write.remove_range(ENTRIES, (self.group, 0), (self.group, last))?;
        self.put_mark(write, PURGED, mark)
    }

    /// Replaces the vote.
    ///
    /// # Errors
    ///
    /// When the write fails.
    pub fn put_vote(&self, write: &mut WriteBatch<'_>, vote: &[u8]) -> Result<(), StorageError> {
        self.put_mark(write, VOTE, vote)
    }

    /// Replaces or removes the id of the last committed entry.
    ///
    /// # Errors
    ///
    /// When the write fails.
    pub fn put_committed(
        &self,
        write: &mut WriteBatch<'_>,
        mark: Option<&[u8]>,
    ) -> Result<(), StorageError> {
        match mark {
            Some(mark) => self.put_mark(write, COMMITTED, mark),
            None => write.remove(MARKS, (self.group, COMMITTED)),
        }
    }

    fn put_mark(
        &self,
        write: &mut WriteBatch<'_>,
        name: &str,
        mark: &[u8],
    ) -> Result<(), StorageError> {
        write.insert(MARKS, (self.group, name), mark)
    }
}
