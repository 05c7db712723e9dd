//! A database in which applications carry their votes (docs/internals/carried-votes.md). The holder's side is the shipped
//! code down to its [`Carrier`](triumvir_participant::Carrier). What the SQL does is simulated here.

mod resource;
mod session;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::anyhow;
use triumvir_protocol::{TxnId, Voters};

pub(super) use self::resource::Carrying;
pub(crate) use self::session::{Database, Session};
use super::server::{Server, State};

/// Breaks rule 12 of carried votes: a takeover leaves the application's session alone.
const SPARE_SESSION: &str = "spare_session";
/// Breaks rule 14: a takeover that finds nothing inserts no tombstone.
const SKIP_TOMBSTONE: &str = "skip_tombstone";

/// The switches of the simulated resource.
pub(super) const RULES: [&str; 2] = [SPARE_SESSION, SKIP_TOMBSTONE];

/// What a server has of carried transactions.
#[derive(Default)]
pub(super) struct Store {
    /// The session of each transaction that has inserted its marker, and is not prepared yet.
    open: BTreeMap<TxnId, u64>,
    pub(super) prepared: BTreeMap<TxnId, Work>,
    /// The data: the transactions whose work is committed.
    committed: BTreeSet<TxnId>,
    /// The committed markers, and the tombstones.
    votes: BTreeMap<TxnId, Owner>,
    /// The session that has taken each lock. It has the lock for as long as it exists.
    locks: BTreeMap<i64, u64>,
}

/// Prepared work.
#[derive(Clone, Copy)]
pub(super) struct Work {
    voters: Voters,
    session: u64,
}

/// Who has a key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    Application,
    Adapter,
}

impl State {
    /// Whether an open or a prepared transaction has inserted the marker of `txn`.
    fn is_marking(&self, txn: TxnId) -> bool {
        let (open, work) = (self.carried.open.get(&txn), self.carried.prepared.get(&txn));
        open.is_some_and(|session| self.sessions.contains_key(session)) || work.is_some()
    }

    /// Tells `session` to end. Returns whether it is gone.
    fn end_session(&mut self, session: u64) -> bool {
        let found = self.sessions.get_mut(&session);
        found.map(|own| own.is_ended = true).is_none()
    }
}

impl Server {
    /// Commits the carried work of `txn`, or rolls it back. Returns false if it is not prepared.
    fn end_carried(&self, txn: TxnId, commits: bool, by: &str) -> bool {
        let store = &mut self.lock().carried;
        if store.prepared.remove(&txn).is_none() {
            return false;
        }
        if commits {
            store.committed.insert(txn);
            if store.votes.insert(txn, Owner::Application).is_some() {
                self.judge.report(anyhow!("the key of {txn} has two rows"));
            }
        }
        self.judge.carried_work_ended(txn, &self.name, commits, by);
        true
    }
}
