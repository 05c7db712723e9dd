//! The settings of an outbox, and the state that its parts share in one term.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use triumvir_adapter::Cluster;
use triumvir_client::{Client, Credentials};
use triumvir_participant::Finding;

use crate::Destination;
use crate::batches::Batches;
use crate::claims::Claims;
use crate::table::FIRST;

/// A cause stays on display for so long. Each change is sent to all replicas, and many causes name a transaction.
const CAUSE_KEPT: Duration = Duration::from_secs(10);

/// What an outbox may do.
#[derive(Clone, Debug, Default)]
pub struct OutboxConfig {
    /// Where rows may go. Without any, the table is not read, and only the batches of a former holder are finished.
    pub destinations: Vec<Destination>,
    /// Those of the client as which the relay commits.
    pub credentials: Credentials,
}

#[derive(Debug)]
pub(crate) struct Shared<T> {
    /// The database's participant.
    pub(crate) name: String,
    pub(crate) table: T,
    pub(crate) client: Client,
    pub(crate) cluster: Cluster,
    pub(crate) batches: Arc<Batches>,
    pub(crate) claims: Mutex<Claims>,
    pub(crate) is_drained: AtomicBool,
    /// What the relay of each destination reports.
    pub(crate) progress: BTreeMap<Destination, Mutex<Progress>>,
    pub(crate) findings: Mutex<Vec<Finding>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Progress {
    /// No ready row is at or below this id, as far as the relay knows.
    pub(crate) floor: i64,
    pub(crate) trouble: Option<Trouble>,
    /// Why the destination's broker takes no messages, as the cluster has last said.
    pub(crate) outage: Option<String>,
}

/// Why rows are not delivered.
#[derive(Clone, Debug)]
pub(crate) struct Trouble {
    pub(crate) since: Instant,
    pub(crate) cause: String,
    cause_since: Instant,
}

impl Default for Progress {
    fn default() -> Self {
        Self {
            floor: FIRST,
            trouble: None,
            outage: None,
        }
    }
}

impl Progress {
    /// Notes a failure. Returns whether its cause is news.
    pub(crate) fn fail(&mut self, cause: &str) -> bool {
        let (now, earlier) = (Instant::now(), self.trouble.as_ref());
        if earlier.is_some_and(|one| one.cause == cause || now < one.cause_since + CAUSE_KEPT) {
            return false;
        }
        self.trouble = Some(Trouble {
            since: earlier.map_or(now, |one| one.since),
            cause: cause.to_owned(),
            cause_since: now,
        });
        true
    }
}

impl<T> Shared<T> {
    /// The names of the destinations, sorted.
    pub(crate) fn names(&self) -> Vec<&str> {
        self.progress.keys().map(Destination::name).collect()
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether the step after a failpoint is taken. Only the simulator leaves one out.
pub(crate) fn reach(point: &str) -> bool {
    #[cfg(feature = "failpoints")]
    if !triumvir_participant::failpoint::reach(point) {
        return false;
    }
    let _ = point;
    true
}
