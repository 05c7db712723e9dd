//! The settings of an outbox, and the state that its parts share in one term.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use triumvir_adapter::Cluster;
use triumvir_client::{Client, Credentials};
use triumvir_messages::Marks;
use triumvir_participant::{Finding, Writes};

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
    /// Whether delivered rows are to be kept.
    pub keeps: bool,
    /// Whether the database takes part in nothing but its outbox.
    pub is_alone: bool,
    /// Whether its server allows nothing else in this term.
    pub cannot_prepare: bool,
}

impl OutboxConfig {
    /// Whether the database has an outbox, and can take part in nothing else.
    pub(crate) fn has_only_outbox(&self) -> bool {
        !self.destinations.is_empty() && (self.is_alone || self.cannot_prepare)
    }
}

#[derive(Debug)]
pub(crate) struct Shared<T> {
    /// The database's participant.
    pub(crate) name: String,
    pub(crate) table: T,
    pub(crate) config: OutboxConfig,
    pub(crate) client: Client,
    pub(crate) cluster: Cluster,
    pub(crate) batches: Arc<Batches>,
    pub(crate) claims: Mutex<Claims>,
    pub(crate) marks: Marks,
    /// Whether the journal has replaced another one, and the relay has not gone on since.
    pub(crate) is_renewed: tokio::sync::Mutex<bool>,
    pub(crate) is_drained: AtomicBool,
    /// What the relay of each destination reports.
    pub(crate) progress: BTreeMap<Destination, Mutex<Progress>>,
    /// For each destination: held while its relay works, and while an operator changes rows that the relay may have read.
    pub(crate) turns: BTreeMap<String, tokio::sync::Mutex<()>>,
    /// Set once the cluster has accepted the journal.
    pub(crate) writes: OnceLock<Writes>,
    pub(crate) findings: Mutex<Vec<Finding>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Progress {
    /// No ready row is at or below this id, as far as the relay knows.
    pub(crate) floor: i64,
    pub(crate) trouble: Option<Trouble>,
    /// Why the destination's broker takes no messages, as the cluster has last said.
    pub(crate) outage: Option<String>,
    /// Where the holder of the destination is, as the cluster has last said.
    pub(crate) address: Option<String>,
    /// Whether the destination is an adapter of webhooks.
    pub(crate) has_receivers: bool,
    /// The last answer of each receiver at which messages wait because of one, and since when that is so.
    pub(crate) failures: BTreeMap<String, (Instant, String)>,
    /// How many waiting rows have a message whose retries have ended.
    pub(crate) partly_bad: u64,
    /// Set when an operator has changed rows, with the receivers whose rows were retried.
    pub(crate) changed: Option<BTreeSet<String>>,
    /// Set when the table may have changed since the monitor has last looked.
    pub(crate) is_stirred: bool,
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
            address: None,
            has_receivers: false,
            failures: BTreeMap::new(),
            partly_bad: 0,
            changed: None,
            is_stirred: true,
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
    /// What the relay of the destination with this name reports. `None` if there is none.
    pub(crate) fn progress_of(&self, at: &str) -> Option<MutexGuard<'_, Progress>> {
        let mut all = self.progress.iter();
        all.find(|(own, _)| own.name() == at)
            .map(|(_, progress)| progress.lock())
    }

    /// The names of the destinations, sorted.
    pub(crate) fn names(&self) -> Vec<&str> {
        self.progress.keys().map(Destination::name).collect()
    }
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
