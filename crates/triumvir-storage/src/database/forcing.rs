//! Makes commits durable: with a record in the log of changes, or by forcing the database itself.

use std::collections::BTreeMap;

use parking_lot::MutexGuard;
use redb::{Durability, ReadTransaction, ReadableDatabase as _, WriteTransaction};

use super::{Database, FORMAT, FORMAT_KEY, FORMAT_VERSION, FORMAT_WITH_CHANGES};
use crate::changes::{ChangeLog, Changes};
use crate::error::StorageError;

/// The size from which the writer commits the backlog.
const BACKLOG_BYTES_MAX: usize = 32 << 10;
/// After a read, the writer commits so many records at once. So readers that come all the time find no backlog.
const EAGER_RECORDS: u32 = 8;

/// Changes whose records are forced, and that the database does not have yet. One commit for many records takes much
/// less time than one for each, and nobody waits for it.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    changes: Changes,
    /// How many more records are committed at once.
    eager: u32,
}

impl Database {
    /// Brings the log of changes into a database with the format version `found`. Returns the version after that.
    pub(super) fn recover_changes(&self, found: u32) -> Result<u32, StorageError> {
        match (&mut *self.change_log(), found) {
            (Some(log), FORMAT_WITH_CHANGES) => {
                let txn = self.begin_write()?;
                log.replay(&txn)?;
                txn.open_table(FORMAT)?.insert(FORMAT_KEY, FORMAT_VERSION)?;
                txn.commit()?;
                Ok(FORMAT_VERSION)
            }
            (Some(log), FORMAT_VERSION) => log.check_unused().map(|()| found),
            _ => Ok(found),
        }
    }

    /// Gets ready for the next batch. If the log of changes is nearly full, the database is forced in the
    /// background. A reader can wait for the commit of this force, and then the next batch waits for the reader.
    pub(crate) fn make_room(&self) -> Result<(), StorageError> {
        let mut log = self.change_log();
        let Some(log) = &mut *log else {
            return Ok(());
        };
        if log.is_nearly_full() {
            self.end_background()?;
            self.catch_up(&mut self.backlog())?;
            return self.begin_background(log.start_part().map_err(redb::StorageError::Io)?);
        }
        log.fill_ahead().map_err(redb::StorageError::Io)?;
        let mut backlog = self.backlog();
        if backlog.changes.size_bytes() >= BACKLOG_BYTES_MAX && !self.commits_in_background() {
            self.catch_up(&mut backlog)?;
        }
        Ok(())
    }

    /// Makes `changes` durable with a record. Returns false if there is no room for it.
    pub(crate) fn force_record(&self, changes: &Changes) -> Result<bool, StorageError> {
        let appended = self
            .change_log()
            .as_mut()
            .map_or(Ok(false), |log| log.append(changes));
        if !appended.map_err(redb::StorageError::Io)? {
            return Ok(false);
        }
        let mut backlog = self.backlog();
        backlog.changes.extend(changes);
        if backlog.eager > 0 && !self.commits_in_background() {
            backlog.eager -= 1;
            self.catch_up(&mut backlog)?;
        }
        Ok(true)
    }

    /// A reader must see all that was answered.
    pub(super) fn catch_up_for_reader(&self) -> Result<(), StorageError> {
        let mut backlog = self.backlog();
        backlog.eager = EAGER_RECORDS;
        self.catch_up(&mut backlog)
    }

    /// Reads all earlier batches. For the writer, which expects no further readers.
    pub(crate) fn read_once(&self) -> Result<ReadTransaction, StorageError> {
        self.catch_up(&mut self.backlog())?;
        Ok(self.inner.database.begin_read()?)
    }

    /// Commits the backlog to the database in memory. This waits for the disk only if the file grows: while the writer has
    /// a transaction open, the backlog is empty, and a force in the background writes after its transaction.
    pub(super) fn catch_up(&self, backlog: &mut Backlog) -> Result<(), StorageError> {
        if backlog.changes.size_bytes() > 0 {
            let mut txn = self.inner.database.begin_write()?;
            txn.set_durability(Durability::None)
                .map_err(|error| StorageError::Corrupted(error.to_string()))?;
            backlog.changes.apply(&txn)?;
            txn.commit()?;
            backlog.changes = Changes::default();
        }
        Ok(())
    }

    /// Commits `txn` and makes it durable, together with all records before it.
    pub(crate) fn force(&self, txn: WriteTransaction) -> Result<(), StorageError> {
        let mut log = self.change_log();
        let Some(log) = &mut *log else {
            return self.force_database(txn);
        };
        log.skip_number();
        let start = log.start_part().map_err(redb::StorageError::Io)?;
        start.put(&txn)?;
        txn.open_table(FORMAT)?
            .insert(FORMAT_KEY, FORMAT_WITH_CHANGES)?;
        self.force_database(txn)
    }

    /// Forces the changed pages of `txn` and of all commits before it.
    pub(super) fn force_database(&self, txn: WriteTransaction) -> Result<(), StorageError> {
        // This commit replaces pages of the old state. While a read transaction on that state is open, redb frees these
        // pages only in the next commit. Otherwise it would make a second commit now, just to free them.
        let old_state = self.inner.database.begin_read()?;
        txn.commit()?;
        drop(old_state);
        Ok(())
    }

    /// Forces the database itself, so that the log of changes is no longer needed.
    pub(crate) fn complete(&self) -> Result<(), StorageError> {
        let log = self.change_log().take();
        if log.is_some_and(|log| log.is_open()) {
            let txn = self.begin_write()?;
            txn.open_table(FORMAT)?.insert(FORMAT_KEY, FORMAT_VERSION)?;
            txn.commit()?;
        }
        Ok(())
    }

    /// The tables whose types are known to be right.
    pub(crate) fn checked_tables(&self) -> MutexGuard<'_, BTreeMap<String, u8>> {
        self.inner.tables.lock()
    }

    pub(super) fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.inner.backlog.lock()
    }

    fn change_log(&self) -> MutexGuard<'_, Option<ChangeLog>> {
        self.inner.changes.lock()
    }
}
