//! The engine and the calls that wait for it, protected by one lock. The lock is held for single
//! steps only, never across an `await`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use triumvir_kv::{
    Age, Changes, Engine, Event, Key, LockMode, LockView, Operation, Operations, Prepared,
    ReadStep, Step, Value,
};
use triumvir_protocol::TxnId;
use triumvir_storage::{Database, StorageError};

use super::refused;
use super::store::Store;
use crate::resource::Refusal;

/// The result of a read outside of transactions, in the order of its keys.
pub(super) type Values = Result<Vec<Option<Value>>, StorageError>;

/// Shared by the resource and its read service.
#[derive(Debug)]
pub(super) struct KvStore {
    pub(super) store: Store,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) engine: Engine,
    branches: HashMap<TxnId, oneshot::Sender<Result<Prepared, Refusal>>>,
    /// Branches whose values are being loaded from the disk. The engine does not know them yet.
    loading: HashSet<TxnId>,
    reads: HashMap<u64, Read>,
    next_read: u64,
    commits: u64,
}

#[derive(Debug)]
struct Read {
    keys: Vec<Key>,
    answer: oneshot::Sender<Values>,
}

/// The result of the first step of a prepare.
pub(super) enum PrepareStep {
    Prepared(Box<Prepared>),
    Waiting(oneshot::Receiver<Result<Prepared, Refusal>>),
}

/// A waiting read. Dropping it cancels the read.
pub(super) struct WaitingRead<'a> {
    kv: &'a KvStore,
    number: u64,
    pub(super) answer: oneshot::Receiver<Values>,
}

impl Drop for WaitingRead<'_> {
    fn drop(&mut self) {
        let mut state = self.kv.lock();
        state.engine.cancel_read(self.number);
        state.reads.remove(&self.number);
    }
}

