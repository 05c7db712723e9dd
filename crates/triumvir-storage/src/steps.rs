//! A writer without a thread: a simulation decides when it writes.

use std::fmt;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::writer::WriterThread;

/// The writer of a database, for the caller of [`Database::in_steps`](crate::Database::in_steps). Clones share it.
#[derive(Clone, Default)]
pub struct Steps(Arc<Mutex<Option<WriterThread>>>);

impl Steps {
    pub(crate) fn begin(&self, writer: WriterThread) {
        *self.lock() = Some(writer);
    }

    /// Whether a batch must be written now.
    #[must_use]
    pub fn is_due(&self) -> bool {
        self.lock().as_ref().is_some_and(WriterThread::is_due)
    }

    /// Writes the next batch, and answers its submissions.
    pub fn write_batch(&self) {
        let mut writer = self.lock();
        let written = writer.as_ref().and_then(WriterThread::write_batch);
        if written.is_none() {
            *writer = None;
        }
    }

    /// Ends the writer without writing anything more, and releases the database.
    pub fn stop(&self) {
        drop(self.lock().take());
    }

    fn lock(&self) -> MutexGuard<'_, Option<WriterThread>> {
        self.0.lock()
    }
}

impl fmt::Debug for Steps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Steps").finish_non_exhaustive()
    }
}
