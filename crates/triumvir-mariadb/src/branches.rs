//! The branches that have voted YES and have not ended, and the database in which they are.

use std::collections::HashMap;

use parking_lot::{Mutex, MutexGuard};
use redb::{ReadableTable as _, TableDefinition, TableError};
use triumvir_adapter::database::Sighting;
use triumvir_participant::{Database, StorageError, TxnId, Write};

use crate::finish::marker::Stamp;

/// The identity of the database that holds the branches of this data directory.
const STORE: TableDefinition<'_, (), &str> = TableDefinition::new("mariadb_store");

/// The vote has seen the branch of an application, and its connection had ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seen {
    pub(crate) sighting: Sighting,
    pub(crate) stamp: Stamp,
}

#[derive(Debug)]
pub(crate) struct Branches {
    /// With what the vote has seen.
    live: Mutex<HashMap<TxnId, Option<Seen>>>,
    /// Whether the journal is in the database. Then each branch has the identity as its note.
    has_notes: bool,
}

impl Branches {
    pub(crate) fn new(has_notes: bool) -> Self {
        let live = Mutex::default();
        Self { live, has_notes }
    }

    /// Whether the branch of `txn` has voted YES and has not ended.
    pub(crate) fn is_live(&self, txn: TxnId) -> bool {
        self.lock().contains_key(&txn)
    }

    pub(crate) fn has_live(&self) -> bool {
        !self.lock().is_empty()
    }

    /// Adds a branch that votes YES in the database `store`. The returned write must be in the same
    /// commit as the vote.
    pub(crate) fn vote(&self, txn: TxnId, store: &str, seen: Option<Seen>) -> Write {
        self.lock().insert(txn, seen);
        if self.has_notes {
            return Write::note(txn, store.into());
        }
        let store = store.to_owned();
        Write::new(store.len() + 32, move |write| {
            write.insert(STORE, (), store.as_str())
        })
    }

    /// Adds a branch that has voted before a restart.
    pub(crate) fn recover(&self, txn: TxnId) {
        self.lock().insert(txn, None);
    }

    /// What the vote has seen of the branch of `txn`.
    pub(crate) fn seen(&self, txn: TxnId) -> Option<Seen> {
        *self.lock().get(&txn)?
    }

    /// Removes a branch that has ended.
    pub(crate) fn ended(&self, txn: TxnId) {
        self.lock().remove(&txn);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<TxnId, Option<Seen>>> {
        self.live.lock()
    }
}

/// The identity of the database in which this data directory has voted. `None` before the first vote.
pub(crate) fn store(database: &Database) -> Result<Option<String>, StorageError> {
    let read = database.read()?;
    let table = match read.open_table(STORE) {
        Ok(table) => table,
        Err(TableError::TableDoesNotExist(_)) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    Ok(table.get(())?.map(|stored| stored.value().to_owned()))
}