impl KvStore {
    pub(super) fn new(database: &Database) -> Self {
        Self {
            store: Store::new(database),
            state: Mutex::default(),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Brings the values that `operations` read into memory, so that [`Self::prepare`] does not
    /// wait for the disk.
    ///
    /// # Errors
    ///
    /// The branch was cancelled in the meantime.
    pub(super) async fn load_for(
        self: &Arc<Self>,
        txn: TxnId,
        operations: &Operations,
    ) -> Result<(), Refusal> {
        let reads = |operation: &&Operation| {
            !matches!(operation, Operation::Put { .. } | Operation::Delete { .. })
        };
        let keys = operations.iter().filter(reads).map(Operation::key);
        let cold = self.store.cold(keys);
        if cold.is_empty() {
            return Ok(());
        }
        self.lock().loading.insert(txn);
        self.load(cold).await;
        match self.lock().loading.remove(&txn) {
            true => Ok(()),
            false => Err(cancelled()),
        }
    }

    /// Brings the values of `keys` into memory, so that [`Self::read`] does not wait for the disk
    /// while it holds the lock.
    pub(super) async fn load_keys(self: &Arc<Self>, keys: &[Key]) {
        let cold = self.store.cold(keys.iter());
        if !cold.is_empty() {
            self.load(cold).await;
        }
    }

    async fn load(self: &Arc<Self>, keys: Vec<Key>) {
        let kv = self.clone();
        // Fails only when the process is about to stop.
        let _ = triumvir_storage::spawn_blocking(move || kv.store.load(&keys)).await;
    }

    pub(super) fn prepare(
        &self,
        txn: TxnId,
        age: Age,
        operations: Operations,
    ) -> Result<PrepareStep, Refusal> {
        let mut state = self.lock();
        let view = self.store.view(operations.clone());
        let mut step = state.engine.prepare(&view, txn, age, operations.clone());
        if matches!(step, Ok(Step::AlreadyVoted)) {
            // The engine still has this branch prepared, but its vote was never recorded, otherwise
            // there would be no second prepare. Undo it and start again.
            state.engine.abort(txn);
            state.advance(&self.store);
            let view = self.store.view(operations.clone());
            step = state.engine.prepare(&view, txn, age, operations);
        }
        match step {
            Ok(Step::Prepared(prepared)) => Ok(PrepareStep::Prepared(Box::new(prepared))),
            Ok(Step::Refused(refusal)) => Err(refused(&refusal)),
            Ok(Step::Waiting | Step::AlreadyVoted) => {
                let (answer, waiting) = oneshot::channel();
                state.branches.insert(txn, answer);
                Ok(PrepareStep::Waiting(waiting))
            }
            Err(error) => Err(unreadable(&error)),
        }
    }

    /// Ends a branch's wait for locks. The branch is refused, unless it has got its locks in the
    /// meantime.
    pub(super) fn expire(&self, txn: TxnId) {
        let mut state = self.lock();
        if let Some(refusal) = state.engine.on_wait_expired(txn) {
            state.answer(txn, Err(refused(&refusal)));
        }
        state.advance(&self.store);
        // If the branch still waits for an answer, it got its locks, but the store could not be read.
        if state.branches.contains_key(&txn) && state.engine.cancel(txn) {
            let refusal = Refusal::new("unavailable", "the store cannot be read").retryable();
            state.answer(txn, Err(refusal));
            state.advance(&self.store);
        }
    }

    pub(super) fn cancel(&self, txn: TxnId) {
        let mut state = self.lock();
        state.loading.remove(&txn);
        if state.engine.cancel(txn) {
            state.answer(txn, Err(cancelled()));
            state.advance(&self.store);
        }
    }

    /// Commits a branch. When this returns, its changes are visible and its locks are free. Returns
    /// the number of the commit and the changes to store, or `None` if there is no such branch.
    pub(super) fn commit(&self, txn: TxnId) -> Option<(u64, Changes)> {
        let mut state = self.lock();
        let changes = state.engine.commit(txn)?;
        state.commits += 1;
        let number = state.commits;
        self.store.publish(number, &changes);
        state.advance(&self.store);
        Some((number, changes))
    }

    /// Aborts or releases a branch.
    pub(super) fn end(&self, txn: TxnId, how: impl FnOnce(&mut Engine, TxnId)) {
        let mut state = self.lock();
        how(&mut state.engine, txn);
        state.advance(&self.store);
    }

    /// Reads `keys` at a moment when no prepared branch is about to change any of them.
    pub(super) fn read(&self, keys: Vec<Key>) -> Result<Values, WaitingRead<'_>> {
        let mut state = self.lock();
        state.next_read += 1;
        let number = state.next_read;
        match state.engine.read(number, keys.iter().cloned()) {
            ReadStep::Ready => Ok(self.store.values(&keys)),
            ReadStep::Waiting => {
                let (sender, answer) = oneshot::channel();
                state.reads.insert(
                    number,
                    Read {
                        keys,
                        answer: sender,
                    },
                );
                drop(state);
                Err(WaitingRead {
                    kv: self,
                    number,
                    answer,
                })
            }
        }
    }
}

impl State {
    /// Continues all branches and reads that no longer have to wait.
    fn advance(&mut self, store: &Store) {
        let mut events = Vec::new();
        if let Err(error) = self.engine.advance(store, &mut events) {
            // The events so far are valid. The remaining work continues with the next step.
            tracing::error!(%error, "the store cannot be read");
        }
        for event in events {
            match event {
                Event::Read { reader } => {
                    if let Some(Read { keys, answer }) = self.reads.remove(&reader) {
                        // The caller may have stopped waiting.
                        let _ = answer.send(store.values(&keys));
                    }
                }
                Event::Branch {
                    txn,
                    step: Step::Prepared(prepared),
                } => {
                    self.answer(txn, Ok(prepared));
                }
                Event::Branch {
                    txn,
                    step: Step::Refused(refusal),
                } => {
                    self.answer(txn, Err(refused(&refusal)));
                }
                Event::Branch { .. } => {}
            }
        }
    }

    fn answer(&mut self, txn: TxnId, result: Result<Prepared, Refusal>) {
        if let Some(waiting) = self.branches.remove(&txn) {
            // The receiver is gone only when the process is about to stop.
            let _ = waiting.send(result);
        }
    }

    /// The prepared branches that are about to change a key under `prefix`, each with one such key.
    pub(super) fn changing(&self, prefix: &[u8]) -> HashMap<TxnId, Key> {
        let changes = |view: &LockView<'_>| {
            view.mode == LockMode::Exclusive && view.key.as_bytes().starts_with(prefix)
        };
        let views = self.engine.locks().filter(changes);
        let prepared = views.filter_map(|view| {
            self.engine
                .read_blocked_by(view.key)
                .map(|txn| (txn, view.key.clone()))
        });
        prepared.collect()
    }
}

fn cancelled() -> Refusal {
    Refusal::new("cancelled", "the transaction is over").retryable()
}

fn unreadable(error: &StorageError) -> Refusal {
    tracing::error!(%error, "the store cannot be read");
    Refusal::new("unavailable", "the store cannot be read").retryable()
}
