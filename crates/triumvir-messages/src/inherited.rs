//! The messages on which a journal had voted when it was given up. Their branches are gone, so the cluster is asked how
//! their transactions have ended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::sleep;
use triumvir_adapter::{Cluster, Ending};
use triumvir_participant::{Decision, TxnId, Unfinished};

use crate::records::Broker;
use crate::shared::Shared;

/// The pause before the cluster is asked again.
const RETRY: Duration = Duration::from_secs(1);

/// The transactions of such messages.
#[derive(Debug, Default)]
pub(crate) struct Inherited(Mutex<BTreeMap<TxnId, WaitsFor>>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum WaitsFor {
    Cluster,
    /// The cluster has forgotten the outcome.
    Operator,
}

impl Inherited {
    pub(crate) fn add(&self, txn: TxnId) {
        self.lock().insert(txn, WaitsFor::Cluster);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    pub(crate) fn contains(&self, txn: TxnId) -> bool {
        self.lock().contains_key(&txn)
    }

    pub(crate) fn unfinished(&self) -> Vec<Unfinished> {
        let describe = |(txn, waits_for): (&TxnId, &WaitsFor)| {
            Unfinished {
            txn: Some(*txn),
            waits_for: match waits_for {
                WaitsFor::Cluster => "the outcome: a former journal has voted on these messages",
                WaitsFor::Operator => {
                    "an operator: a former journal has voted on these messages, and the outcome has expired"
                }
            }
            .to_owned(),
            for_a_person: *waits_for == WaitsFor::Operator,
        }
        };
        self.lock().iter().map(describe).collect()
    }

    /// What the first one waits for that needs an operator.
    pub(crate) fn for_operator(&self) -> Option<String> {
        let first = self.unfinished().into_iter().find(|one| one.for_a_person);
        first.map(|one| one.waits_for)
    }

    fn next_for_cluster(&self) -> Option<TxnId> {
        let all = self.lock();
        let next = all.iter().find(|(_, waits)| **waits == WaitsFor::Cluster);
        next.map(|(txn, _)| *txn)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TxnId, WaitsFor>> {
        self.0.lock()
    }
}

/// Ends them as the cluster has decided, the oldest first.
pub(crate) async fn end_all<B: Broker>(shared: Arc<Shared<B>>, cluster: Cluster) {
    while let Some(txn) = shared.inherited.next_for_cluster() {
        let decision = match cluster.decide(txn).await {
            Ok(Ending::Committed) => Decision::Commit,
            Ok(Ending::Aborted) => Decision::Abort,
            Ok(Ending::Expired) => {
                tracing::error!(%txn, "ALARM: the outcome of stored messages has expired; they need an operator");
                shared.inherited.lock().insert(txn, WaitsFor::Operator);
                continue;
            }
            Ok(Ending::Open) | Err(_) => {
                sleep(RETRY).await;
                continue;
            }
        };
        if !shared.end_inherited(txn, decision).await {
            return;
        }
    }
}

impl<B: Broker> Shared<B> {
    /// Puts the messages of `txn` into the outbox, or deletes them. False if that is not durable.
    pub(crate) async fn end_inherited(&self, txn: TxnId, decision: Decision) -> bool {
        let Some(writes) = self.writes.get() else {
            return false;
        };
        let write = match decision {
            Decision::Commit => (self.usage.commit(txn)).map(|size| self.journal.commit(txn, size)),
            Decision::Abort => (self.usage.abort(txn)).map(|size| self.journal.abort(txn, size)),
        };
        let Some(write) = write else {
            return false;
        };
        if writes.force(write).await.is_err() {
            return false;
        }
        tracing::info!(%txn, ?decision, "ended messages on which a former journal has voted");
        self.inherited.lock().remove(&txn);
        self.committed.notify_one();
        true
    }
}
