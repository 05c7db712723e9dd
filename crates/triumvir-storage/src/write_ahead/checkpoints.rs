//! Runs checkpoints. A checkpoint writes the blocks that were forced in the log to the main file
//! and forces that file. Checkpoints usually run on a separate thread.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use parking_lot::{Condvar, Mutex, MutexGuard};
use redb::StorageBackend;

use super::CheckpointMode;
use super::layers::Layers;

/// Runs checkpoints, and knows which records of the log are already in the main file.
pub(super) struct Checkpoints<B> {
    shared: Arc<Shared<B>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

struct Shared<B> {
    layers: Arc<Layers<B>>,
    state: Mutex<State>,
    changed: Condvar,
    mode: CheckpointMode,
}

struct State {
    /// Sequence number of the last record that the requested checkpoint covers.
    requested: u64,
    /// Sequence number of the highest record whose blocks are known to be durable in the main file.
    floor: u64,
    failed: Option<Arc<io::Error>>,
    stopping: bool,
}

impl<B: StorageBackend> Checkpoints<B> {
    /// Starts the thread, if `mode` needs one. The blocks of all records up to `floor` must be
    /// durable in the main file.
    pub(super) fn start(
        layers: Arc<Layers<B>>,
        floor: u64,
        mode: CheckpointMode,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            layers,
            state: Mutex::new(State {
                requested: floor,
                floor,
                failed: None,
                stopping: false,
            }),
            changed: Condvar::new(),
            mode,
        });
        let thread = match mode {
            CheckpointMode::Background => {
                let shared = shared.clone();
                let thread = thread::Builder::new().name("triumvir-checkpoint".to_owned());
                Some(thread.spawn(move || shared.run())?)
            }
            CheckpointMode::Inline => None,
        };
        Ok(Self {
            shared,
            thread: Mutex::new(thread),
        })
    }

    /// Starts a checkpoint of everything forced so far; `last` is the last record in the log. The
    /// previous checkpoint must be finished.
    pub(super) fn begin(&self, last: u64) {
        if self.shared.lock().floor >= last {
            return; // Nothing was forced since the last checkpoint.
        }
        self.shared.layers.start_checkpoint();
        self.shared.lock().requested = last;
        self.shared.changed.notify_all();
    }

    /// Sequence number of the highest record whose blocks are known to be durable in the main file.
    ///
    /// # Errors
    ///
    /// When a checkpoint has failed.
    pub(super) fn floor(&self) -> io::Result<u64> {
        self.shared.lock().floor()
    }

    /// Waits for the requested checkpoint, then returns [`Checkpoints::floor`]. With
    /// [`CheckpointMode::Inline`], runs the checkpoint itself.
    pub(super) fn finish(&self) -> io::Result<u64> {
        if self.shared.mode == CheckpointMode::Inline && self.shared.is_requested() {
            self.shared.run_checkpoint();
        }
        let mut state = self.shared.lock();
        while state.floor()? < state.requested {
            if state.stopping {
                return Err(io::Error::other("the checkpoint thread has stopped"));
            }
            self.shared.changed.wait(&mut state);
        }
        state.floor()
    }
}

impl<B> Checkpoints<B> {
    /// Stops the thread after the running checkpoint.
    pub(super) fn stop(&self) {
        self.shared.lock().stopping = true;
        self.shared.changed.notify_all();
        let mut thread = self.thread.lock();
        if let Some(thread) = thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the checkpoint thread panicked");
        }
    }
}

impl State {
    fn floor(&self) -> io::Result<u64> {
        match &self.failed {
            Some(error) => Err(io::Error::new(error.kind(), error.clone())),
            None => Ok(self.floor),
        }
    }
}

impl<B> Shared<B> {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl<B: StorageBackend> Shared<B> {
    fn run(&self) {
        let mut state = self.lock();
        while !state.stopping && state.failed.is_none() {
            if state.requested > state.floor {
                drop(state);
                self.run_checkpoint();
                state = self.lock();
            } else {
                self.changed.wait(&mut state);
            }
        }
    }

    fn is_requested(&self) -> bool {
        let state = self.lock();
        state.failed.is_none() && state.requested > state.floor
    }

    /// Runs the requested checkpoint. Never retries after a failure: a second fsync may succeed
    /// without having written the pages that the first fsync has lost.
    fn run_checkpoint(&self) {
        let requested = self.lock().requested;
        // After a panic, callers of `finish` must still get an answer.
        let written = catch_unwind(AssertUnwindSafe(|| self.layers.write_checkpoint()))
            .unwrap_or_else(|_| Err(io::Error::other("the checkpoint panicked")));
        let mut state = self.lock();
        match written {
            Ok(()) => state.floor = requested,
            Err(error) => state.failed = Some(Arc::new(error)),
        }
        let failed = state.failed.clone();
        drop(state);
        self.changed.notify_all();
        match failed {
            None => metrics::counter!("triumvir_storage_checkpoints_total").increment(1),
            Some(error) => tracing::error!(%error, "a checkpoint of the database file failed"),
        }
    }
}
