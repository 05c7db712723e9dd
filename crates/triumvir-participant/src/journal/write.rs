//! Writes of a resource into the data directory's database. The runtime makes them durable together
//! with the journal.

use std::fmt;

use tokio::sync::oneshot;
use triumvir_protocol::TxnId;
use triumvir_storage::{StorageError, WriteBatch, WriteError, Writer};

use crate::tables::NOTES;

type Apply = Box<dyn FnOnce(&mut WriteBatch<'_>) -> Result<(), StorageError> + Send>;
type Durable = Box<dyn FnOnce() + Send>;

/// Changes to the resource's tables in the data directory's database. The changes and the journal
/// record to which they belong are committed together, in one database transaction.
pub struct Write {
    apply: Apply,
    durable: Option<Durable>,
    size_bytes: usize,
    is_proven: bool,
}

impl Write {
    /// Creates a write of about `size_bytes`.
    ///
    /// `apply` runs once on the writer's thread, in the order in which the resource's calls
    /// finished, and must be quick. It opens the resource's own tables, whose names must not begin
    /// with `journal_` or `kv_`. If it fails or panics, the process stops, because the write cannot
    /// become durable.
    pub fn new(
        size_bytes: usize,
        apply: impl FnOnce(&mut WriteBatch<'_>) -> Result<(), StorageError> + Send + 'static,
    ) -> Self {
        Self {
            apply: Box::new(apply),
            durable: None,
            size_bytes,
            is_proven: false,
        }
    }

    /// Stores `note` in the row of the branch of `txn`, which keeps it after the branch has ended. Only for a journal
    /// in tables.
    #[must_use]
    pub fn note(txn: TxnId, note: Vec<u8>) -> Self {
        Self::new(note.len(), move |write| {
            write.insert(NOTES, txn.as_u128(), &*note)
        })
    }

    /// The result of a commit that needs no record to be acknowledged. Only if [`Resource::holds_journal`], and the
    /// resource's own statement has committed all work of the branch, without a warning. What it has only found
    /// committed may be missing on a standby server.
    ///
    /// [`Resource::holds_journal`]: crate::Resource::holds_journal
    #[must_use]
    pub fn proven() -> Self {
        Self {
            is_proven: true,
            ..Self::new(0, |_| Ok(()))
        }
    }

    pub(crate) fn is_proven(&self) -> bool {
        self.is_proven
    }

    /// Calls `durable` once the write is on stable storage. The calls come in order, on the
    /// writer's thread, and must not block.
    #[must_use]
    pub fn on_durable(self, durable: impl FnOnce() + Send + 'static) -> Self {
        Self {
            durable: Some(Box::new(durable)),
            ..self
        }
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Whether this write may wait until another write is fsynced.
    pub(crate) fn can_wait(&self) -> bool {
        self.durable.is_none()
    }

    pub(crate) fn into_parts(self) -> (Apply, Option<Durable>) {
        (self.apply, self.durable)
    }
}

/// Makes a resource's writes durable that belong to no branch.
#[derive(Clone, Debug)]
pub struct Writes(Writer);

impl Writes {
    pub(crate) fn new(writer: Writer) -> Self {
        Self(writer)
    }

    /// Writes `write` and returns once it is on stable storage.
    ///
    /// # Errors
    ///
    /// The write is not durable, and the process is about to stop.
    pub async fn force(&self, write: Write) -> Result<(), WriteError> {
        let size = write.size_bytes();
        let (apply, durable) = write.into_parts();
        let (done, synced) = oneshot::channel();
        self.0.submit(size, apply, move |result| {
            if let (Ok(()), Some(durable)) = (&result, durable) {
                durable();
            }
            // The receiver is gone only when the process is about to stop.
            let _ = done.send(result);
        });
        synced.await.unwrap_or(Err(WriteError::Closed))
    }
}

impl fmt::Debug for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Write")
            .field("size_bytes", &self.size_bytes)
            .finish_non_exhaustive()
    }
}
