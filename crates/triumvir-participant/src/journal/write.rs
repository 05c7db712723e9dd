//! Writes of a resource into the data directory's database. The runtime makes them durable together
//! with the journal.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use tokio::sync::oneshot;
use triumvir_protocol::TxnId;
use triumvir_storage::{StorageError, WriteBatch, WriteError, Writer};

use super::{Journal, JournalEntry};

type Apply = Box<dyn FnOnce(&mut WriteBatch<'_>) -> Result<(), StorageError> + Send>;
type Durable = Box<dyn FnOnce() + Send>;

/// Changes to the resource's tables in the data directory's database. The changes and the journal
/// record to which they belong are committed together, in one database transaction.
pub struct Write {
    apply: Apply,
    entry: Option<JournalEntry>,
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
            entry: None,
            durable: None,
            size_bytes,
            is_proven: false,
        }
    }

    /// Stores `note` in the row of the branch of `txn`, which keeps it after the branch has ended. Only for a journal
    /// in tables.
    #[must_use]
    pub fn note(txn: TxnId, note: Vec<u8>) -> Self {
        Self::of(JournalEntry::Note(txn, note))
    }

    /// A write that only appends `entry` to the journal.
    pub(crate) fn of(entry: JournalEntry) -> Self {
        let size_bytes = entry.size_bytes();
        Self {
            entry: Some(entry),
            ..Self::new(size_bytes, |_| Ok(()))
        }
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
}

/// Makes a resource's writes durable that belong to no branch.
#[derive(Clone, Debug)]
pub struct Writes {
    pub(crate) writer: Writer,
    journal: Arc<dyn Journal>,
}

// Only the writer uses the journal through this handle, and it stops after a panic.
impl UnwindSafe for Writes {}
impl RefUnwindSafe for Writes {}

impl Writes {
    pub(crate) fn new(writer: Writer, journal: Arc<dyn Journal>) -> Self {
        Self { writer, journal }
    }

    /// Starts the writer of a data directory.
    #[cfg(test)]
    pub(crate) fn in_redb(database: &triumvir_storage::Database) -> Self {
        let writer = Writer::start(database, triumvir_storage::Limits::default());
        Self::new(writer, Arc::new(super::in_redb::InRedb))
    }

    /// Joins `entries` and `writes` into one submission to the writer. Also returns what to call once that is durable.
    pub(crate) fn join(
        &self,
        mut entries: Vec<JournalEntry>,
        writes: Vec<Write>,
    ) -> (Apply, Vec<Durable>) {
        let (mut applies, mut durables) = (Vec::new(), Vec::new());
        for write in writes {
            entries.extend(write.entry);
            applies.push(write.apply);
            durables.extend(write.durable);
        }
        let journal = self.journal.clone();
        let apply = move |batch: &mut WriteBatch<'_>| {
            for entry in entries {
                journal.append(batch, entry)?;
            }
            applies.into_iter().try_for_each(|apply| apply(batch))
        };
        (Box::new(apply), durables)
    }

    /// Appends `entries` together with the next write that cannot wait.
    pub(crate) fn append_lazily(&self, entries: Vec<JournalEntry>) {
        let size = entries.iter().map(JournalEntry::size_bytes).sum();
        self.writer
            .submit_lazy(size, self.join(entries, Vec::new()).0);
    }

    /// Submits `write`. The receiver learns whether it is durable.
    pub(crate) fn submit(&self, write: Write) -> oneshot::Receiver<Result<(), WriteError>> {
        let size = write.size_bytes();
        let (apply, durables) = self.join(Vec::new(), vec![write]);
        let (done, synced) = oneshot::channel();
        self.writer.submit(size, apply, move |result| {
            if result.is_ok() {
                durables.into_iter().for_each(|durable| durable());
            }
            // Nobody may be waiting for it.
            let _ = done.send(result);
        });
        synced
    }

    /// Raises the number of a journal in tables, which the replicas then hear. So the cluster notices if the database later
    /// lacks what it has committed before.
    ///
    /// # Errors
    ///
    /// See [`force`](Self::force).
    #[doc(hidden)]
    pub async fn raise_number(&self) -> Result<(), WriteError> {
        self.force(Write::of(JournalEntry::Proof)).await
    }

    /// Writes `write` and returns once it is on stable storage.
    ///
    /// # Errors
    ///
    /// The write is not durable, and the process is about to stop.
    pub async fn force(&self, write: Write) -> Result<(), WriteError> {
        self.submit(write).await.unwrap_or(Err(WriteError::Closed))
    }
}

impl fmt::Debug for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Write")
            .field("size_bytes", &self.size_bytes)
            .finish_non_exhaustive()
    }
}
