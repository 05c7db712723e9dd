//! The messages of a commit request: `{"publish": [{"to": …, "data": …, "headers": {…}}]}`.

use serde::Deserialize;
use serde_json::value::RawValue;
use triumvir_participant::{Refusal, TxnId};
use triumvir_wire::document::publish;
use triumvir_wire::limits::NO_DETAIL_BYTES_MAX;

use crate::records::Record;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Part<'a> {
    #[serde(borrow)]
    publish: publish::Messages<'a>,
    #[serde(default)]
    batch: bool,
}

/// Splits a part into the JSON documents of its messages, and says whether it is the batch of an outbox.
pub(crate) fn split(payload: &[u8]) -> Result<(Vec<&str>, bool), Refusal> {
    if payload.first() != Some(&b'{') {
        let detail = "this participant is a message broker: it accepts messages, but no key-value operations";
        return Err(malformed(detail));
    }
    let part: Part<'_> = serde_json::from_slice(payload)
        .map_err(|error| malformed(format!("{error}. A message broker accepts only `publish`")))?;
    let texts = part.publish.0.into_iter().map(RawValue::get);
    Ok((texts.collect(), part.batch))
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
        id: format!("{txn}/{participant}/{number}"),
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
        let texts = split(part).unwrap().0;
        let message = |at: usize, number| read(texts[at], txn, "events", number).unwrap();
        let (text, json) = (message(0, 1), message(1, 2));
        let is = |text: &str| publish::Value::Text(text.to_owned());
        assert_eq!((&*text.to, text.value), ("x", Some(is("a\n"))));
        assert_eq!(text.headers["k"], is("v"));
        assert_eq!((&*json.to, json.value), ("y", Some(is(r#"{"n":1.50}"#))));
        assert_eq!(json.id, format!("{txn}/events/2"));
    }

    #[test]
    fn invalid_parts_are_refused() {
        for part in [
            r#"{"publish":[]}"#,
            r#"{"sql":[]}"#,
            r#"{"publish":[],"sql":[]}"#,
            "\u{1}",
        ] {
            assert!(split(part.as_bytes()).is_err(), "{part}");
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
