//! What the writer thread does: it takes batches from the queue, commits them and answers.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use super::{Item, Shared, Urgency, Write};
use crate::batch::WriteBatch;
use crate::database::Database;
use crate::error::{StorageError, WriteError};
#[cfg(feature = "failpoints")]
use crate::failpoint;

/// A batch with more submissions than this shows that others follow closely.
const CROWD: usize = 4;
/// How often a writer without work checks its data directory.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// State of the writer thread.
pub(crate) struct WriterThread {
    pub(super) shared: Arc<Shared>,
    pub(super) database: Database,
}

impl WriterThread {
    pub(super) fn run(self) {
        let mut last = Some(0);
        while let Some(count) = last.filter(|_| self.wait()) {
            // Yield once so that producers can enqueue more. This gives larger batches under load. Without a crowd, it
            // would only delay the single write.
            if count > CROWD {
                thread::yield_now();
            }
            last = self.write_batch();
        }
        if last.is_some()
            && let Err(error) = self.database.complete()
        {
            // Nothing is lost: the next start reads the log of changes.
            tracing::error!(%error, "the last fsync of the database failed");
        }
        // After a failure, a force may still run and keep the files open. Nothing depends on its result.
        let _ = self.database.end_background();
    }

    /// Waits until something must be written, or the data directory is gone. Returns false when the writer is closed and
    /// everything is written.
    fn wait(&self) -> bool {
        let mut queue = self.shared.lock();
        // The first wait ends in time for a delayed submission, which then need not wake the thread.
        let mut first = Some(Instant::now() + self.shared.limits.delay);
        while !queue.has_ended() && !queue.is_due(&self.shared.limits) {
            let until = queue.delayed_until.or(first.take());
            queue.sleeps = until.is_none();
            let left = until.map_or(CHECK_EVERY, |at| {
                at.saturating_duration_since(Instant::now())
            });
            let waited = self.shared.wake.wait_for(&mut queue, left);
            if until.is_none() && waited.timed_out() {
                // A disk that hangs must not block those who submit.
                drop(queue);
                if self.database.check_directory().is_err() {
                    return true;
                }
                queue = self.shared.lock();
            }
        }
        !queue.has_ended()
    }

    /// Whether a batch must be written now.
    pub(crate) fn is_due(&self) -> bool {
        let queue = self.shared.lock();
        !queue.has_ended() && queue.is_due(&self.shared.limits)
    }

    /// Writes the next batch, and answers its submissions. Returns their number, or `None` after a failure.
    pub(crate) fn write_batch(&self) -> Option<usize> {
        let mut batch = self.take_batch();
        let count = batch.len();
        let committed = self.commit(&mut batch);
        let failure = match committed.and_then(|()| self.database.check_directory()) {
            Ok(()) => {
                let mut items = batch.into_iter();
                let mut callbacks = items.by_ref().filter_map(|item| item.done);
                let answered = callbacks.all(|done| run_callback(done, Ok(())));
                let reason = "a callback of a write panicked";
                let ready = match answered {
                    true => without_panic(|| self.database.make_room()),
                    false => Err(StorageError::Corrupted(reason.to_owned())),
                };
                ready.err().map(|error| (items.collect(), error))
            }
            Err(error) => Some((batch, error)),
        };
        match failure {
            None => {
                self.shared.lock().writing_since = None;
                Some(count)
            }
            Some((unanswered, error)) => {
                self.fail(unanswered, error);
                None
            }
        }
    }

    /// Removes submissions from the front of the queue, as many as the limits allow.
    fn take_batch(&self) -> Vec<Item> {
        let limits = &self.shared.limits;
        let mut queue = self.shared.lock();
        let mut batch = Vec::new();
        let mut bytes = 0_usize;
        while let Some(item) = queue.items.front() {
            bytes = bytes.saturating_add(item.size_bytes);
            let full =
                batch.len() >= limits.batch_submissions_max || bytes > limits.batch_bytes_max;
            if full && !batch.is_empty() {
                break;
            }
            let item = queue.items.pop_front().expect("the front was just seen");
            queue.immediate -= usize::from(item.urgency == Urgency::Immediate);
            queue.delayed -= usize::from(item.urgency == Urgency::Delayed);
            batch.push(item);
        }
        if queue.delayed == 0 {
            queue.delayed_until = None;
        }
        queue.writing_since = Some(Instant::now());
        batch
    }

    /// Runs the writes of `batch` in one transaction and forces it.
    fn commit(&self, batch: &mut [Item]) -> Result<(), StorageError> {
        let writes: Vec<Write> = batch
            .iter_mut()
            .filter_map(|item| item.write.take())
            .collect();
        if writes.is_empty() {
            return Ok(());
        }
        let count = writes.len();
        let bytes: usize = batch.iter().map(|item| item.size_bytes).sum();
        let started = Instant::now();
        let forced = without_panic(|| {
            let mut write_batch = WriteBatch::new(&self.database);
            for write in writes {
                write(&mut write_batch)?;
            }
            let forcing = Instant::now();
            triumvir_faults::disk::before_write().map_err(redb::StorageError::Io)?;
            #[cfg(feature = "failpoints")]
            failpoint::reach("storage::before-force")?;
            write_batch.force()?;
            #[cfg(feature = "failpoints")]
            failpoint::reach("storage::after-force")?;
            Ok(forcing.elapsed())
        })?;
        metrics::histogram!("triumvir_storage_fsync_seconds").record(forced.as_secs_f64());
        metrics::histogram!("triumvir_storage_commit_seconds")
            .record(started.elapsed().as_secs_f64());
        metrics::histogram!("triumvir_storage_batch_writes").record(count as f64);
        metrics::histogram!("triumvir_storage_batch_bytes").record(bytes as f64);
        metrics::counter!("triumvir_storage_commits_total").increment(1);
        Ok(())
    }

    /// Calls the watchers, then answers all submissions in `batch` and in the queue with the error,
    /// in order.
    fn fail(&self, batch: Vec<Item>, error: StorageError) {
        let error = WriteError::Failed(Arc::new(error));
        let (items, watchers) = {
            let mut queue = self.shared.lock();
            queue.failed = Some(error.clone());
            (queue.immediate, queue.delayed, queue.delayed_until) = (0, 0, None);
            (
                std::mem::take(&mut queue.items),
                std::mem::take(&mut queue.watchers),
            )
        };
        #[cfg(feature = "failpoints")]
        fail::fail_point!("storage::before-watchers");
        for watcher in watchers {
            run_callback(watcher, error.clone());
        }
        for done in batch.into_iter().chain(items).filter_map(|item| item.done) {
            run_callback(done, Err(error.clone()));
        }
    }
}

/// Turns a panic into an error, so that the other submitters still get an answer.
fn without_panic<T>(write: impl FnOnce() -> Result<T, StorageError>) -> Result<T, StorageError> {
    catch_unwind(AssertUnwindSafe(write))
        .unwrap_or_else(|_| Err(StorageError::Corrupted("a write panicked".to_owned())))
}

/// Runs a callback. Returns false if it panicked; the panic must not end the thread, because other
/// callers still wait for their results.
fn run_callback<T>(callback: Box<dyn FnOnce(T) + Send>, result: T) -> bool {
    catch_unwind(AssertUnwindSafe(|| callback(result))).is_ok()
}
