//! Keeps a saga whose input kills its worker from using up the attempts of its neighbours.
//!
//! Nobody knows which of the attempts that were lost together is to blame. So one that must not be lost again shares its
//! process with no other that was lost before.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use triumvir_protocol::TxnId;

/// An attempt that has lived so long counts as harmless. Otherwise calls of an hour would run one after the other.
const PROVEN_AFTER: Duration = Duration::from_secs(60);

/// What is known about the earlier attempts at a step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Risk {
    /// One was lost with its worker.
    Lost,
    /// Two were, or the next is the last that its policy allows.
    Suspect,
}

/// The attempts with a risk that are proposed or out, by the name of their worker.
#[derive(Default)]
pub(super) struct Quarantine(BTreeMap<Arc<str>, Vec<(TxnId, Risk, Instant)>>);

impl Quarantine {
    pub(super) fn allows(&self, worker: &str, risk: Risk) -> bool {
        let mut others = self.0.get(worker).into_iter().flatten();
        others.all(|(_, other, _)| [risk, *other] == [Risk::Lost; 2])
    }

    /// Whether another worker may get what this one may not.
    pub(super) fn restricts(&self, worker: &str) -> bool {
        self.0.contains_key(worker)
    }

    pub(super) fn add(&mut self, worker: Arc<str>, txn: TxnId, risk: Risk) {
        self.0
            .entry(worker)
            .or_default()
            .push((txn, risk, Instant::now()));
    }

    pub(super) fn sweep(&mut self, is_over: impl Fn(TxnId) -> bool) {
        self.0.retain(|_, attempts| {
            attempts.retain(|(txn, _, since)| !is_over(*txn) && since.elapsed() < PROVEN_AFTER);
            !attempts.is_empty()
        });
    }
}
