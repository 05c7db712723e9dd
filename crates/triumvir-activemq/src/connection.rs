//! A connection to a broker: with receipts for Classic, with transactions for Artemis, and message by message for all others.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use fe2o3_amqp::link::LinkStateError::{RemoteClosedWithError, RemoteDetachedWithError};
use fe2o3_amqp::link::SendError;
use fe2o3_amqp::link::delivery::DeliveryFut;
use fe2o3_amqp::types::messaging::Outcome;
use tokio::sync::Mutex;
use tokio::time::timeout;
use triumvir_messages::records::{Batch, Blame, Connection, Failure, Found, Record, Route};
use triumvir_messages::{BrokerError, Mark};

use crate::artemis::Transactions;
use crate::checks::Checks;
use crate::endpoint::Endpoint;
use crate::failure::{is_about_size, lost, no_credit, rejection};
use crate::message::{SMALL_BYTES, encode};
use crate::peer::Peer;
use crate::receipts::{History, Receipts};
use crate::wire::{Heard, describe};

/// The property by which Artemis recognises a duplicate.
pub(crate) const DUPLICATE_ID: &str = "_AMQ_DUPL_ID";

/// How long a message waits for credit. Artemis withholds it while the address is full, and other addresses must go on.
pub(crate) const CREDIT_MAX: Duration = Duration::from_secs(2);

type Answer = DeliveryFut<Result<Outcome, SendError>>;

/// An open connection to ActiveMQ.
#[derive(Debug)]
pub struct ActiveMqConnection {
    heard: Arc<Heard>,
    peer: Mutex<Peer>,
    receipts: Option<(Mutex<Receipts>, History)>,
    transactions: Option<Transactions>,
    /// Destinations that gave a message no credit, until the caller knows. Later messages must not overtake it.
    full: Mutex<HashSet<String>>,
    checks: Checks,
}

impl ActiveMqConnection {
    pub(crate) async fn open(endpoint: &Endpoint, owner: &str) -> Result<Self, String> {
        let mut peer = Peer::open(endpoint, owner).await.map_err(|why| {
            match why.contains("already connected") {
                true => format!(
                    "{why}. That is a former connection of this participant. It ends with the broker's idle \
                     timeout, or when a full store has room again"
                ),
                false => why,
            }
        })?;
        let heard = peer.heard().clone();
        let product = heard.notes().product.clone();
        let (mut receipts, mut transactions) = (None, None);
        if peer.is_classic {
            let (queue, history) = heard
                .until_closed(Receipts::open(&mut peer, owner))
                .await??;
            receipts = Some((Mutex::new(queue), history));
        } else if product.to_lowercase().contains("artemis") {
            transactions = Some(heard.until_closed(Transactions::open(&mut peer)).await??);
        } else {
            tracing::warn!(
                product,
                "this broker is neither ActiveMQ Classic nor Artemis, so a message can arrive twice"
            );
        }
        Ok(Self {
            heard,
            peer: Mutex::new(peer),
            receipts,
            transactions,
            full: Mutex::default(),
            checks: Checks::new(endpoint, owner),
        })
    }

    async fn transfer(&self, record: &Record) -> Result<Answer, Failure> {
        let (to, mut peer) = (&record.to, self.peer.lock().await);
        if !self.full.lock().await.contains(to) {
            let link = peer.link(to).await.map_err(|why| why.failure(to))?;
            let sent = link.send_batchable(encode(record, &[DUPLICATE_ID]));
            match timeout(CREDIT_MAX, sent).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => return Err(self.failure(record, error)),
                Err(_) => drop(self.full.lock().await.insert(to.clone())),
            }
        }
        Err(no_credit(to))
    }

    fn failure(&self, record: &Record, error: SendError) -> Failure {
        match error {
            SendError::MessageSizeExceeded(error) => {
                Failure::Refused(Blame::Message(record.id.clone()), error.to_string())
            }
            SendError::LinkStateError(
                RemoteClosedWithError(error) | RemoteDetachedWithError(error),
            ) => {
                let why = describe(&error);
                Failure::Refused(Blame::Destination(record.to.clone()), why)
            }
            error => lost(self.heard.explain(error)),
        }
    }
}

impl Connection for ActiveMqConnection {
    fn is_open(&self) -> bool {
        self.heard.notes().end.is_none()
    }

    async fn accepts(&self, record: &Record) -> Result<Route, BrokerError> {
        self.checks.accepts(record).await
    }

    fn has_receipts(&self) -> bool {
        self.receipts.is_some()
    }

    fn place(&self) -> &str {
        let receipts = self.receipts.as_ref();
        receipts.map_or("", |(_, history)| &history.place)
    }

    async fn store(&self, batch: &Batch<'_>) -> Result<Vec<Mark>, Failure> {
        let (receipts, history) = self.receipts.as_ref().expect("it has receipts");
        let (mut receipts, mut peer) = (receipts.lock().await, self.peer.lock().await);
        let stored = receipts.store(&mut peer, batch, &history.place);
        let why = match self.heard.until_closed(stored).await {
            Ok(Ok(())) => return Ok(Vec::new()),
            Ok(Err(Failure::Unsure(_, why))) | Err(why) => why,
            Ok(Err(refused)) => return Err(refused),
        };
        let largest = batch.records.iter().max_by_key(|one| one.bytes());
        Err(match largest {
            Some(largest) if largest.bytes() > SMALL_BYTES && is_about_size(&why) => {
                let why =
                    format!("it closes the connection, probably because of `maxFrameSize` ({why})");
                Failure::Unsure(Blame::Message(largest.id.clone()), why)
            }
            _ => lost(why),
        })
    }

    async fn find(&self, batch: &Batch<'_>, _: &[Mark]) -> Result<Found, BrokerError> {
        Ok(match &self.receipts {
            Some((_, history)) => history.find(batch.receipt),
            None => Found::Unknown("this broker is not ActiveMQ Classic".to_owned()),
        })
    }

    fn has_transactions(&self) -> bool {
        self.transactions.is_some()
    }

    fn duplicate_header(&self) -> Option<&'static str> {
        Some(DUPLICATE_ID)
    }

    async fn send_atomically(
        &self,
        records: &[&Record],
        is_holder: impl Future<Output = Result<(), BrokerError>> + Send,
    ) -> Result<(), Failure> {
        let transactions = self.transactions.as_ref().expect("it has transactions");
        let mut peer = self.peer.lock().await;
        let stored = transactions.store(&mut peer, records, is_holder);
        self.heard.until_closed(stored).await.map_err(lost)?
    }

    async fn send(
        &self,
        record: &Record,
    ) -> impl Future<Output = Result<Option<Mark>, Failure>> + Send {
        let sent = self.transfer(record).await;
        async move {
            if let Err(Failure::Refused(Blame::Destination(_), _)) = &sent {
                // A broker may not give an old link credit again.
                self.peer.lock().await.forget(&record.to);
                self.full.lock().await.remove(&record.to);
            }
            let answer = self.heard.until_closed(sent?).await.map_err(lost)?;
            match answer.map_err(|error| self.failure(record, error))? {
                Outcome::Accepted(_) => Ok(None),
                Outcome::Rejected(rejected) => Err(rejection(record, rejected.error)),
                _ => Err(rejection(record, None)),
            }
        }
    }
}
