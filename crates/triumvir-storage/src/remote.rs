//! A database in memory whose changes become durable somewhere else.

use std::fmt::Debug;

use crate::error::StorageError;

/// Where the changes of a [`Database::remote`](crate::Database::remote) become durable.
pub trait Remote: Debug + Send + Sync {
    /// Makes `changes` durable, all or none. They are in order. Afterwards, the database in memory gets those that are
    /// left in the list. Called on the writer's thread.
    ///
    /// # Errors
    ///
    /// It is unknown whether they are durable.
    fn force(&self, changes: &mut Vec<Row<'_>>) -> Result<(), StorageError>;
}

/// The state of one key of a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Row<'a> {
    /// The name of the table.
    pub table: &'a str,
    /// Stands for the types of its keys and values.
    pub kind: u8,
    /// The key, as redb stores it.
    pub key: &'a [u8],
    /// The value. `None` if the key is removed.
    pub value: Option<&'a [u8]>,
}

/// The error for a change that no [`Row`] can express.
pub(crate) fn unsupported() -> StorageError {
    let why = "a journal in a database can only insert and remove single keys of the usual types";
    redb::StorageError::Io(std::io::Error::other(why)).into()
}
