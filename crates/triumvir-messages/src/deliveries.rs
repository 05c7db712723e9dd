//! Sends the webhooks of an outbox, whose rows stay in their table. Nothing is stored here.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::timeout;
use tonic::{Request, Response, Status};
use triumvir_wire::v1::deliveries_server::Deliveries;
use triumvir_wire::v1::{self, DeliveryResult};
use triumvir_wire::{Code, Failure, ids};

use crate::part;
use crate::records::{Broker, Connection, Record, Undelivered};
use crate::shared::Shared;

#[derive(Debug)]
pub(crate) struct Sender<B: Broker>(pub(crate) Arc<Shared<B>>);

/// Gives a message to its receiver, and waits for the answer for this `time`.
pub(crate) async fn attempt(
    connection: &impl Connection,
    message: &Record,
    time: Duration,
) -> Result<(), Undelivered> {
    let answer = timeout(time, connection.deliver(message)).await;
    answer.unwrap_or_else(|_| Err(Undelivered::away(format!("no answer within {time:?}"))))
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn unavailable(why: impl Into<String>) -> Status {
    Failure::new(Code::NoAnswer, why).into()
}

impl<B: Broker> Sender<B> {
    async fn connection(&self) -> Result<Arc<B::Connection>, Status> {
        let connection = self.0.connection().await;
        let connection = connection.map_err(|error| unavailable(error.to_string()))?;
        match (
            connection.has_receivers(),
            self.0.is_drained.load(Ordering::Relaxed),
        ) {
            (true, false) => Ok(connection),
            (true, true) => Err(unavailable("it is drained")),
            (false, _) => Err(Status::unimplemented("this broker has no receivers")),
        }
    }

    fn terms_of(&self, connection: &B::Connection) -> v1::DeliveryTerms {
        let config = &self.0.config;
        v1::DeliveryTerms {
            in_flight_max: u32::try_from(config.in_flight_max).unwrap_or(u32::MAX),
            call_timeout_millis: millis(config.call_timeout),
            retry_for_millis: connection.retry_for().map(millis),
        }
    }

    /// The message, unless a vote would refuse it.
    async fn check(
        &self,
        connection: &B::Connection,
        request: &v1::DeliverRequest,
    ) -> Result<Record, String> {
        let txn = ids::txn("txn", &request.txn).map_err(|error| error.to_string())?;
        let message = part::read(&request.message, txn, &self.0.participant, request.number)?;
        self.0.broker.check(&message)?;
        let accepted = connection.accepts(&message).await;
        accepted.map(|_| message).map_err(|error| error.to_string())
    }

    async fn send(
        &self,
        connection: &B::Connection,
        message: &Record,
    ) -> Result<Result<(), Undelivered>, Status> {
        Ok(match self.0.backlog.has_relayed(&message.to) {
            None => return Err(unavailable("it is still reading its journal")),
            Some(true) => Err(Undelivered::away(
                "it waits for earlier messages in the journal of the adapter".to_owned(),
            )),
            Some(false) => attempt(connection, message, self.0.config.call_timeout).await,
        })
    }
}

#[tonic::async_trait]
impl<B: Broker> Deliveries for Sender<B> {
    async fn terms(
        &self,
        _: Request<v1::DeliveryTermsRequest>,
    ) -> Result<Response<v1::DeliveryTerms>, Status> {
        Ok(Response::new(self.terms_of(&*self.connection().await?)))
    }

    async fn deliver(
        &self,
        request: Request<v1::DeliverRequest>,
    ) -> Result<Response<v1::DeliverResponse>, Status> {
        let connection = self.connection().await?;
        let (result, failure) = match self.check(&connection, request.get_ref()).await {
            Err(why) => (DeliveryResult::Unusable, Some(Undelivered::refused(why))),
            Ok(message) => match self.send(&connection, &message).await? {
                Ok(()) => (DeliveryResult::Confirmed, None),
                Err(failure) if failure.is_away => (DeliveryResult::Down, Some(failure)),
                Err(failure) => (DeliveryResult::Refused, Some(failure)),
            },
        };
        let confirmed = u64::from(failure.is_none());
        metrics::counter!("triumvir_messages_published_total").increment(confirmed);
        Ok(Response::new(v1::DeliverResponse {
            result: result.into(),
            retry_after_millis: failure.as_ref().map_or(0, |one| millis(one.retry_after)),
            why: failure.map(|one| one.why).unwrap_or_default(),
            terms: Some(self.terms_of(&connection)),
        }))
    }
}
