//! A redb storage backend with a write-ahead log. Each force is one sequential write to the log.
//! The main file is written and forced only at checkpoints. Without the log, each force would write
//! the changed pages in many places of the main file.
//!
//! This is physical write-ahead logging (Gray and Reuter, *Transaction Processing*, 1993, chapter
//! 9). Three rules must hold:
//!
//! - Nothing reaches the main file before it is forced in the log.
//! - No record is overwritten before a checkpoint has made its blocks durable in the main file.
//! - After a crash, recovery replays the records in order.

mod checkpoints;
mod checksums;
mod layer;
mod layers;
mod log;
mod record;
#[cfg(test)]
mod tests;

use std::fmt;
use std::io;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use redb::{BackendError, StorageBackend};

use self::checkpoints::Checkpoints;
use self::checksums::Checksums;
use self::layer::Layer;
use self::layers::Layers;
use self::log::Log;

/// Unit of logging and writing: the size of a redb page.
const BLOCK_BYTES: usize = 4096;

/// The main file of a database behind a write-ahead log. Clones share it.
///
/// After a failed force or checkpoint, every later force fails: until the files are reopened, it is
/// unknown which data is durable.
pub(crate) struct WalBackend<B> {
    shared: Arc<Shared<B>>,
}

struct Shared<B> {
    layers: Arc<Layers<B>>,
    /// `None` after a failure and after closing.
    log: Mutex<Option<Log<B>>>,
    checkpoints: Checkpoints<B>,
    checksums: Checksums,
    /// Whether the next force may end later.
    may_end_later: AtomicBool,
    /// The blocks of a force that ends later. Whoever waits for it writes them.
    unwritten: Mutex<Option<Arc<Layer>>>,
    /// Whether to skip forces until the first bytes of the file are written.
    waits_for_magic: AtomicBool,
}

/// Where checkpoints, and forces of the database that no batch waits for, run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CheckpointMode {
    /// On a separate thread, while new records are written to the other log file.
    Background,
    /// In the call that waits for them. This makes tests deterministic.
    Inline,
}

/// Lets the next force of a database end later.
pub(crate) trait Later: fmt::Debug + Send + Sync {
    /// The next force returns at once, so that the database is free for other commits.
    fn let_next_end_later(&self);
    /// Ends that force. The force after it does so, too.
    fn end(&self) -> io::Result<()>;
}

impl<B: StorageBackend> Later for WalBackend<B> {
    fn let_next_end_later(&self) {
        self.shared.may_end_later.store(true, Ordering::Relaxed);
    }

    fn end(&self) -> io::Result<()> {
        self.shared.wait()
    }
}

impl<B: StorageBackend> WalBackend<B> {
    /// Opens `main` with the two files of its log and recovers the last forced state. The caller
    /// holds the lock on the files. For `len` and `salt` see [`Log::open`].
    ///
    /// # Errors
    ///
    /// See [`Log::open`].
    pub(crate) fn open(
        main: B,
        files: [B; 2],
        len: u64,
        salt: u64,
        mode: CheckpointMode,
    ) -> io::Result<Self> {
        let log = Log::open(&main, files, len, salt)?;
        let layers = Arc::new(Layers::new(main)?);
        let shared = Shared {
            checkpoints: Checkpoints::start(layers.clone(), log.last(), mode)?,
            log: Mutex::new(Some(log)),
            layers,
            checksums: Checksums::default(),
            may_end_later: AtomicBool::default(),
            unwritten: Mutex::default(),
            waits_for_magic: AtomicBool::default(),
        };
        Ok(Self {
            shared: Arc::new(shared),
        })
    }

    /// Skips forces until the first bytes of the file are written. redb forces a new file once without them, and after a
    /// crash it would refuse such a file.
    pub(crate) fn for_redb(self) -> Self {
        self.shared.waits_for_magic.store(true, Ordering::Relaxed);
        self
    }

    /// Starts a checkpoint of everything forced so far.
    #[cfg(test)]
    fn checkpoint(&self) {
        if self.shared.wait().is_ok()
            && let Some(log) = &*self.shared.log()
            && self.shared.checkpoints.finish().is_ok()
        {
            self.shared.checkpoints.begin(log.last());
        }
    }
}

