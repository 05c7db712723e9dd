//! Notes in a journal in a database whether it has only the messages of outboxes. Such a journal can go on by itself
//! after that database has lost writes.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use redb::{ReadableTable as _, TableDefinition};
use triumvir_adapter::outbox::ALONE;
use triumvir_participant::{Database, StorageError, Write, Writes};
use triumvir_storage::existing;

const TABLE: TableDefinition<'_, &str, &str> = TableDefinition::new(ALONE);

/// The keys of the part [`ALONE`] in one journal.
#[derive(Debug)]
pub struct Marks(Mutex<BTreeSet<String>>);

impl Marks {
    /// Reads them.
    ///
    /// # Errors
    ///
    /// The journal cannot be read.
    pub fn load(database: &Database) -> Result<Self, StorageError> {
        let mut keys = BTreeSet::new();
        if let Some(table) = existing(&database.read()?, TABLE)? {
            for entry in table.iter()? {
                keys.insert(entry?.0.value().to_owned());
            }
        }
        Ok(Self(Mutex::new(keys)))
    }

    /// Whether the journal has this key.
    #[doc(hidden)]
    #[must_use]
    pub fn has(&self, key: &str) -> bool {
        let keys = self.0.lock();
        keys.contains(key)
    }

    /// Adds or removes a key, and returns when that is durable. After a failure, the term ends.
    pub async fn set(&self, key: &'static str, is_set: bool, writes: &Writes) {
        let keys = || self.0.lock();
        if keys().contains(key) == is_set {
            return;
        }
        let write = Write::new(64, move |write| match is_set {
            true => write.insert(TABLE, key, ""),
            false => write.remove(TABLE, key),
        });
        if writes.force(write).await.is_ok() {
            keys().retain(|other| other != key);
            keys().extend(is_set.then(|| key.to_owned()));
        }
    }
}
