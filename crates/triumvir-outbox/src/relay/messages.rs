//! Merges rows into one part for a broker, and finds the row for which the broker refuses it.

use std::collections::HashMap;

use triumvir_client::{AbortCause, Code, CommitError, NoReason, payload};
use triumvir_wire::batch_ids;
use triumvir_wire::document::publish::{Blame, MESSAGES_MAX, Record, Value};
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;

use super::{Relay, ids};
use crate::part::{self, Message};
use crate::table::{Answer, Row, Table};

const BEGIN: &str = r#"{"publish":["#;
const END: &str = "]}";
/// Follows the first brace of the part.
const BATCH: &str = r#""batch":true,"#;
/// What a row adds to the field `rows` at most. That field itself needs less.
const ROW_BYTES: usize = 48;
/// How many refusals are remembered.
const REFUSALS_MAX: usize = 1000;

/// What the broker has said about a destination that it lacks, or whose limits a message breaks. That holds for the other
/// rows that existed then, so they are not tried one by one.
#[derive(Debug, Default)]
pub(super) struct Refusals(HashMap<Shape, Refusal>);

/// All that such a refusal depends on, but for the size.
type Shape = (String, Option<u32>, bool);

#[derive(Debug)]
struct Refusal {
    bytes: usize,
    /// It holds for the rows after the last one that it has marked, up to the highest id that was read before it. So a row
    /// that an operator retries reaches the broker.
    after: i64,
    up_to: i64,
    cause: String,
}

fn shape(record: &Record) -> Shape {
    (record.to.clone(), record.partition, record.key.is_some())
}

fn bytes(record: &Record) -> usize {
    let headers = record.headers.iter();
    let headers = headers.map(|(name, value)| name.len() + value.as_bytes().len());
    let values = record.key.iter().chain(&record.value).map(Value::as_bytes);
    values.map(<[u8]>::len).chain(headers).sum()
}

impl Refusals {
    fn check(&mut self, row: &Row, messages: &[Message<'_>]) -> Result<(), String> {
        for Message { record, .. } in messages {
            if let Some(known) = self.0.get_mut(&shape(record))
                && row.id > known.after
                && row.id <= known.up_to
                && bytes(record) >= known.bytes
            {
                known.after = row.id;
                return Err(known.cause.clone());
            }
        }
        Ok(())
    }

    fn add(&mut self, record: &Record, (after, up_to): (i64, i64), cause: &str) {
        if self.0.len() >= REFUSALS_MAX {
            self.0.clear();
        }
        let refusal = Refusal {
            bytes: bytes(record),
            after,
            up_to,
            cause: cause.to_owned(),
        };
        self.0.insert(shape(record), refusal);
    }
}

/// A row that is to be sent, with its messages.
type Admitted<'a> = (&'a Row, Vec<Message<'a>>);

impl<T: Table> Relay<T> {
    /// Publishes the first `rows`. Returns whether none of them is still ready.
    pub(super) async fn publish(&mut self, rows: &[Row], has_keys: bool) -> Answer<bool> {
        let mut admitted: Vec<Admitted<'_>> = Vec::new();
        for row in rows {
            let read = || {
                let messages = part::messages(row, has_keys)?;
                self.refusals.check(row, &messages).map(|()| messages)
            };
            admitted.extend(self.held.admit(row, read).map(|read| (row, read)));
        }
        self.held.mark(&self.shared.table, self.at.name()).await?;
        let (mut part, count) = merge(&admitted);
        let batch = &admitted[..count];
        if batch.is_empty() {
            return Ok(true);
        }
        // A row that fills a part alone leaves no room for these fields.
        if part.len() + BATCH.len() <= PAYLOAD_BYTES_MAX {
            part.insert_str(1, BATCH);
            name_rows(&mut part, &self.shared.name, batch);
        }
        let transaction = self.shared.client.transaction();
        let transaction = transaction.at(self.at.name(), payload(part));
        let rows = batch.iter().map(row_of);
        let txn = batch_ids::mark_batch(self.shared.client.draw_txn());
        match self.commit(txn, transaction, rows).await {
            Ok(()) => Ok(count == admitted.len()),
            Err(error) => self.blame(batch, &error).await.map(|()| false),
        }
    }

