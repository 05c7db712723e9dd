//! The writer thread of a process. It commits the writes of many callers in one database
//! transaction. It never retries: after one failed commit the process must stop.

use std::collections::VecDeque;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::batch::WriteBatch;
use crate::database::Database;
use crate::error::{StorageError, WriteError};
#[cfg(feature = "failpoints")]
use crate::failpoint;
use crate::limits::Limits;

type Write = Box<dyn FnOnce(&mut WriteBatch<'_>) -> Result<(), StorageError> + Send>;
type Done = Box<dyn FnOnce(Result<(), WriteError>) + Send>;
type Watcher = Box<dyn FnOnce(WriteError) + Send>;

/// Handle of the writer thread. Clones share it.
///
/// The thread takes what is in the queue, up to the [`Limits`], writes it in one transaction and
/// forces it. Meanwhile the next batch gathers. The order of submission is the order on disk: if a
/// write is durable, all earlier writes are durable too.
///
/// After a failed commit, every unanswered and every later submission is answered with
/// [`WriteError::Failed`].
#[derive(Clone)]
pub struct Writer {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

struct Shared {
    queue: Mutex<Queue>,
    wake: Condvar,
    limits: Limits,
}

#[derive(Default)]
struct Queue {
    items: VecDeque<Item>,
    /// Number of `items` with [`Urgency::Immediate`].
    immediate: usize,
    /// Number of `items` with [`Urgency::Delayed`].
    delayed: usize,
    /// When the first delayed submission in `items` must be forced.
    delayed_until: Option<Instant>,
    /// Whether the thread waits without a timeout.
    sleeps: bool,
    closing: bool,
    /// When the thread took the batch that it is writing.
    writing_since: Option<Instant>,
    failed: Option<WriteError>,
    watchers: Vec<Watcher>,
}

struct Item {
    write: Option<Write>,
    done: Option<Done>,
    size_bytes: usize,
    urgency: Urgency,
}

/// When a submission is forced.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Urgency {
    /// Together with the next batch. A lazy submission does not start a batch, unless
    /// [`Limits::lazy_submissions_max`] submissions wait.
    #[default]
    Lazy,
    /// Together with the next batch, at the latest after [`Limits::delay`].
    Delayed,
    /// As soon as the thread is free.
    Immediate,
}

impl Writer {
    /// Starts the writer thread of `database`. A database may have only one.
    ///
    /// # Panics
    ///
    /// When the operating system cannot start a thread.
    #[must_use]
    pub fn start(database: &Database, limits: Limits) -> Self {
        let shared = Arc::new(Shared {
            queue: Mutex::default(),
            wake: Condvar::new(),
            limits,
        });
        let writer_thread = WriterThread {
            shared: shared.clone(),
            database: database.clone(),
        };
        let thread = match database.steps() {
            Some(steps) => {
                steps.begin(writer_thread);
                None
            }
            None => {
                let thread = thread::Builder::new().name("triumvir-writer".to_owned());
                let thread = thread.spawn(move || writer_thread.run());
                Some(thread.expect("the operating system can start a thread"))
            }
        };
        Self {
            inner: Arc::new(Inner {
                shared,
                thread: Mutex::new(thread),
            }),
        }
    }

    /// Submits a write of about `size_bytes` to be forced immediately.
    ///
    /// `done` is called exactly once: when the write is on stable storage, or with an error. The
    /// calls happen on the writer thread, in the order of submission. But if the writer has already
    /// failed or been shut down, `submit` itself calls `done`. `done` must not block. An error from
    /// `write`, or a panic in either closure, stops the writer like a failed commit.
    pub fn submit(
        &self,
        size_bytes: usize,
        write: impl FnOnce(&mut WriteBatch<'_>) -> Result<(), StorageError> + Send + 'static,
        done: impl FnOnce(Result<(), WriteError>) + Send + 'static,
    ) {
        self.push_awaited(
            Urgency::Immediate,
            size_bytes,
            Box::new(write),
            Box::new(done),
        );
    }

    /// Like [`Writer::submit`], for a write that may wait: it is forced together with the next
    /// immediate write, at the latest after [`Limits::delay`].
    pub fn submit_delayed(
        &self,
        size_bytes: usize,
        write: impl FnOnce(&mut WriteBatch<'_>) -> Result<(), StorageError> + Send + 'static,
        done: impl FnOnce(Result<(), WriteError>) + Send + 'static,
    ) {
        self.push_awaited(
            Urgency::Delayed,
            size_bytes,
            Box::new(write),
            Box::new(done),
        );
    }

    /// Submits a write that is forced together with the next batch.
    ///
    /// It becomes durable no later than any write submitted after it. Without such a write it waits
    /// until [`Limits::lazy_submissions_max`] submissions have gathered or the writer shuts down.
    pub fn submit_lazy(
        &self,
        size_bytes: usize,
        write: impl FnOnce(&mut WriteBatch<'_>) -> Result<(), StorageError> + Send + 'static,
    ) {
        self.push(Item {
            write: Some(Box::new(write)),
            done: None,
            size_bytes,
            urgency: Urgency::Lazy,
        });
    }

    /// Calls `done` once every earlier submission is on stable storage. If no submission is
    /// pending, this commits nothing.
    pub fn barrier(&self, done: impl FnOnce(Result<(), WriteError>) + Send + 'static) {
        self.push(Item {
            write: None,
            done: Some(Box::new(done)),
            size_bytes: 0,
            urgency: Urgency::Immediate,
        });
    }

    /// Calls `watcher` once when the writer fails, or immediately if it has failed already. The
    /// process must then stop, because it cannot make anything durable any more.
    pub fn on_failure(&self, watcher: impl FnOnce(WriteError) + Send + 'static) {
        let mut queue = self.inner.shared.lock();
        match queue.failed.clone() {
            None => queue.watchers.push(Box::new(watcher)),
            Some(error) => {
                drop(queue);
                watcher(error);
            }
        }
    }

    /// How long the thread has been writing the present batch. `None` if it waits for submissions.
    #[must_use]
    pub fn writing_for(&self) -> Option<Duration> {
        let since = self.inner.shared.lock().writing_since;
        since.map(|since| since.elapsed())
    }

    /// Forces everything submitted so far, including lazy writes, then stops the thread and
    /// releases the database. Blocks until that is done. Later submissions are answered with
    /// [`WriteError::Closed`].
    pub fn shutdown(&self) {
        self.inner.shared.close();
        let thread = lock(&self.inner.thread).take();
        if let Some(thread) = thread
            && thread.thread().id() != thread::current().id()
            && thread.join().is_err()
        {
            tracing::error!("the writer thread panicked");
        }
    }

    fn push_awaited(&self, urgency: Urgency, size_bytes: usize, write: Write, done: Done) {
        self.push(Item {
            write: Some(write),
            done: Some(done),
            size_bytes,
            urgency,
        });
    }

    fn push(&self, item: Item) {
        let mut queue = self.inner.shared.lock();
        let refused = match &queue.failed {
            Some(error) => Some(error.clone()),
            None if queue.closing => Some(WriteError::Closed),
            None => None,
        };
        if let Some(error) = refused {
            drop(queue);
            if let Some(done) = item.done {
                done(Err(error));
            }
            return;
        }
        let urgency = item.urgency;
        queue.items.push_back(item);
        let limits = &self.inner.shared.limits;
        let wakes = match urgency {
            Urgency::Immediate => {
                queue.immediate += 1;
                true
            }
            Urgency::Delayed => {
                queue.delayed += 1;
                let until = Instant::now() + limits.delay;
                queue.delayed_until.get_or_insert(until);
                queue.delayed == 1 && queue.sleeps || queue.is_full(limits)
            }
            Urgency::Lazy => queue.is_full(limits),
        };
        drop(queue);
        if wakes {
            self.inner.shared.wake.notify_one();
        }
    }
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writer").finish_non_exhaustive()
    }
}

impl Queue {
    /// Whether the number of waiting submissions has reached a limit, so that they must be forced
    /// now.
    fn is_full(&self, limits: &Limits) -> bool {
        self.items.len() >= limits.lazy_submissions_max
            || self.delayed >= limits.delayed_submissions_max
    }

    /// Whether a batch must be written now.
    fn is_due(&self, limits: &Limits) -> bool {
        self.immediate > 0
            || self.closing
            || self.is_full(limits)
            || self
                .delayed_until
                .is_some_and(|until| until <= Instant::now())
    }

    /// Whether everything is written, and nothing can follow.
    fn has_ended(&self) -> bool {
        self.closing && self.items.is_empty()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.shared.close();
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        lock(&self.queue)
    }

    fn close(&self) {
        self.lock().closing = true;
        self.wake.notify_one();
    }
}

/// Locks `mutex` even if it is poisoned: a panic cannot leave its content half changed.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A batch with more submissions than this shows that others follow closely.
const CROWD: usize = 4;

/// State of the writer thread.
pub(crate) struct WriterThread {
    shared: Arc<Shared>,
    database: Database,
}

impl WriterThread {
    fn run(self) {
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
            tracing::error!(%error, "the last force of the database failed");
        }
    }

    /// Waits until something must be forced. Returns false when the writer is closed and everything
    /// is written.
    fn wait(&self) -> bool {
        let mut queue = self.shared.lock();
        // The first wait ends in time for a delayed submission, which then need not wake the thread.
        let mut first = Some(Instant::now() + self.shared.limits.delay);
        while !queue.has_ended() && !queue.is_due(&self.shared.limits) {
            let until = queue.delayed_until.or(first.take());
            queue.sleeps = until.is_none();
            queue = match until {
                None => {
                    let woken = self.shared.wake.wait(queue);
                    woken.unwrap_or_else(PoisonError::into_inner)
                }
                Some(until) => {
                    let left = until.saturating_duration_since(Instant::now());
                    let woken = self.shared.wake.wait_timeout(queue, left);
                    woken.unwrap_or_else(PoisonError::into_inner).0
                }
            };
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
        let failure = match self.commit(&mut batch) {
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
    /// in order. The watchers are called first, so that the cause is known before any caller reacts
    /// to its failed write.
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
