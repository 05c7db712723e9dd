//! The changes that all writes of one batch make together.

use std::borrow::Borrow;
use std::{fmt, io};

use redb::{
    Key, ReadTransaction, Table, TableDefinition, TableHandle as _, Value, WriteTransaction,
};

use crate::changes::{Action, Changes};
use crate::database::Database;
use crate::error::StorageError;
use crate::{remote, rows};

/// The changes of a batch. They become durable together.
///
/// [`insert`](Self::insert), [`remove`](Self::remove) and [`remove_range`](Self::remove_range) only note a change. If a
/// batch uses nothing else, a small record of its changes is forced, and the database gets them later.
///
/// If a change fails, the whole batch fails, also if the caller ignores the error.
pub struct WriteBatch<'t> {
    database: &'t Database,
    /// What `transaction` does not have yet.
    changes: Changes,
    /// Set if the batch has changed something that cannot be recorded.
    transaction: Option<WriteTransaction>,
    /// Why changes were dropped.
    failure: Option<String>,
}

impl<'t> WriteBatch<'t> {
    /// Creates a batch without changes.
    pub(crate) fn new(database: &'t Database) -> Self {
        Self {
            database,
            changes: Changes::default(),
            transaction: None,
            failure: None,
        }
    }

    /// Makes all changes durable.
    pub(crate) fn force(mut self) -> Result<(), StorageError> {
        if let Some(failure) = self.failure {
            let why = format!("a write has ignored an error: {failure}");
            return Err(redb::StorageError::Io(io::Error::other(why)).into());
        }
        if let Some(forced) = self.database.force_remote(&self.changes) {
            return forced;
        }
        if self.transaction.is_none() && self.database.force_record(&self.changes)? {
            return Ok(());
        }
        self.database.force(self.take_transaction()?)
    }

    /// Stores `value` under `key`, in place of an earlier value.
    ///
    /// # Errors
    ///
    /// When the database fails.
    pub fn insert<'k, 'v, K: Key, V: Value>(
        &mut self,
        table: TableDefinition<'_, K, V>,
        key: impl Borrow<K::SelfType<'k>>,
        value: impl Borrow<V::SelfType<'v>>,
    ) -> Result<(), StorageError> {
        let (key, value) = (K::as_bytes(key.borrow()), V::as_bytes(value.borrow()));
        self.change(table, Action::Insert, key.as_ref(), value.as_ref())
    }

    /// Removes `key` and its value, if it exists.
    ///
    /// # Errors
    ///
    /// When the database fails.
    pub fn remove<'k, K: Key, V: Value>(
        &mut self,
        table: TableDefinition<'_, K, V>,
        key: impl Borrow<K::SelfType<'k>>,
    ) -> Result<(), StorageError> {
        let key = K::as_bytes(key.borrow());
        self.change(table, Action::Remove, key.as_ref(), &[])
    }

    /// Removes all keys from `first` to `last`, both included.
    ///
    /// # Errors
    ///
    /// When the database fails.
    pub fn remove_range<'k, K: Key, V: Value>(
        &mut self,
        table: TableDefinition<'_, K, V>,
        first: impl Borrow<K::SelfType<'k>>,
        last: impl Borrow<K::SelfType<'k>>,
    ) -> Result<(), StorageError> {
        let (first, last) = (K::as_bytes(first.borrow()), K::as_bytes(last.borrow()));
        self.change(table, Action::RemoveRange, first.as_ref(), last.as_ref())
    }

    /// Reads what earlier batches have written, without the changes of this one. This costs much less than
    /// [`open_table`](Self::open_table).
    ///
    /// # Errors
    ///
    /// When the database fails.
    pub fn read_earlier(&self) -> Result<ReadTransaction, StorageError> {
        self.database.read_once()
    }

    /// Opens a table, for everything that the other methods cannot do. The table is created if it does not exist. The
    /// batch then takes much longer to force, so do not call this for every transaction.
    ///
    /// # Errors
    ///
    /// When the database fails, or the table has other types.
    pub fn open_table<K: Key, V: Value>(
        &mut self,
        table: TableDefinition<'_, K, V>,
    ) -> Result<Table<'_, K, V>, StorageError> {
        if self.database.is_remote() {
            return Err(self.remember(remote::unsupported()));
        }
        let transaction = self.take_transaction()?;
        Ok(self.transaction.insert(transaction).open_table(table)?)
    }

    /// A transaction of the database with all changes so far.
    fn take_transaction(&mut self) -> Result<WriteTransaction, StorageError> {
        let transaction = match self.transaction.take() {
            Some(transaction) => transaction,
            None => self.database.begin_write()?,
        };
        let applied = std::mem::take(&mut self.changes).apply(&transaction);
        applied.map_err(|error| self.remember(error))?;
        Ok(transaction)
    }

    fn remember(&mut self, error: StorageError) -> StorageError {
        let cause = std::error::Error::source(&error).unwrap_or(&error);
        self.failure.get_or_insert_with(|| cause.to_string());
        error
    }

    fn change<K: Key, V: Value>(
        &mut self,
        table: TableDefinition<'_, K, V>,
        action: Action,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), StorageError> {
        let changed = self.try_change(table, action, key, value);
        changed.map_err(|error| self.remember(error))
    }

    /// Notes a change, or makes it at once if no record can have it.
    fn try_change<K: Key, V: Value>(
        &mut self,
        table: TableDefinition<'_, K, V>,
        action: Action,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), StorageError> {
        let Some(kind) = rows::kind::<K, V>() else {
            return action.run(&mut self.open_table(table)?, key, value);
        };
        // A record for a table of other types could never be applied, and the folder would not open again.
        let mut tables = self.database.checked_tables();
        if tables.get(table.name()) != Some(&kind) && !self.database.is_remote() {
            self.open_table(table)?;
            tables.insert(table.name().to_owned(), kind);
        }
        self.changes.push(action, kind, table.name(), key, value);
        Ok(())
    }
}

impl fmt::Debug for WriteBatch<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WriteBatch").finish_non_exhaustive()
    }
}
