//! The state that the parts of one adapter share.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Mutex, Notify, watch};
use triumvir_adapter::Cluster;
use triumvir_participant::{Config, Lease, Writes};

use crate::backlog::Backlog;
use crate::findings::Outage;
use crate::inherited::Inherited;
use crate::journal::Journal;
use crate::pauses::Pauses;
use crate::records::Broker;
use crate::refused::Refused;
use crate::routes::Routes;
use crate::usage::Usage;
use crate::{BrokerError, Marks};

pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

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

/// The connection to the broker.
#[derive(Debug)]
pub(crate) enum Link<C> {
    /// The first attempt has not ended.
    Starting,
    Up(Arc<C>),
    /// Why there is none.
    Down(String),
}

/// Who can end the doubt about the last batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Doubt {
    #[default]
    Broker,
    Operator,
}

/// One adapter.
#[derive(Debug)]
pub(crate) struct Shared<B: Broker> {
    pub(crate) broker: B,
    pub(crate) config: MessagesConfig,
    pub(crate) participant: String,
    pub(crate) settings: Config,
    pub(crate) cluster: OnceLock<Cluster>,
    /// Set if the journal is in a database.
    pub(crate) marks: Option<Marks>,
    pub(crate) is_drained: AtomicBool,
    pub(crate) backlog: Backlog,
    pub(crate) pauses: Pauses,
    pub(crate) journal: Journal,
    pub(crate) lease: Lease,
    pub(crate) usage: Usage,
    pub(crate) inherited: Inherited,
    /// Held by whoever takes messages out of the outbox.
    pub(crate) outbox: Mutex<Doubt>,
    pub(crate) refused: Refused,
    /// Set when an operator has dropped messages.
    pub(crate) has_dropped: AtomicBool,
    pub(crate) outage: Outage,
    pub(crate) routes: Routes,
    pub(crate) link: watch::Sender<Link<B::Connection>>,
    /// Told when new messages are in the outbox.
    pub(crate) committed: Notify,
    /// Set once the cluster has accepted this start.
    pub(crate) writes: OnceLock<Writes>,
}

impl<B: Broker> Shared<B> {
    /// Most adapters never ask the cluster, so its client is made when it is first needed.
    pub(crate) fn cluster(&self) -> Result<&Cluster, BoxError> {
        if let Some(cluster) = self.cluster.get() {
            return Ok(cluster);
        }
        let cluster = Cluster::of::<BoxError>(&self.settings)?;
        Ok(self.cluster.get_or_init(|| cluster))
    }

    /// The current connection. Waits for the first attempt.
    pub(crate) async fn connection(&self) -> Result<Arc<B::Connection>, BrokerError> {
        let mut link = self.link.subscribe();
        loop {
            match &*link.borrow_and_update() {
                Link::Starting => {}
                Link::Up(connection) => return Ok(connection.clone()),
                Link::Down(why) => {
                    return Err(BrokerError::Lost(format!("there is no connection: {why}")));
                }
            }
            // The sender is a field of `self`.
            let _ = link.changed().await;
        }
    }
}
