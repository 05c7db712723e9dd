//! What `triumvir outbox` and the console share: the calls to a database's holder, and the words for its answers.

use std::time::Duration;

use triumvir_client::Link;
use triumvir_wire::Failure;
use triumvir_wire::limits::RESPONSE_BYTES_MAX;
use triumvir_wire::v1::outbox_client::OutboxClient;
use triumvir_wire::v1::{self, OutboxDestination, OutboxRow};

use crate::view;

/// The holder of a database.
#[doc(hidden)]
#[derive(Debug)]
pub struct Holder {
    client: OutboxClient<Link>,
    timeout: Duration,
}

impl Holder {
    /// `timeout` is that of each call.
    #[must_use]
    pub fn new(channel: Link, timeout: Duration) -> Self {
        let client = OutboxClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
        Self { client, timeout }
    }

    fn timed<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.set_timeout(self.timeout);
        request
    }

    /// The backlog and some rows. `None` if the participant has no outbox.
    ///
    /// # Errors
    ///
    /// The holder does not answer, or cannot read the table.
    pub async fn describe(
        &mut self,
        request: v1::DescribeOutboxRequest,
    ) -> Result<Option<v1::DescribeOutboxResponse>, Failure> {
        let request = self.timed(request);
        match self.client.describe(request).await {
            Ok(answer) => Ok(Some(answer.into_inner()).filter(|one| !one.destinations.is_empty())),
            Err(status) if status.code() == tonic::Code::Unimplemented => Ok(None),
            Err(status) => Err(Failure::from_status(&status)),
        }
    }

    /// Drops bad rows if there is a reason, and otherwise retries them. `None` for `ids` means all bad rows, and an empty
    /// `destination` all destinations. Returns the number of rows.
    ///
    /// # Errors
    ///
    /// The holder does not answer, or refuses.
    pub async fn repair(
        &mut self,
        destination: String,
        ids: Option<Vec<i64>>,
        drop_because: Option<String>,
    ) -> Result<u64, Failure> {
        let request = self.timed(v1::RepairOutboxRequest {
            destination,
            all: ids.is_none(),
            ids: ids.unwrap_or_default(),
            drop: drop_because.is_some(),
            because: drop_because.unwrap_or_default(),
        });
        match self.client.repair(request).await {
            Ok(answer) => Ok(answer.into_inner().rows),
            Err(status) => Err(Failure::from_status(&status)),
        }
    }
}

/// The states of rows, each with their number. It ends with `+` if counting has stopped.
#[doc(hidden)]
#[must_use]
pub fn counts(one: &OutboxDestination) -> [(&'static str, String); 3] {
    let count = |rows| view::grouped(rows) + if rows < one.count_max { "" } else { "+" };
    [
        ("ready", count(one.ready)),
        ("bad", count(one.bad)),
        ("waiting", count(one.waiting)),
    ]
}

/// Why no row is delivered to a destination now. Empty if they are.
#[doc(hidden)]
#[must_use]
pub fn trouble(one: &OutboxDestination) -> String {
    match one.relayed {
        true => view::plain(&one.trouble),
        false => "--outbox does not name it".to_owned(),
    }
}

/// The first characters of a row's part, on one line. It ends with `…` if the part is longer.
#[doc(hidden)]
#[must_use]
pub fn part(row: &OutboxRow, characters: usize) -> String {
    let mut part: String = row.part.chars().take(characters).collect();
    part.extend(((part.len() as u64) < row.part_bytes).then_some('…'));
    view::plain(&part)
}
