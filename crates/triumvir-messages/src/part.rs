//! The messages of a commit request: `{"publish": [{"to": …, "data": …, "headers": {…}}]}`.

use serde::Deserialize;
use serde_json::value::RawValue;
use triumvir_participant::{Refusal, TxnId};
use triumvir_wire::document::publish;
use triumvir_wire::limits::NO_DETAIL_BYTES_MAX;

use crate::records::{Record, is_row};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Part<'a> {
    #[serde(borrow)]
    publish: publish::Messages<'a>,
    #[serde(default)]
    batch: bool,
    /// For each row of a batch: what stands for the transaction in the ids of its messages, and how many it has.
    rows: Option<Vec<(Option<String>, u32)>>,
}

/// Splits a part into the JSON documents of its messages. For the batch of an outbox, and only for that, it also returns a
/// text for each message: the id that follows from its row, or an empty one.
pub(crate) fn split<'a>(
    payload: &'a [u8],
    participant: &str,
) -> Result<(Vec<&'a str>, Vec<String>), Refusal> {
    if payload.first() != Some(&b'{') {
        let detail = "this participant is a message broker: it accepts messages, but no key-value operations";
        return Err(malformed(detail));
    }
    let part: Part<'_> = serde_json::from_slice(payload)
        .map_err(|error| malformed(format!("{error}. A message broker accepts only `publish`")))?;
    let texts: Vec<_> = part.publish.0.into_iter().map(RawValue::get).collect();
    let Some(rows) = part.rows else {
        let ids = vec![String::new(); if part.batch { texts.len() } else { 0 }];
        return Ok((texts, ids));
    };
    let count: u64 = rows.iter().map(|(_, count)| u64::from(*count)).sum();
    let mut named = rows.iter().filter_map(|(row, _)| row.as_deref());
    if !part.batch || count != texts.len() as u64 || !named.all(is_row) {
        return Err(malformed("`rows` does not describe a batch of an outbox"));
    }
    let mut ids = Vec::new();
    for (row, count) in &rows {
        for number in 1..=*count {
            let own = row.as_ref().map(|row| id(row, participant, number));
            ids.push(own.unwrap_or_default());
        }
    }
    Ok((texts, ids))
}

/// The id of a message. Its `origin` is its transaction, or its row.
pub(crate) fn id(origin: impl std::fmt::Display, participant: &str, number: u32) -> String {
    format!("{origin}/{participant}/{number}")
}

/// Reads the message number `number` of a transaction. The first one has the number 1.
pub(crate) fn read(
    text: &str,
    txn: TxnId,
    participant: &str,
    number: u32,
) -> Result<Record, String> {
    let document: publish::Record =
        serde_json::from_str(text).map_err(|error| error.to_string())?;
    Ok(Record {
        id: id(txn, participant, number),
        to: document.to,
        key: document.key,
        partition: document.partition,
        value: document.value,
        headers: document.headers,
    })
}

/// Names the refused message: for the relay of an outbox as a field, and otherwise in a sentence.
pub(crate) fn blame(mut refusal: Refusal, message: Option<u32>, is_batch: bool) -> Refusal {
    let mut blame = publish::Blame {
        message,
        why: refusal.detail,
    };
    refusal.detail = if is_batch && ["malformed", "no-destination"].contains(&&*refusal.code) {
        // JSON needs up to six bytes for a character, and a longer detail would be cut.
        blame.why = blame.why.chars().take(NO_DETAIL_BYTES_MAX / 7).collect();
        serde_json::json!(blame).to_string()
    } else {
        blame.to_string()
    };
    refusal
}

pub(crate) fn malformed(detail: impl Into<String>) -> Refusal {
    Refusal::new("malformed", detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_published_as_it_is_and_everything_else_as_json() {
        let txn = TxnId::from_u128(1);
        let part = br#"{"publish":[{"data":"a\n","headers":{"k":"v"},"to":"x"},{"data":{"n":1.50},"to":"y"}]}"#;
        let texts = split(part, "events").unwrap().0;
        let message = |at: usize, number| read(texts[at], txn, "events", number).unwrap();
        let (text, json) = (message(0, 1), message(1, 2));
        let is = |text: &str| publish::Value::Text(text.to_owned());
        assert_eq!((&*text.to, text.value), ("x", Some(is("a\n"))));
        assert_eq!(text.headers["k"], is("v"));
        assert_eq!((&*json.to, json.value), ("y", Some(is(r#"{"n":1.50}"#))));
        assert_eq!(json.id, format!("{txn}/events/2"));
    }

    #[test]
    fn the_messages_of_a_batch_are_numbered_within_their_rows() {
        const ROW: &str = "00000000-0000-8000-8000-000000000001";
        let ids = |fields: &str| {
            let part = format!(r#"{{{}"publish":[1,2,3]}}"#, fields.replace("ROW", ROW));
            split(part.as_bytes(), "events").ok().map(|(_, ids)| ids)
        };
        let named = ids(r#""batch":true,"rows":[[null,1],["ROW",2]],"#).unwrap();
        let own = |number: u32| format!("{ROW}/events/{number}");
        assert_eq!(named, [String::new(), own(1), own(2)]);
        assert_eq!(ids(r#""batch":true,"#).unwrap(), [""; 3]);
        assert!(ids("").unwrap().is_empty());
        for fields in [
            r#""rows":[["ROW",3]],"#,
            r#""batch":true,"rows":[["ROW",4294967295]],"#,
            r#""batch":true,"rows":[["ROW/",3]],"#,
            r#""batch":true,"rows":[["00000000-0000-7000-8000-000000000001",3]],"#,
        ] {
            assert_eq!(ids(fields), None, "{fields}");
        }
    }

    #[test]
    fn invalid_parts_are_refused() {
        for part in [
            r#"{"publish":[]}"#,
            r#"{"sql":[]}"#,
            r#"{"publish":[],"sql":[]}"#,
            "\u{1}",
        ] {
            assert!(split(part.as_bytes(), "events").is_err(), "{part}");
        }
        let txn = TxnId::from_u128(1);
        for message in [
            r#"{"to":"x"}"#,
            r#"{"data":1}"#,
            r#"{"data":1,"to":"x","id":"1"}"#,
        ] {
            assert!(read(message, txn, "events", 1).is_err(), "{message}");
        }
    }
}