impl<B: StorageBackend> Shared<B> {
    /// Appends the blocks to the log.
    fn force(&self, forcing: Arc<Layer>) -> io::Result<()> {
        let mut slot = self.log();
        let mut log = slot.take().ok_or_else(failed_before)?;
        let count = forcing.blocks().len();
        if !log.has_room(count) {
            let floor = self.checkpoints.finish()?;
            log.switch_file(count, floor, forcing.base_len())?;
            self.checkpoints.begin(log.last_of_other());
        }
        log.append(self.checkpoints.floor()?, &forcing)?;
        *slot = Some(log);
        self.layers.end_force(forcing);
        Ok(())
    }

    /// Ends a force that may end later, or waits while another thread does. Fails if any force has failed.
    fn wait(&self) -> io::Result<()> {
        let mut unwritten = self.unwritten.lock();
        match unwritten.take() {
            Some(forcing) => self.force(forcing),
            None => self.log().as_ref().map(drop).ok_or_else(failed_before),
        }
    }

    /// Writes all blocks of the log to the main file, so that the next start has nothing to replay.
    fn complete(&self, log: &mut Log<B>) -> io::Result<()> {
        self.checkpoints.finish()?;
        if log.is_checkpointed() {
            return Ok(());
        }
        self.checkpoints.begin(log.last());
        let floor = self.checkpoints.finish()?;
        log.append_marker(floor, self.layers.file.len()?)
    }

    fn has_magic(&self) -> io::Result<bool> {
        let mut first = [0; 8];
        let len = self.layers.len().min(8) as usize;
        self.layers.read(0, &mut first[..len])?;
        Ok(first != [0; 8])
    }

    fn log(&self) -> MutexGuard<'_, Option<Log<B>>> {
        self.log.lock()
    }
}

impl<B: StorageBackend> StorageBackend for WalBackend<B> {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.shared.layers.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.shared.layers.read(offset, out)?;
        Ok(self.shared.checksums.verify(offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.shared.layers.set_len(len);
        self.shared.checksums.truncate(len);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.shared.layers.write(offset, data)?;
        self.shared.checksums.note(offset, data);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let shared = &self.shared;
        if shared.waits_for_magic.load(Ordering::Relaxed) {
            if !shared.has_magic()? {
                return Ok(());
            }
            shared.waits_for_magic.store(false, Ordering::Relaxed);
        }
        shared.wait()?;
        let later = shared.may_end_later.swap(false, Ordering::Relaxed);
        let Some(forcing) = shared.layers.begin_force() else {
            return Ok(());
        };
        if !later {
            return Ok(shared.force(forcing)?);
        }
        *shared.unwritten.lock() = Some(forcing);
        Ok(())
    }

    /// Discards writes that were not forced.
    fn close(&self) -> Result<(), BackendError> {
        let shared = &self.shared;
        let unwritten = shared.unwritten.lock().take();
        let ended = unwritten.map_or(Ok(()), |forcing| shared.force(forcing));
        let completed = match shared.log().take() {
            Some(mut log) => shared.complete(&mut log),
            None => Ok(()),
        };
        if let Err(error) = &completed {
            // redb drops this error, so log it. No data is lost: the log has everything.
            tracing::error!(%error, "the last checkpoint of the database file failed");
        }
        shared.checkpoints.stop();
        let closed = shared.layers.file.close();
        ended.and(completed)?;
        closed
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.shared.layers.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.shared.layers.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.shared.layers.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.shared.layers.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.shared.layers.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.shared.layers.file.query_lock_range(start, end)
    }
}

impl<B> Drop for Shared<B> {
    fn drop(&mut self) {
        self.checkpoints.stop();
    }
}

impl<B> Clone for WalBackend<B> {
    fn clone(&self) -> Self {
        Self {
            shared: self.shared.clone(),
        }
    }
}

impl<B> fmt::Debug for WalBackend<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WalBackend").finish_non_exhaustive()
    }
}

fn failed_before() -> io::Error {
    io::Error::other("an earlier force has failed")
}
