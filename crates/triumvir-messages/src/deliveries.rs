//! Sends the webhooks of an outbox, whose rows stay in their table. Nothing is stored here.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};
use triumvir_wire::v1::deliveries_server::Deliveries;
use triumvir_wire::v1::{self, DeliveryResult};
use triumvir_wire::{Code, Failure, ids};

use crate::part;
use crate::records::{Broker, Connection, Record};
use crate::shared::Shared;

/// A message that has waited so long for its receiver is not sent, because its row may be gone.
const QUEUED_MAX: Duration = Duration::from_millis(500);
/// How many messages of one relay are handled at the same time.
const AT_ONCE: usize = 1 << 16;
const DRAINED: &str = "it is drained";

#[derive(Debug)]
pub(crate) struct Sender<B: Broker> {
    shared: Arc<Shared<B>>,
    /// By receiver.
    gates: Arc<Mutex<HashMap<String, Arc<Gate>>>>,
}

/// Relays send ahead, so that a receiver is busy while they wait for their database. Those messages queue up here.
#[derive(Debug)]
struct Gate {
    permits: Semaphore,
    /// It rises when the messages in the queue must not be sent.
    halts: AtomicU64,
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn response(result: DeliveryResult, why: &str) -> v1::DeliverResponse {
    v1::DeliverResponse {
        result: result.into(),
        why: why.to_owned(),
        ..v1::DeliverResponse::default()
    }
}

impl<B: Broker> Clone for Sender<B> {
    fn clone(&self) -> Self {
        Self {
            shared: self.shared.clone(),
            gates: self.gates.clone(),
        }
    }
}

impl<B: Broker> Sender<B> {
    pub(crate) fn new(shared: Arc<Shared<B>>) -> Self {
        let gates = Arc::default();
        Self { shared, gates }
    }

    async fn connection(&self) -> Result<Arc<B::Connection>, Status> {
        let unavailable = |why: String| Status::from(Failure::new(Code::NoAnswer, why));
        let connection = self.shared.connection().await;
        let connection = connection.map_err(|error| unavailable(error.to_string()))?;
        match (connection.has_receivers(), self.is_drained()) {
            (true, false) => Ok(connection),
            (true, true) => Err(unavailable(DRAINED.to_owned())),
            (false, _) => Err(Status::unimplemented("this broker has no receivers")),
        }
    }

    fn is_drained(&self) -> bool {
        self.shared.is_drained.load(Ordering::Relaxed)
    }

    fn gate(&self, to: &str) -> Arc<Gate> {
        let mut gates = self.gates.lock();
        let new = || Gate {
            permits: Semaphore::new(self.shared.config.in_flight_max.min(AT_ONCE)),
            halts: AtomicU64::new(0),
        };
        let gate = gates.entry(to.to_owned());
        gate.or_insert_with(|| Arc::new(new())).clone()
    }

    /// The message, unless a vote would refuse it.
    async fn check(
        &self,
        connection: &B::Connection,
        request: &v1::DeliverRequest,
    ) -> Result<Record, String> {
        let txn = ids::txn("txn", &request.txn).map_err(|error| error.to_string())?;
        let name = &self.shared.participant;
        let message = part::read(&request.message, txn, name, request.number)?;
        self.shared.broker.check(&message)?;
        let accepted = connection.accepts(&message).await;
        accepted.map(|_| message).map_err(|error| error.to_string())
    }

    async fn send(&self, connection: &B::Connection, message: &Record) -> v1::DeliverResponse {
        use DeliveryResult::{Confirmed, Down, Refused, Unsent};
        match self.shared.backlog.has_relayed(&message.to) {
            _ if self.is_drained() => return response(Unsent, DRAINED),
            None => return response(Unsent, "it is still reading its journal"),
            Some(true) => {
                return response(
                    Down,
                    "it waits for earlier messages in the journal of the adapter",
                );
            }
            Some(false) => {}
        }
        let gate = self.gate(&message.to);
        let halts = gate.halts.load(Ordering::SeqCst);
        let permit = timeout(QUEUED_MAX, gate.permits.acquire()).await;
        if permit.is_err() || gate.halts.load(Ordering::SeqCst) != halts {
            return response(Unsent, "");
        }
        let Err(failure) = self.shared.attempt(connection, message).await else {
            metrics::counter!("triumvir_messages_published_total").increment(1);
            return response(Confirmed, "");
        };
        if failure.is_away {
            gate.halts.fetch_add(1, Ordering::SeqCst);
        }
        v1::DeliverResponse {
            retry_after_millis: millis(failure.retry_after),
            ..response(if failure.is_away { Down } else { Refused }, &failure.why)
        }
    }
}

#[tonic::async_trait]
impl<B: Broker> Deliveries for Sender<B> {
    type DeliverStream = BoxStream<'static, Result<v1::DeliverResponse, Status>>;

    async fn terms(
        &self,
        _: Request<v1::DeliveryTermsRequest>,
    ) -> Result<Response<v1::DeliveryTerms>, Status> {
        let (connection, config) = (self.connection().await?, &self.shared.config);
        Ok(Response::new(v1::DeliveryTerms {
            in_flight_max: u32::try_from(config.in_flight_max).unwrap_or(u32::MAX),
            call_timeout_millis: millis(config.call_timeout),
            retry_for_millis: connection.retry_for().map(millis),
        }))
    }

    async fn deliver(
        &self,
        requests: Request<Streaming<v1::DeliverRequest>>,
    ) -> Result<Response<Self::DeliverStream>, Status> {
        let (sender, connection) = (self.clone(), self.connection().await?);
        let answer = move |request: v1::DeliverRequest| {
            let (sender, connection) = (sender.clone(), connection.clone());
            async move {
                let mut answer = match sender.check(&connection, &request).await {
                    Ok(message) => {
                        if request.ends_pause {
                            sender.shared.pauses.end(&message.to);
                        }
                        sender.send(&connection, &message).await
                    }
                    Err(why) => response(DeliveryResult::Unusable, &why),
                };
                answer.tag = request.tag;
                Ok(answer)
            }
        };
        let answers = requests.into_inner().map_ok(answer);
        Ok(Response::new(answers.try_buffer_unordered(AT_ONCE).boxed()))
    }
}
