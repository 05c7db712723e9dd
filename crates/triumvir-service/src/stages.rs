//! How far each transaction has come at the service, in memory.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hyper::header::HeaderValue;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use triumvir_participant::TxnId;

/// How long the end of a transaction is remembered. Its messages are never so late.
const REMEMBERED: Duration = Duration::from_secs(86_400);

/// The last that the service was or will be told about a transaction.
#[derive(Debug)]
pub(crate) enum Stage {
    /// `prepare` is being called. A message makes the vote NO.
    Preparing(oneshot::Sender<()>),
    /// The service has a reservation, and this participant has voted YES.
    Reserved,
    /// This participant has voted NO, and will tell the service to abort.
    Releasing,
    /// The service has no reservation, and must not get one.
    Over,
}

#[derive(Debug, Default)]
pub(crate) struct Stages {
    stages: Mutex<BTreeMap<TxnId, Stage>>,
    /// The spans of the clients, until the last call.
    traces: Mutex<BTreeMap<TxnId, HeaderValue>>,
}

impl Stages {
    /// Begins to prepare a transaction. The receiver resolves when the vote is no longer needed. `None` if
    /// the service was already called for this transaction.
    pub(crate) fn begin(&self, txn: TxnId) -> Option<oneshot::Receiver<()>> {
        let (cancel, cancelled) = oneshot::channel();
        self.begin_as(txn, Stage::Preparing(cancel))
            .then_some(cancelled)
    }

    /// Adds a transaction. False if it is known.
    pub(crate) fn begin_as(&self, txn: TxnId, stage: Stage) -> bool {
        let mut stages = self.lock();
        while let Some(oldest) = stages.first_entry()
            && matches!(oldest.get(), Stage::Over)
            && is_forgotten(*oldest.key())
        {
            oldest.remove();
        }
        match stages.entry(txn) {
            Entry::Vacant(entry) => {
                entry.insert(stage);
                true
            }
            Entry::Occupied(_) => false,
        }
    }

    /// Makes the vote NO, if the transaction is still being prepared.
    pub(crate) fn cancel(&self, txn: TxnId) {
        if let Some(stage) = self.lock().get_mut(&txn)
            && matches!(stage, Stage::Preparing(_))
            && let Stage::Preparing(cancel) = std::mem::replace(stage, Stage::Releasing)
        {
            // The receiver is gone if the service has answered in the meantime.
            let _ = cancel.send(());
        }
    }

    pub(crate) fn set(&self, txn: TxnId, stage: Stage) {
        if matches!(stage, Stage::Over) {
            self.traces().remove(&txn);
        }
        self.lock().insert(txn, stage);
    }

    /// Forgets a transaction that has ended and that the participant's journal knows.
    pub(crate) fn remove(&self, txn: TxnId) {
        self.lock().remove(&txn);
        self.traces().remove(&txn);
    }

    /// Keeps the `traceparent` of a transaction that is about to begin.
    pub(crate) fn set_trace(&self, txn: TxnId, parent: String) {
        let is_new = !self.lock().contains_key(&txn);
        if is_new && let Ok(parent) = parent.try_into() {
            self.traces().insert(txn, parent);
        }
    }

    pub(crate) fn trace(&self, txn: TxnId) -> Option<HeaderValue> {
        self.traces().get(&txn).cloned()
    }

    fn traces(&self) -> MutexGuard<'_, BTreeMap<TxnId, HeaderValue>> {
        self.traces.lock()
    }

    /// The transactions that the service must still release.
    pub(crate) fn releasing(&self) -> Vec<TxnId> {
        let stages = self.lock();
        let releasing = stages
            .iter()
            .filter(|(_, stage)| matches!(stage, Stage::Releasing));
        releasing.map(|(txn, _)| *txn).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TxnId, Stage>> {
        self.stages.lock()
    }
}

/// Whether `txn` is so old that none of its messages can still arrive.
pub(crate) fn is_forgotten(txn: TxnId) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let age = now
        .unwrap_or_default()
        .saturating_sub(Duration::from_millis(txn.millis()));
    age > REMEMBERED
}
