//! The state that the parts of one adapter share.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Mutex, Notify, watch};
use triumvir_participant::{Lease, Writes};

use crate::Broker;
use crate::inherited::Inherited;
use crate::journal::Journal;
use crate::refused::Refused;
use crate::routes::Routes;
use crate::usage::Usage;

/// The settings that all adapters of message brokers share.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessagesConfig {
    /// How many bytes the messages may occupy that the broker has not confirmed.
    pub outbox_bytes_max: u64,
    /// How many messages may be on their way to the broker at the same time.
    pub in_flight_max: usize,
    /// How long the broker may take to answer before the connection counts as lost.
    pub call_timeout: Duration,
}

impl Default for MessagesConfig {
    fn default() -> Self {
        Self {
            outbox_bytes_max: 256 << 20,
            in_flight_max: 128,
            call_timeout: Duration::from_secs(5),
        }
    }
}

/// One adapter.
#[derive(Debug)]
pub(crate) struct Shared<B: Broker> {
    pub(crate) broker: B,
    pub(crate) config: MessagesConfig,
    pub(crate) participant: String,
    pub(crate) journal: Journal,
    pub(crate) lease: Lease,
    pub(crate) usage: Usage,
    pub(crate) inherited: Inherited,
    /// Held by whoever takes messages out of the outbox.
    pub(crate) outbox: Mutex<()>,
    pub(crate) refused: Refused,
    pub(crate) routes: Routes,
    /// The current connection.
    pub(crate) connection: watch::Sender<Option<Arc<B::Connection>>>,
    /// Told when new messages are in the outbox.
    pub(crate) committed: Notify,
    /// Set once the cluster has accepted this start.
    pub(crate) writes: OnceLock<Writes>,
}
