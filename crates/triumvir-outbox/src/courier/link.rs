//! The calls to the adapter of the webhooks, which has the URLs and the secrets.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;
use triumvir_client::{Credentials, TxnId};
use triumvir_transport::{Expected, Role, Timeouts};
use triumvir_wire::v1::deliveries_client::DeliveriesClient;
use triumvir_wire::v1::{self, DeliverResponse, DeliveryResult};
use triumvir_wire::{Failure, ids};

use crate::table::{Answer, Row};

/// How long the adapter may take, beside the time for its receiver.
const PATIENCE: Duration = Duration::from_secs(3);

/// A connection to the holder of the adapter.
pub(crate) struct Link {
    client: DeliveriesClient<triumvir_transport::Link>,
    pub(crate) address: String,
    pub(super) terms: v1::DeliveryTerms,
    /// Set when another copy is the holder, so that no answer is awaited from this one.
    is_replaced: watch::Sender<bool>,
}

impl Link {
    /// `None` if the adapter is of an earlier release, which only takes batches.
    pub(crate) async fn open(
        credentials: &Credentials,
        name: &str,
        address: &str,
    ) -> Answer<Option<Self>> {
        let expected = Expected::named(Role::Participant, name);
        let target = credentials.target(address, expected, Timeouts::default());
        let link = target.map_err(|error| error.to_string())?.link();
        let mut client = DeliveriesClient::new(link);
        let answer = timeout(PATIENCE, client.terms(v1::DeliveryTermsRequest {})).await;
        let terms = match answer.map_err(|_| format!("the adapter {name} does not answer"))? {
            Ok(terms) => terms.into_inner(),
            // A replica whose copy is a standby answers with another code.
            Err(status) if status.code() == tonic::Code::Unimplemented => return Ok(None),
            Err(status) => {
                let why = Failure::from_status(&status).detail;
                return Err(format!("the adapter {name} sends nothing: {why}"));
            }
        };
        Ok(Some(Self {
            client,
            address: address.to_owned(),
            terms,
            is_replaced: watch::Sender::new(false),
        }))
    }

    /// Goes on with the `next` link. The calls on this one end if that leads elsewhere.
    pub(crate) fn replace(&mut self, next: Self) {
        if next.address != self.address {
            self.is_replaced.send_replace(true);
        }
        *self = next;
    }

    pub(super) fn in_flight_max(&self) -> usize {
        self.terms.in_flight_max.max(1) as usize
    }

    pub(super) fn retry_for(&self) -> Option<Duration> {
        self.terms.retry_for_millis.map(Duration::from_millis)
    }

    /// Sends a message of `row` once. Without its JSON, it answers that the message cannot be sent, and why.
    pub(super) fn deliver(
        &self,
        database: &str,
        row: &Row,
        number: u32,
        json: Result<&str, &str>,
    ) -> impl Future<Output = Answer<DeliverResponse>> + use<> {
        let request = json.map_err(str::to_owned).map(|json| v1::DeliverRequest {
            txn: ids::txn_bytes(id(database, row)),
            number,
            message: json.to_owned(),
        });
        let time = Duration::from_millis(self.terms.call_timeout_millis).saturating_add(PATIENCE);
        let (mut client, mut is_replaced) = (self.client.clone(), self.is_replaced.subscribe());
        async move {
            let request = match request {
                Ok(request) => request,
                Err(why) => {
                    return Ok(DeliverResponse {
                        result: DeliveryResult::Unusable.into(),
                        why,
                        ..DeliverResponse::default()
                    });
                }
            };
            let replaced = async { is_replaced.wait_for(|is_so| *is_so).await.is_ok() };
            let why = tokio::select! {
                answer = timeout(time, client.deliver(request)) => match answer {
                    Ok(Ok(answer)) => return Ok(answer.into_inner()),
                    Ok(Err(status)) => Failure::from_status(&status).detail,
                    Err(_) => "it does not answer".to_owned(),
                },
                true = replaced => "another copy has taken over".to_owned(),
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
