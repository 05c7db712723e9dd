//! The calls to the adapter of the webhooks, which has the URLs and the secrets.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::mpsc;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::{Status, Streaming};
use triumvir_client::{Credentials, TxnId};
use triumvir_transport::{Expected, Role, Timeouts};
use triumvir_wire::v1::deliveries_client::DeliveriesClient;
use triumvir_wire::v1::{self, DeliverRequest, DeliverResponse, DeliveryResult};
use triumvir_wire::{Failure, ids};

use crate::table::{Answer, Row};

/// How long the adapter may take, beside the time for its receiver.
const PATIENCE: Duration = Duration::from_secs(3);

/// Who waits for a response, by its tag. When the stream has ended, the reason.
type Awaited = Arc<Mutex<Answer<HashMap<u64, oneshot::Sender<DeliverResponse>>>>>;

/// A stream to the holder of the adapter. When this is dropped, the responses that are due still come.
pub(crate) struct Link {
    pub(crate) address: String,
    terms: v1::DeliveryTerms,
    requests: mpsc::UnboundedSender<DeliverRequest>,
    awaited: Awaited,
    next_tag: u64,
}

async fn read(mut responses: Streaming<DeliverResponse>, awaited: Awaited) {
    let why = loop {
        match responses.message().await {
            Ok(Some(response)) => {
                let waiter =
                    (awaited.lock().as_mut().ok()).and_then(|all| all.remove(&response.tag));
                let _ = waiter.map(|waiter| waiter.send(response));
            }
            Ok(None) => break "it has closed the connection".to_owned(),
            Err(status) => break Failure::from_status(&status).detail,
        }
    };
    *awaited.lock() = Err(why);
}

impl Link {
    pub(crate) async fn open(credentials: &Credentials, name: &str, address: &str) -> Answer<Self> {
        let expected = Expected::named(Role::Participant, name);
        let target = credentials.target(address, expected, Timeouts::default());
        let mut client = DeliveriesClient::new(target.map_err(|error| error.to_string())?.link());
        let (requests, stream) = mpsc::unbounded();
        let opened = timeout(PATIENCE, async move {
            let terms = client.terms(v1::DeliveryTermsRequest {}).await?;
            Ok::<_, Status>((terms.into_inner(), client.deliver(stream).await?))
        });
        let silent = |_| format!("the adapter {name} does not answer");
        let (terms, responses) = match opened.await.map_err(silent)? {
            Ok(opened) => opened,
            Err(status) => {
                let why = Failure::from_status(&status).detail;
                return Err(format!("the adapter {name} sends nothing: {why}"));
            }
        };
        let awaited = Arc::new(Mutex::new(Ok(HashMap::new())));
        tokio::spawn(read(responses.into_inner(), awaited.clone()));
        Ok(Self {
            address: address.to_owned(),
            terms,
            requests,
            awaited,
            next_tag: 0,
        })
    }

    /// Goes on with the `next` link. No response is awaited from this one if that leads elsewhere.
    pub(crate) fn replace(&mut self, next: Self) {
        if next.address != self.address {
            *self.awaited.lock() = Err("another copy has taken over".to_owned());
        }
        *self = next;
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.awaited.lock().is_err()
    }

    pub(super) fn in_flight_max(&self) -> usize {
        self.terms.in_flight_max.max(1) as usize
    }

    pub(super) fn retry_for(&self) -> Option<Duration> {
        self.terms.retry_for_millis.map(Duration::from_millis)
    }

    /// Sends a message of `row` once. Without its JSON, it answers that the message cannot be sent, and why.
    pub(super) fn deliver(
        &mut self,
        database: &str,
        row: &Row,
        (number, ends_pause): (u32, bool),
        json: Result<&str, &str>,
    ) -> impl Future<Output = Answer<DeliverResponse>> + use<> {
        let (waiter, response) = oneshot::channel();
        match (json, &mut *self.awaited.lock()) {
            (Ok(json), Ok(awaited)) => {
                self.next_tag += 1;
                awaited.insert(self.next_tag, waiter);
                // If the stream has ended, its reader says why.
                let _ = self.requests.unbounded_send(DeliverRequest {
                    txn: ids::txn_bytes(id(database, row)),
                    number,
                    message: json.to_owned(),
                    tag: self.next_tag,
                    ends_pause,
                });
            }
            (Ok(_), Err(_)) => drop(waiter),
            (Err(why), _) => {
                let _ = waiter.send(DeliverResponse {
                    result: DeliveryResult::Unusable.into(),
                    why: why.to_owned(),
                    ..DeliverResponse::default()
                });
            }
        }
        let time = Duration::from_millis(self.terms.call_timeout_millis).saturating_add(PATIENCE);
        let awaited = self.awaited.clone();
        async move {
            let why = match timeout(time, response).await {
                Ok(Ok(it)) if it.result() == DeliveryResult::Unsent && !it.why.is_empty() => it.why,
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(_)) => awaited.lock().as_ref().err().cloned().unwrap_or_default(),
                Err(_) => "it does not answer".to_owned(),
            };
            Err(format!("the adapter sends nothing: {why}"))
        }
    }
}

/// What stands for a transaction in the ids of a row's messages. It is a UUID of version 7 that follows from the row, so it
/// stays the same after a takeover or a restore. Receivers store it, so this function must never change.
fn id(database: &str, row: &Row) -> TxnId {
    let fnv = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    let name = database.bytes().fold(0xcbf2_9ce4_8422_2325, fnv);
    let micros = u128::from(row.created.unsigned_abs());
    let (millis, rest) = ((micros / 1000) & ((1 << 48) - 1), micros % 1000);
    let own = u128::from((name ^ row.id.cast_unsigned()) & (u64::MAX >> 2));
    TxnId::from_u128((millis << 80) | (7 << 76) | (rest << 64) | (1 << 63) | own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_follows_from_the_database_and_the_row() {
        let of = |database, number, created| {
            let row = Row {
                id: number,
                created,
                ..Row::default()
            };
            id(database, &row).to_string()
        };
        assert_eq!(of("a", 1, 1002), "00000000-0001-7002-af63-dc4c8601ec8d");
        assert_ne!(of("b", 1, 1002), of("a", 1, 1002));
    }
}
