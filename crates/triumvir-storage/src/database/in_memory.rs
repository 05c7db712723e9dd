//! A database without files. A [`Remote`] makes its changes durable.

use std::sync::Arc;

use redb::backends::InMemoryBackend;

use super::{Database, Options};
use crate::changes::Changes;
use crate::error::{OpenError, StorageError};
use crate::remote::{Remote, Row};

/// All pages are in memory anyway.
const CACHE_BYTES: usize = 1 << 20;

impl Database {
    /// An empty database that nothing makes durable.
    #[doc(hidden)]
    pub fn in_memory() -> Result<Self, OpenError> {
        let options = Options {
            cache_bytes: CACHE_BYTES,
            ..Options::default()
        };
        Self::open_on(InMemoryBackend::new(), &options)
    }

    /// A database in memory with these `rows`. Its writer has `remote` make each batch durable. Such a batch may use
    /// only [`insert`](crate::WriteBatch::insert) and [`remove`](crate::WriteBatch::remove).
    ///
    /// # Errors
    ///
    /// A row is malformed.
    pub fn remote<'r>(
        rows: impl IntoIterator<Item = Row<'r>>,
        remote: Arc<dyn Remote>,
    ) -> Result<Self, StorageError> {
        let this = Self::in_memory().map_err(|error| StorageError::Corrupted(error.to_string()))?;
        this.commit_in_memory(&Changes::of(rows))?;
        this.inner.remote.get_or_init(|| remote);
        Ok(this)
    }

    pub(crate) fn is_remote(&self) -> bool {
        self.inner.remote.get().is_some()
    }

    /// Makes `changes` durable, if the database is remote.
    pub(crate) fn force_remote(&self, changes: &Changes) -> Option<Result<(), StorageError>> {
        let remote = self.inner.remote.get()?;
        Some(changes.rows().and_then(|mut rows| {
            remote.force(&mut rows)?;
            self.commit_in_memory(&Changes::of(rows))
        }))
    }

    fn commit_in_memory(&self, changes: &Changes) -> Result<(), StorageError> {
        if changes.size_bytes() > 0 {
            let txn = self.inner.database.begin_write()?;
            changes.apply(&txn)?;
            txn.commit()?;
        }
        Ok(())
    }
}
