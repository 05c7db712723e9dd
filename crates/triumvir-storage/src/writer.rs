//! The writer thread of a process. It commits the writes of many callers in one database
//! transaction. It never retries: after one failed commit the process must stop.

mod batches;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

pub(crate) use self::batches::WriterThread;
use crate::batch::WriteBatch;
use crate::database::Database;
use crate::error::{StorageError, WriteError};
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
    /// Whether the thread may wait for longer than [`Limits::delay`].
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

    /// Why the writer has failed, if it has. This is known before any write is answered with the
    /// error, which can be before the watchers are called.
    #[must_use]
    pub fn failure(&self) -> Option<WriteError> {
        self.inner.shared.lock().failed.clone()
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
        let thread = self.inner.thread.lock().take();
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
        self.queue.lock()
    }

    fn close(&self) {
        self.lock().closing = true;
        self.wake.notify_one();
    }
}
