//! Reads the data of a key-value participant that does not run.

use std::ops::ControlFlow;
use std::path::Path;

use triumvir_kv::Key;
use triumvir_storage::{Database, Identity, OpenError, Options, Process, StorageError};
use triumvir_wire::v1::KvValue;

use super::messages::wire_value;
use super::tables;

/// The committed data in the directory of a key-value participant.
#[derive(Debug)]
pub struct KvFolder {
    database: Database,
    participant: String,
    undecided: usize,
}

/// The data cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum KvFolderError {
    /// The directory cannot be opened, or a participant runs on it.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The stored data cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The directory belongs to another process.
    #[error("this is not the directory of a participant")]
    NoParticipant,
}

impl KvFolder {
    /// Reads a copy of `directory` that is made in `scratch`. The directory itself does not change.
    ///
    /// # Errors
    ///
    /// See [`KvFolderError`].
    pub fn open(directory: &Path, scratch: &Path) -> Result<Self, KvFolderError> {
        let database = Database::open_copy(directory, scratch, &Options::default())?;
        let identity = Identity::read(&database)?;
        let Some(Process::Participant { name }) = identity.map(|found| found.process) else {
            return Err(KvFolderError::NoParticipant);
        };
        let intents = tables::intents(&database)?;
        let changing = intents.values().filter(|one| !one.changes().is_empty());
        Ok(Self {
            participant: name,
            undecided: changing.count(),
            database,
        })
    }

    /// The name of the participant.
    #[must_use]
    pub fn participant(&self) -> &str {
        &self.participant
    }

    /// Whether a key-value store has ever written here. The adapter of a database has no such data.
    ///
    /// # Errors
    ///
    /// The stored data cannot be read.
    pub fn is_store(&self) -> Result<bool, StorageError> {
        tables::exist(&self.database.read()?)
    }

    /// The number of transactions whose changes are stored, and of which the directory does not know whether they are
    /// committed.
    #[must_use]
    pub fn undecided(&self) -> usize {
        self.undecided
    }

    /// The committed value of a key.
    ///
    /// # Errors
    ///
    /// The stored data cannot be read.
    pub fn get(&self, key: &[u8]) -> Result<Option<KvValue>, StorageError> {
        let value = tables::value(&self.database.read()?, &Key::from(key))?;
        Ok(value.as_ref().map(wire_value))
    }

    /// Calls `visit` for each committed entry whose key begins with `prefix`, in key order, until it returns `Break`.
    ///
    /// # Errors
    ///
    /// The stored data cannot be read.
    pub fn scan(
        &self,
        prefix: &[u8],
        mut visit: impl FnMut(&[u8], KvValue) -> ControlFlow<()>,
    ) -> Result<(), StorageError> {
        tables::scan(&self.database.read()?, prefix, |key, value| {
            visit(key.as_bytes(), wire_value(&value))
        })
    }
}
