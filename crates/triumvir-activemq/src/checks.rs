//! Asks the broker before a vote whether it would take a message. This has a connection of its own: votes do not wait
//! behind a batch, and Classic answers a message that is too large by closing the connection.

use fe2o3_amqp::Sendable;
use fe2o3_amqp::transaction::{TransactionDischarge as _, TransactionPosting as _};
use fe2o3_amqp::types::definitions::{AmqpError, Error};
use tokio::sync::Mutex;
use triumvir_messages::BrokerError;
use triumvir_messages::records::{Limits, Record, Route, Value};

use crate::endpoint::Endpoint;
use crate::failure::is_about_size;
use crate::message::{OVERHEAD_BYTES, SMALL_BYTES, persistent};
use crate::peer::{NoLink, Peer};
use crate::receipts::{self, nonce};
use crate::wire::describe;

#[derive(Debug)]
pub(crate) struct Checks {
    endpoint: Endpoint,
    owner: String,
    /// The connection, and the largest size that it has carried. A call that fails or is cancelled does not put it back.
    idle: Mutex<Option<(Peer, usize)>>,
}

impl Checks {
    pub(crate) fn new(endpoint: &Endpoint, owner: &str) -> Self {
        Self {
            endpoint: endpoint.clone(),
            owner: owner.to_owned(),
            idle: Mutex::default(),
        }
    }

    pub(crate) async fn accepts(&self, record: &Record) -> Result<Route, BrokerError> {
        let mut idle = self.idle.lock().await;
        let open = idle.take_if(|(peer, _)| peer.heard().notes().end.is_none());
        let (mut peer, mut fits) = match open {
            Some(open) => open,
            None => {
                let container = format!("{}.checks.{}", self.owner, nonce());
                let peer = Peer::open(&self.endpoint, &container).await;
                (peer.map_err(BrokerError::Lost)?, SMALL_BYTES)
            }
        };
        let limits = match peer.attach(&record.to).await {
            Ok(link) => {
                let max = link.max_message_size();
                let closed = link.close().await;
                closed.map_err(|error| BrokerError::Lost(peer.heard().explain(error)))?;
                limits(max)
            }
            // The library's detach of a refused link can hit the next one with its handle. So this connection ends.
            Err(NoLink::Refused(error)) => return Err(refusal(&record.to, &error)),
            Err(NoLink::Lost(why)) => return Err(BrokerError::Lost(why)),
        };
        if peer.is_classic && record.bytes() > fits {
            fits = record.bytes();
            let heard = peer.heard().clone();
            let tried = heard
                .until_closed(self.try_size(&mut peer, fits))
                .await
                .flatten();
            tried.map_err(|why| match is_about_size(&why) {
                true => BrokerError::Refused(format!(
                    "a message has {fits} bytes, which is too much for the broker's `maxFrameSize` ({why})"
                )),
                false => BrokerError::Lost(why),
            })?;
        }
        *idle = Some((peer, fits));
        Ok(Route {
            pattern: record.to.clone(),
            last: Vec::new(),
            limits,
        })
    }

    /// Classic does not announce its limit. So send that many bytes to our own queue, and roll back.
    async fn try_size(&self, peer: &mut Peer, bytes: usize) -> Result<(), String> {
        let heard = peer.heard().clone();
        let mut message = persistent(Value::Bytes(vec![0; bytes + OVERHEAD_BYTES]));
        // A full store would block a persistent one.
        message.header = None;
        let controller = peer.controller().await?;
        let transaction = peer.begin(&controller).await?;
        let link = peer.link(&receipts::queue(&self.owner)).await;
        let link = link.map_err(receipts::no_queue)?;
        let message = Sendable::from(message);
        let posted = transaction.post_batchable_ref(link, &message).await;
        drop(posted.map_err(|error| heard.explain(error))?);
        let ended = transaction.rollback().await;
        ended.map_err(|error| heard.explain(error))?;
        let closed = controller.close().await;
        closed.map_err(|error| heard.explain(error))
    }
}

/// The limits of a link that has announced this maximum.
fn limits(max: Option<u64>) -> Limits {
    let max = max.and_then(|max| usize::try_from(max).ok());
    let max = max.map(|max| max.saturating_sub(OVERHEAD_BYTES));
    Limits {
        bytes_max: max.map(|max| (max, "max-message-size".to_owned())),
        ..Limits::default()
    }
}

/// A broker that stops refuses links with an internal error. Artemis also uses it for a user who may not create a queue.
fn refusal(to: &str, error: &Error) -> BrokerError {
    let why = format!("the broker refuses {to:?}: {}", describe(error));
    match error.condition == AmqpError::InternalError.into() && !why.contains("permission") {
        true => BrokerError::Lost(why),
        false => BrokerError::Refused(why),
    }
}