    /// Marks the row that has caused `error`, or halves the next batch until that row is alone. Fails if it was no row.
    async fn blame(&mut self, batch: &[Admitted<'_>], error: &CommitError) -> Answer<()> {
        let (code, detail) = match error {
            CommitError::Aborted {
                cause:
                    AbortCause::No {
                        participant,
                        reason: NoReason::Resource { code, detail, .. },
                    },
                ..
            } if participant == self.at.name()
                && ["malformed", "no-destination"].contains(&&**code) =>
            {
                (&**code, &**detail)
            }
            CommitError::Refused(failure)
                if [Code::Malformed, Code::PayloadTooLarge].contains(&failure.code) =>
            {
                ("", &*failure.detail)
            }
            CommitError::Aborted { cause, .. } => {
                // The batch may be too large for the room that is left.
                self.limit = batch.len().div_ceil(2);
                return Err(cause.to_string());
            }
            error => return Err(error.to_string()),
        };
        let blame = serde_json::from_str(detail).unwrap_or_else(|_| Blame {
            message: None,
            why: detail.to_owned(),
        });
        let culprit = match batch {
            [(row, messages)] if messages.len() == 1 => {
                Some((*row, &messages[0], blame.to_string()))
            }
            _ => named(batch, &blame),
        };
        match (culprit, batch) {
            (Some((row, Message { record, .. }, cause)), _) => {
                // Redis can forbid one key of a prefix, and allow the others.
                if code == "no-destination" && !record.to.starts_with("key:") {
                    self.refusals
                        .add(record, (row.id, self.floor.seen()), &blame.why);
                }
                self.held.refuse(row, &cause);
            }
            (None, [(row, _)]) => self.held.refuse(row, &blame.to_string()),
            (None, _) => self.limit = batch.len().div_ceil(2),
        }
        self.held.mark(&self.shared.table, self.at.name()).await
    }
}

fn row_of<'a>((row, _): &Admitted<'a>) -> &'a Row {
    row
}

/// Adds the field `rows`, with the id of each row and the number of its messages. Only a row that fills a part alone can
/// lack the room.
fn name_rows(part: &mut String, database: &str, batch: &[Admitted<'_>]) {
    let entry = |(row, own): &Admitted<'_>| (ids::of(database, row), own.len());
    let rows: Vec<_> = batch.iter().map(entry).collect();
    let field = format!(r#""rows":{},"#, serde_json::json!(rows));
    if part.len() + field.len() <= PAYLOAD_BYTES_MAX {
        part.insert_str(1, &field);
    }
}

/// The part with the messages of as many rows as fit, and the number of these rows. No row is split.
fn merge(rows: &[Admitted<'_>]) -> (String, usize) {
    let (mut part, mut messages, mut count) = (BEGIN.to_owned(), 0, 0);
    for (_, own) in rows {
        let bytes: usize = own.iter().map(|message| message.json.len() + 1).sum();
        messages += own.len();
        let around = END.len() + BATCH.len() + (count + 2) * ROW_BYTES;
        if count > 0 && (messages > MESSAGES_MAX || part.len() + bytes + around > PAYLOAD_BYTES_MAX)
        {
            break;
        }
        own.iter().for_each(|one| part.extend([&one.json, ","]));
        count += 1;
    }
    part.pop();
    (part + END, count)
}

/// The message that a refusal names, with its row, and the refusal in the numbers of that row.
fn named<'a, 'b>(
    batch: &'b [Admitted<'a>],
    blame: &Blame,
) -> Option<(&'a Row, &'b Message<'a>, String)> {
    let (number, why) = (blame.message? as usize, &blame.why);
    let mut all = batch
        .iter()
        .flat_map(|(row, messages)| (1..).zip(messages).map(|own| (*row, own)));
    let (row, (own, message)): (_, (u32, _)) = all.nth(number.checked_sub(1)?)?;
    Some((row, message, format!("message {own}: {why}")))
}
