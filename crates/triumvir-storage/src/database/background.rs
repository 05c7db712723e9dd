//! Forces the database on a thread of its own, while the writer goes on with records.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, JoinHandle};

use parking_lot::{Mutex, MutexGuard};

use super::Database;
use crate::changes::Start;
use crate::error::StorageError;
use crate::write_ahead::{CheckpointMode, Later};

/// The forces of the database that no batch waits for. Only one runs at a time.
#[derive(Debug)]
pub(super) struct Background {
    file: Box<dyn Later>,
    mode: CheckpointMode,
    begun: Mutex<Option<Force>>,
    /// Whether a force keeps others from committing.
    commits: AtomicBool,
    /// With [`CheckpointMode::Inline`], whether the next force commits when it begins. Forces take turns, so that tests
    /// see both orders that a thread can have.
    commits_early: AtomicBool,
}

#[derive(Debug)]
enum Force {
    Running(JoinHandle<Result<(), StorageError>>),
    /// With [`CheckpointMode::Inline`], whoever waits for it runs it.
    Waiting(Start),
    /// With [`CheckpointMode::Inline`], whoever waits for it writes its commit to the disk.
    Committed,
    /// Its records are still needed, so their part of the log must never be used again.
    Failed,
}

impl Background {
    pub(super) fn new(file: impl Later + 'static, mode: CheckpointMode) -> Self {
        Self {
            file: Box::new(file),
            mode,
            begun: Mutex::default(),
            commits: AtomicBool::default(),
            commits_early: AtomicBool::default(),
        }
    }

    fn begun(&self) -> MutexGuard<'_, Option<Force>> {
        self.begun.lock()
    }
}

impl Database {
    /// Begins to force the database, which must have all records before `start`. The former force must have ended.
    pub(super) fn begin_background(&self, start: Start) -> Result<(), StorageError> {
        let background = self.background();
        let force = match background.mode {
            CheckpointMode::Inline if background.commits_early.fetch_not(Relaxed) => {
                self.commit_in_background(start)?;
                Force::Committed
            }
            CheckpointMode::Inline => Force::Waiting(start),
            CheckpointMode::Background => {
                let this = self.clone();
                let thread = thread::Builder::new().name("triumvir-force".to_owned());
                let thread = thread.spawn(move || this.force_in_background(start));
                Force::Running(thread.map_err(redb::StorageError::Io)?)
            }
        };
        *background.begun() = Some(force);
        Ok(())
    }

    /// Waits until the force that has begun last is durable. After a failure, every later call fails too.
    pub(crate) fn end_background(&self) -> Result<(), StorageError> {
        let Some(background) = &self.inner.background else {
            return Ok(());
        };
        let failed = |why| Err(redb::StorageError::Io(io::Error::other(why)).into());
        let begun = background.begun().take();
        let ended = match begun {
            None => Ok(()),
            Some(Force::Waiting(start)) => self.force_in_background(start),
            Some(Force::Committed) => self.write_commit(),
            Some(Force::Running(thread)) => thread
                .join()
                .unwrap_or_else(|_| failed("the fsync panicked")),
            Some(Force::Failed) => failed("an earlier fsync has failed"),
        };
        if ended.is_err() {
            *background.begun() = Some(Force::Failed);
        }
        ended
    }

    /// Whether a commit would have to wait now.
    pub(super) fn commits_in_background(&self) -> bool {
        self.background().commits.load(Relaxed)
    }

    fn force_in_background(&self, start: Start) -> Result<(), StorageError> {
        self.commit_in_background(start)?;
        self.write_commit()
    }

    /// Commits in memory. [`Self::write_commit`] makes it durable, and does not keep others from committing.
    fn commit_in_background(&self, start: Start) -> Result<(), StorageError> {
        let background = self.background();
        background.commits.store(true, Relaxed);
        let commit = || {
            let txn = self.inner.database.begin_write()?;
            start.put(&txn)?;
            background.file.let_next_end_later();
            self.force_database(txn)
        };
        let committed = commit();
        background.commits.store(false, Relaxed);
        committed
    }

    fn write_commit(&self) -> Result<(), StorageError> {
        let written = self.background().file.end();
        Ok(written.map_err(redb::StorageError::Io)?)
    }

    fn background(&self) -> &Background {
        let background = self.inner.background.as_ref();
        background.expect("only a database with a log of changes has records")
    }
}
