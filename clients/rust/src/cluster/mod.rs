//! What the cluster has recently said: its time, and the identities of its databases.

mod offers;
mod turns;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{OnceCell, watch};
use tokio::time::Instant;
use triumvir_client::{ApiError, Client, Code, TxnId, draw_txn};
use triumvir_wire::{ids, v1};

use self::offers::Offers;
use self::turns::Contested;
pub(crate) use self::turns::Turn;
use crate::driver::Server;
use crate::{Error, lock};

/// For so long, an answer is used again. So no work begins for longer after an outage has become known.
const FRESH: Duration = Duration::from_secs(1);
/// Before the work, the application can be told soon.
const BEGIN_MAX: Duration = Duration::from_secs(10);
/// Databases roll back by themselves what nobody commits, so a failure need not wait long for the cluster.
const ABORT_MAX: Duration = Duration::from_secs(3);
/// The bits of a UUIDv7 below its time.
const RANDOM_BITS: u32 = 80;

/// Each step whose hooks have not ended holds a receiver, so that a test can wait for them.
pub(crate) type StepHooks = watch::Sender<()>;

#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) client: Client,
    pub(crate) patience: Duration,
    pub(crate) step_hooks: StepHooks,
    /// The clock of this machine may be wrong.
    clock: Mutex<Option<Clock>>,
    identities: Mutex<HashMap<String, (Arc<Identity>, Instant)>>,
    pub(crate) offers: Offers,
    contested: Mutex<Contested>,
    /// The SQL of local steps.
    pub(crate) markers: OnceCell<v1::MarkersResponse>,
}

/// The cluster's time, and when it was read.
#[derive(Clone, Copy, Debug)]
struct Clock {
    millis: u64,
    read: Instant,
    is_doubted: bool,
}

impl Clock {
    fn new_id(self) -> TxnId {
        let millis = u128::from(self.millis) + self.read.elapsed().as_millis();
        let random = draw_txn().as_u128() & ((1 << RANDOM_BITS) - 1);
        TxnId::from_u128(millis << RANDOM_BITS | random)
    }
}

/// How to recognise a participant's database.
#[derive(Debug, PartialEq)]
pub(crate) struct Identity {
    pub(crate) server: Server,
    pub(crate) query: String,
    pub(crate) value: String,
}

impl Cluster {
    pub(crate) fn new(client: Client, patience: Duration, step_hooks: StepHooks) -> Self {
        Self {
            client,
            patience,
            step_hooks,
            clock: Mutex::default(),
            identities: Mutex::default(),
            offers: Offers::default(),
            contested: Mutex::default(),
            markers: OnceCell::new(),
        }
    }

    pub(crate) async fn new_id(&self) -> Result<TxnId, Error> {
        let clock = lock(&self.clock).filter(|it| !it.is_doubted && it.read.elapsed() < FRESH);
        match clock {
            Some(clock) => Ok(clock.new_id()),
            None => self.begin(Vec::new()).await.map(|(txn, _)| txn),
        }
    }

    /// A new id without a request. Its clock must be checked before the cluster gets it.
    pub(crate) fn guess_id(&self) -> TxnId {
        lock(&self.clock).map_or_else(draw_txn, Clock::new_id)
    }

    /// Makes the next transaction ask before it relies on the cluster.
    pub(crate) fn doubt(&self) {
        if let Some(clock) = &mut *lock(&self.clock) {
            clock.is_doubted = true;
        }
    }

    /// Fails if one of the participants is down.
    pub(crate) async fn begin(
        &self,
        participants: Vec<String>,
    ) -> Result<(TxnId, Vec<v1::BranchStatements>), Error> {
        let client = self.client.with_timeout(self.patience.min(BEGIN_MAX));
        let begun = client.begin(participants).await.map_err(|mut failure| {
            if matches!(failure.code, Code::Transport | Code::Unreachable) {
                failure.detail +=
                    "; the addresses must be the gRPC ports of the replicas, such as 7401";
            }
            Error::of_call(failure)
        })?;
        let txn = ids::txn("txn", &begun.txn).map_err(Error::of_call)?;
        *lock(&self.clock) = Some(Clock {
            millis: txn.millis(),
            read: Instant::now(),
            is_doubted: false,
        });
        Ok((txn, begun.participants))
    }

    /// The databases that any transaction of this client has entered.
    fn databases(&self) -> Vec<String> {
        lock(&self.identities).keys().cloned().collect()
    }

    pub(crate) async fn identity(&self, name: &str) -> Result<Arc<Identity>, Error> {
        let known = lock(&self.identities).get(name).cloned();
        match known {
            Some((identity, read)) if read.elapsed() < FRESH => Ok(identity),
            _ => self.ask_identity(name).await,
        }
    }

    pub(crate) async fn ask_identity(&self, name: &str) -> Result<Arc<Identity>, Error> {
        let mut said = self
            .begin(vec![name.to_owned()])
            .await?
            .1
            .pop()
            .unwrap_or_default();
        self.offers.hear(name, &mut said);
        let server = match &*said.kind {
            "postgres" => Server::Postgres,
            "mariadb" => Server::MySql,
            kind => {
                return Err(Error::mistake(
                    name,
                    format!("a participant of the kind {kind} needs `tx.add`"),
                ));
            }
        };
        let mut identities = lock(&self.identities);
        let identity = match identities.get(name) {
            _ if !said.identity.is_empty() => Arc::new(Identity {
                server,
                query: said.identity_query,
                value: said.identity,
            }),
            // This replica has no session with the adapter at the moment.
            Some((known, _)) => known.clone(),
            None => {
                let detail = format!("the adapter of {name} has not identified its database yet");
                return Err(Error::Unavailable(ApiError::new(
                    Code::ParticipantAway,
                    detail,
                )));
            }
        };
        identities.insert(name.to_owned(), (identity.clone(), Instant::now()));
        Ok(identity)
    }

    /// Has these participants roll back what is prepared. If that fails, they do so after their own timeout.
    pub(crate) async fn abort(&self, txn: TxnId, participants: &[String]) {
        let client = self.client.with_timeout(ABORT_MAX);
        if let Err(failure) = client.abort_at(txn, participants).await {
            tracing::debug!(%txn, %failure, "the abort was not confirmed");
        }
    }
}
