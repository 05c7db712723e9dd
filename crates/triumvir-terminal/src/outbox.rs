//! What `triumvir outbox` and the console share: the calls to the holder of a database or a broker, and the words for its answers.

use std::time::Duration;

use triumvir_client::Link;
use triumvir_wire::limits::RESPONSE_BYTES_MAX;
use triumvir_wire::v1::outbox_client::OutboxClient;
use triumvir_wire::v1::{self, OutboxDestination, OutboxRow};
use triumvir_wire::{Applied, Failure};

use crate::view;

/// The holder of a database, or of the adapter of a broker.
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
        mut request: v1::DescribeOutboxRequest,
    ) -> Result<Option<v1::DescribeOutboxResponse>, Failure> {
        let mut whole = match self.client.describe(self.timed(request.clone())).await {
            Ok(answer) => answer.into_inner(),
            Err(status) if status.code() == tonic::Code::Unimplemented => return Ok(None),
            Err(status) => return Err(Failure::from_status(&status)),
        };
        while !whole.resume.is_empty() {
            request.resume = std::mem::take(&mut whole.resume);
            let answer = self.client.describe(self.timed(request.clone())).await;
            let answer = answer.map_err(|status| Failure::from_status(&status))?;
            let v1::DescribeOutboxResponse { rows, resume, .. } = answer.into_inner();
            whole.rows.extend(rows);
            whole.resume = resume;
        }
        whole
            .rows
            .sort_by_key(|row| (row.destination.clone(), row.id));
        let lists = whole
            .rows
            .chunk_by(|one, next| one.destination == next.destination);
        // A row has an entry for each state of its messages.
        let by_id = lists.map(|rows| rows.chunk_by(|one, next| one.id == next.id));
        let firsts = by_id.flat_map(|rows| rows.take(request.limit as usize).flatten());
        whole.rows = firsts.cloned().collect();
        Ok(Some(whole).filter(|one| !one.destinations.is_empty()))
    }

    /// Retries or drops rows, in as many calls as that takes. Returns how many were changed, and how many were spared.
    ///
    /// # Errors
    ///
    /// The holder does not answer, or refuses.
    pub async fn repair(
        &mut self,
        mut request: v1::RepairOutboxRequest,
    ) -> Result<(u64, u64), Failure> {
        let (mut rows, mut spared) = (0, 0);
        request.resume = Some(String::new());
        loop {
            let answer = self.client.repair(self.timed(request.clone())).await;
            let answer = match answer.map_err(|status| Failure::from_status(&status)) {
                // The earlier calls have changed some of the rows.
                Err(failure) if rows > 0 => return Err(failure.with_applied(Applied::Unknown)),
                answer => answer?.into_inner(),
            };
            (rows, spared) = (rows + answer.rows, spared + answer.spared);
            if answer.resume.is_empty() {
                return Ok((rows, spared));
            }
            request.resume = Some(answer.resume);
        }
    }
}

/// The name of a destination, or of the adapter that has these messages in its journal.
#[doc(hidden)]
#[must_use]
pub fn place(name: &str, at_adapter: bool) -> String {
    view::plain(name) + if at_adapter { " (adapter)" } else { "" }
}

/// Whether nothing is undelivered or wrong there.
#[doc(hidden)]
#[must_use]
pub fn is_quiet(one: &OutboxDestination) -> bool {
    one.ready + one.waiting + one.bad == 0 && one.trouble.is_empty()
}

/// How many rows wait for a receiver, and how many are bad. A number ends with `+` if counting has stopped.
#[doc(hidden)]
#[must_use]
pub fn backlog(one: &v1::OutboxReceiver) -> [String; 2] {
    [one.waiting, one.bad].map(|rows| view::grouped(rows) + if one.has_more { "+" } else { "" })
}

/// Receivers or keys on one line. It ends with `…` if there are many.
#[doc(hidden)]
#[must_use]
pub fn list(all: &[String]) -> String {
    let (first, rest) = all.split_at(all.len().min(10));
    view::plain(&first.join(", ")) + if rest.is_empty() { "" } else { ", …" }
}

/// What has become of a row, or what it waits for. `time` shows milliseconds.
#[doc(hidden)]
#[must_use]
pub fn cause(row: &OutboxRow, time: impl Fn(u64) -> String) -> String {
    match (row.sent_ago_millis, row.due_in_millis) {
        (Some(millis), _) => format!("delivered {} ago", time(millis)),
        (None, Some(millis)) => format!("due in {}", time(millis)),
        (None, None) => view::plain(&row.error),
    }
}

/// The states of rows, each with their number. It ends with `+` if counting has stopped.
#[doc(hidden)]
#[must_use]
pub fn counts(one: &OutboxDestination) -> [(&'static str, String); 5] {
    let count = |rows| view::grouped(rows) + if rows < one.count_max { "" } else { "+" };
    [
        ("ready", count(one.ready)),
        ("bad", count(one.bad)),
        ("waiting", count(one.waiting)),
        ("later", count(one.later)),
        ("sent", count(one.sent)),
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
