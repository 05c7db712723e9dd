//! Branches whose decision is known, but for which the store does not show how they ended. An
//! operator must find out how they ended.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};
use triumvir_participant::TxnId;

use triumvir_protocol::Decision;

/// The pieces of branches that wait for an operator, by transaction and name. A branch that has only
/// one piece uses an empty name.
#[derive(Debug, Default)]
pub struct Unresolved(Mutex<Entries>);

type Entries = BTreeMap<(TxnId, String), Entry>;

/// A piece that waits for an operator.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The decision for its transaction.
    pub decision: Decision,
    /// Why the store does not show how the piece ended.
    pub why: String,
    settled: Option<Settled>,
}

/// How a piece of a branch ended, compared with the decision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum End {
    /// As decided.
    AsDecided,
    /// It was finished outside of the adapter, contrary to the decision. The text says how.
    Otherwise(String),
}

/// An operator's statement of how a piece ended.
#[derive(Clone, Debug)]
pub struct Settled {
    /// How the piece ended in the store.
    pub ended: Decision,
    /// The operator and the reason.
    pub by: String,
}

impl Settled {
    /// Compares the operator's statement with the decision.
    fn end(&self, decided: Decision) -> End {
        let ended = match self.ended {
            Decision::Commit => "committed",
            Decision::Abort => "rolled back",
        };
        if self.ended == decided {
            End::AsDecided
        } else {
            End::Otherwise(format!("{ended}, as stated by {}", self.by))
        }
    }
}

impl Unresolved {
    /// All pieces that wait for an operator.
    #[must_use]
    pub fn all(&self) -> BTreeMap<(TxnId, String), Entry> {
        self.lock().clone()
    }

    /// Called while the store does not show how a piece ended, for the reason `why`. Raises an alarm
    /// at the first call. Returns the end as soon as an operator has stated it.
    pub fn ask(&self, txn: TxnId, piece: &str, decision: Decision, why: &str) -> Option<End> {
        let (mut entries, key) = (self.lock(), (txn, piece.to_owned()));
        if let Some(entry) = entries.get(&key) {
            let end = entry.settled.as_ref()?.end(decision);
            entries.remove(&key);
            return Some(end);
        }
        tracing::error!(%txn, why, "ALARM: the store does not show how a prepared transaction ended; an operator must find out");
        let entry = Entry {
            decision,
            why: why.to_owned(),
            settled: None,
        };
        entries.insert(key, entry);
        None
    }

    /// Removes a piece, because the store shows again how it ended.
    pub fn remove(&self, txn: TxnId, piece: &str) {
        self.lock().remove(&(txn, piece.to_owned()));
    }

    /// Stores an operator's statement about all pieces of `txn`. Returns the number of pieces.
    pub(crate) fn settle(&self, txn: TxnId, settled: &Settled) -> u32 {
        let mut count = 0;
        for ((of, _), entry) in self.lock().iter_mut() {
            if *of == txn {
                entry.settled = Some(settled.clone());
                count += 1;
            }
        }
        count
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock()
    }
}
