//! The shelf: ordered rows that belong to the Raft snapshot, and are changed in place.
//!
//! The rows of a snapshot from another replica are written under a new generation, which becomes current together with that
//! snapshot. The rows of other generations are garbage.

use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;
use redb::{ReadTransaction, ReadableTable as _, ReadableTableMetadata as _, TableDefinition};

use crate::batch::WriteBatch;
use crate::database::existing;
use crate::error::StorageError;

const CURRENT: TableDefinition<'_, (), &[u8]> = TableDefinition::new("raft_shelf_generation");
const ROWS: [TableDefinition<'_, &[u8], &[u8]>; 2] = [
    TableDefinition::new("raft_shelf_0"),
    TableDefinition::new("raft_shelf_1"),
];

/// One of the two generations, which take turns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShelfTable(bool);

#[expect(
    clippy::missing_errors_doc,
    reason = "each fails when the database does"
)]
impl ShelfTable {
    /// That of the current snapshot.
    pub fn current(read: &ReadTransaction) -> Result<Self, StorageError> {
        let row = existing(read, CURRENT)?.map(|table| table.get_owned(()));
        let row = row.transpose()?.flatten();
        Ok(Self(row.is_some_and(|row| row.value() == [1])))
    }

    /// Makes it the current one.
    pub fn make_current(self, write: &mut WriteBatch<'_>) -> Result<(), StorageError> {
        write.insert(CURRENT, (), &[u8::from(self.0)][..])
    }

    /// The other one.
    #[must_use]
    pub fn other(self) -> Self {
        Self(!self.0)
    }

    fn rows(self) -> TableDefinition<'static, &'static [u8], &'static [u8]> {
        ROWS[usize::from(self.0)]
    }

    /// How many rows it has.
    pub fn count(self, read: &ReadTransaction) -> Result<u64, StorageError> {
        let count = existing(read, self.rows())?.map(|table| table.len());
        Ok(count.transpose()?.unwrap_or_default())
    }

    /// The first `count` rows whose keys are `first` or above.
    pub fn page(
        self,
        read: &ReadTransaction,
        first: &[u8],
        count: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, StorageError> {
        let Some(table) = existing(read, self.rows())? else {
            return Ok(Vec::new());
        };
        let rows = table.range((Included(first), Unbounded))?.take(count);
        let copy = Bytes::copy_from_slice;
        let rows = rows.map(|row| row.map(|(key, value)| (copy(key.value()), copy(value.value()))));
        Ok(rows.collect::<Result<_, _>>()?)
    }

    /// The keys of the first `count` rows.
    pub fn keys(self, read: &ReadTransaction, count: usize) -> Result<Vec<Bytes>, StorageError> {
        let Some(table) = existing(read, self.rows())? else {
            return Ok(Vec::new());
        };
        let rows = table.range(..)?.take(count);
        let keys = rows.map(|row| row.map(|(key, _)| Bytes::copy_from_slice(key.value())));
        Ok(keys.collect::<Result<_, _>>()?)
    }

    /// Stores a row, or removes it.
    pub fn put(
        self,
        write: &mut WriteBatch<'_>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), StorageError> {
        match value {
            Some(value) => write.insert(self.rows(), key, value),
            None => write.remove(self.rows(), key),
        }
    }
}
