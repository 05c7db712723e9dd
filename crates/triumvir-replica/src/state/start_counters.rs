//! Recognises an old copy of a replica's folder, also if the leader that has seen the newest one is gone: every replica
//! counts its starts, and counts on while it runs. The others remember on their disks the highest number that it has told.
//! It tells only what is on its own disk, so a folder with a lower number is an old copy.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use triumvir_storage::{Started, Writer, next_start, put_old_copy, put_start};

/// The starts of all replicas.
#[derive(Debug)]
pub(crate) struct Starts {
    replica: u64,
    /// The number before this start.
    previous: u64,
    /// The present number, which is on disk.
    own: Arc<AtomicU64>,
    /// Whether the others may know the present number.
    is_told: AtomicBool,
    known: Mutex<BTreeMap<u64, u64>>,
    writer: Writer,
    old_copy: OnceLock<String>,
}

impl Starts {
    pub(crate) fn new(replica: u64, started: Started, writer: Writer) -> Self {
        Self {
            replica,
            previous: started.previous,
            own: Arc::new(started.own.into()),
            is_told: AtomicBool::new(false),
            known: Mutex::new(started.others),
            writer,
            old_copy: OnceLock::new(),
        }
    }

    /// The number before this start, and the present one, or 0 if it is too early to tell it.
    pub(crate) fn told(&self) -> (u64, u64) {
        let own = match self.is_told.load(Ordering::Acquire) {
            true => self.own.load(Ordering::Acquire),
            false => 0,
        };
        (self.previous, own)
    }

    /// Lets the others know the present number.
    pub(crate) fn begin_telling(&self) {
        self.is_told.store(true, Ordering::Release);
    }

    /// Counts on. The others hear the new number when it is on disk.
    pub(crate) fn count(&self) {
        let (replica, own) = (self.replica, self.own.clone());
        let next = next_start(own.load(Ordering::Acquire));
        self.writer.submit_delayed(
            16,
            move |write| put_start(write, replica, next),
            move |stored| {
                if stored.is_ok() {
                    own.store(next, Ordering::Release);
                }
            },
        );
    }

    /// Replica `replica` tells its number, or 0. Returns the highest one that it has ever told.
    pub(crate) fn hear(&self, replica: u64, start: u64) -> u64 {
        let mut known = self.known.lock();
        let highest = known.entry(replica).or_default();
        if start > *highest && replica != self.replica {
            *highest = start;
            tracing::trace!(replica, start = start >> 32, "a replica has counted on");
            self.writer
                .submit_lazy(16, move |write| put_start(write, replica, start));
        }
        *highest
    }

    /// Replica `by` remembers the number `known` of this replica.
    pub(crate) fn compare(&self, by: u64, known: u64) {
        let own = match self.is_told.load(Ordering::Acquire) {
            true => self.own.load(Ordering::Acquire),
            false => self.previous,
        };
        if known > own && by != self.replica {
            let why = format!("replica {by} remembers a later state of it");
            self.mark(&why);
            let _ = self.old_copy.set(why);
        }
    }

    /// This folder must never be used again. Otherwise, it would count its refused starts until it is no longer behind.
    pub(crate) fn mark(&self, why: &str) {
        let why = why.to_owned();
        self.writer
            .submit_lazy(64, move |write| put_old_copy(write, &why));
    }

    /// Why the folder is an old copy, if it is one.
    pub(crate) fn old_copy(&self) -> Option<String> {
        self.old_copy.get().cloned()
    }
}
