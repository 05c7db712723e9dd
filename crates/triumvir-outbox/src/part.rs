//! Reads the column `part` of a row.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use triumvir_wire::document::Object;
use triumvir_wire::document::publish::{Messages, Record, Value};
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;
use triumvir_wire::sagas;

use crate::table::Row;

/// One message of a row.
#[derive(Debug)]
pub(crate) struct Message<'a> {
    /// Its JSON, as the destination gets it.
    pub(crate) json: Cow<'a, str>,
    pub(crate) record: Record,
}

/// What a row asks of a saga.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct SagaCall {
    /// `KIND/KEY`.
    pub(crate) saga: String,
    /// The name of the signal. `None` for a start.
    pub(crate) signal: Option<String>,
    /// The input, or the signal's value.
    pub(crate) value: String,
    /// The signal's id. Unless the row has one, it stands for the row.
    pub(crate) id: String,
    /// The input with which the signal starts its saga.
    pub(crate) start: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Publish<'a> {
    #[serde(borrow)]
    publish: Messages<'a>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
enum Saga {
    Start {
        key: Text,
        input: Option<Box<RawValue>>,
    },
    Signal {
        key: Text,
        name: String,
        value: Option<Box<RawValue>>,
        id: Option<Text>,
        start: Option<Start>,
    },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Start {
    input: Option<Box<RawValue>>,
}

/// Text, or a number as it was written. SQL makes one from a column of numbers.
struct Text(String);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        match Box::<RawValue>::deserialize(from)?.get() {
            number if is_number(number) => Ok(Self(number.to_owned())),
            other => serde_json::from_str(other)
                .map(Self)
                .map_err(|_| serde::de::Error::custom("a key or an id must be text or a number")),
        }
    }
}

fn is_number(json: &str) -> bool {
    json.parse::<f64>().is_ok()
}

fn read<'a, T: Deserialize<'a>>(row: &'a Row, form: &str) -> Result<T, String> {
    if row.bytes > PAYLOAD_BYTES_MAX {
        let bytes = row.bytes;
        return Err(format!(
            "the part has {bytes} bytes; the maximum is {PAYLOAD_BYTES_MAX}"
        ));
    }
    // A file that was saved on Windows may begin with a byte order mark.
    let part = row.part.strip_prefix("\u{feff}".as_bytes());
    let part = part.unwrap_or(&row.part);
    match part.trim_ascii_start().first() {
        Some(b'{') => serde_json::from_slice(part).map_err(|error| error.to_string()),
        _ => Err("it is no JSON object".to_owned()),
    }
    .map_err(|why| format!("the part is not {form}: {why}"))
}

/// The messages of a row. Without `has_keys`, their keys only order the rows, and are not sent.
pub(crate) fn messages(row: &Row, has_keys: bool) -> Result<Vec<Message<'_>>, String> {
    let Publish { publish } = read(row, r#"{"publish": [MESSAGE, …]}"#)?;
    let messages = (1..).zip(publish.0).map(|(number, json): (u32, _)| {
        message(json.get(), has_keys).map_err(|error| format!("message {number}: {error}"))
    });
    messages.collect()
}

fn message(json: &str, has_keys: bool) -> serde_json::Result<Message<'_>> {
    let (record, json): (Record, Cow<'_, str>) = match serde_json::from_str(json) {
        Ok(record) => (record, json.into()),
        Err(error) => {
            let json = corrected(json).ok_or(error)?;
            (serde_json::from_str(&json)?, json.into())
        }
    };
    // A tombstone is nothing without its key, and the broker says so.
    if has_keys || record.key.is_none() || record.value.is_none() {
        return Ok(Message { json, record });
    }
    let Object(mut fields) = serde_json::from_str(&json)?;
    fields.remove("key");
    let json = serde_json::to_string(&fields)?.into();
    Ok(Message { json, record })
}

/// Accepts what SQL and PHP write: a number as the key or a header, `null` or `[]` for no headers, and Base64 in several lines. A request
/// would get an error for these at once, but a row only after its commit. `None` if there is nothing to correct.
fn corrected(json: &str) -> Option<String> {
    let Object(fields) = serde_json::from_str(json).ok()?;
    let correct = |name: &str, value: &str| match (name, value) {
        ("headers", "null" | "[]") => Some("{}".to_owned()),
        ("headers", headers) => corrected_headers(headers),
        ("key", number) if is_number(number) => Some(format!("\"{number}\"")),
        ("base64", text) => {
            Some(text.replace("\\n", "").replace("\\r", "")).filter(|short| short != text)
        }
        _ => None,
    };
    let (mut all, mut has_changed) = (BTreeMap::new(), false);
    for (name, value) in &fields {
        let better = correct(name, value.get());
        has_changed |= better.is_some();
        let value = better.unwrap_or_else(|| value.get().to_owned());
        all.insert(name, RawValue::from_string(value).ok()?);
    }
    serde_json::to_string(&all).ok().filter(|_| has_changed)
}

/// Numbers and truth values become text, and a header that is `null` is left out.
fn corrected_headers(json: &str) -> Option<String> {
    let Object(headers) = serde_json::from_str(json).ok()?;
    let (mut all, mut has_changed) = (BTreeMap::new(), false);
    for (name, value) in &headers {
        let value = value.get();
        let is_plain = is_number(value) || ["true", "false"].contains(&value);
        has_changed |= is_plain || value == "null";
        if value != "null" {
            let quote = if is_plain { "\"" } else { "" };
            all.insert(
                name,
                RawValue::from_string([quote, value, quote].concat()).ok()?,
            );
        }
    }
    serde_json::to_string(&all).ok().filter(|_| has_changed)
}

/// What a row asks of a saga of this kind.
pub(crate) fn saga_call(row: &Row, kind: &str) -> Result<SagaCall, String> {
    let form =
        r#"{"start": {"key": …, "input": …}} or {"signal": {"key": …, "name": …, "value": …}}"#;
    let (Text(key), signal, (field, value), id, start) = match read(row, form)? {
        Saga::Start { key, input } => (key, None, ("input", input), None, None),
        Saga::Signal {
            key,
            name,
            value,
            id,
            start,
        } => (key, Some(name), ("value", value), id, start),
    };
    let saga = format!("{kind}/{key}");
    sagas::name(&saga).map_err(|failure| failure.detail)?;
    let json = |field, value: Option<Box<RawValue>>| {
        let value = sagas::value(field, value.as_deref().map_or("", RawValue::get));
        value
            .map(|json| json.to_string())
            .map_err(|failure| failure.detail)
    };
    // The number alone could come again, in another database or after a restore.
    let id = id.map(|Text(id)| id).filter(|id| !id.is_empty());
    Ok(SagaCall {
        saga,
        signal,
        value: json(field, value)?,
        id: id.unwrap_or_else(|| format!("outbox-{}-{}", row.id, row.created)),
        start: start.map(|start| json("input", start.input)).transpose()?,
    })
}

/// Where a message goes, and its key. A saga's start or signal has only the key.
#[derive(Debug)]
pub(crate) struct Head {
    /// That of the first message is 1.
    pub(crate) number: u32,
    pub(crate) to: String,
    pub(crate) key: Option<Vec<u8>>,
}

fn fields(json: &[u8]) -> BTreeMap<String, &RawValue> {
    let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
    serde_json::from_slice(json).unwrap_or_default()
}

/// The heads of a row, also of a bad one, as far as it is JSON. The content is not decoded, just as in [`messages`].
pub(crate) fn heads(row: &Row) -> Vec<Head> {
    let calls = fields(&row.part).into_values();
    let all =
        calls.flat_map(|call| serde_json::from_str(call.get()).unwrap_or_else(|_| vec![call]));
    let key = |key: &str| match serde_json::from_str::<Value>(key) {
        Ok(key) => Some(key.as_bytes().to_vec()),
        Err(_) => is_number(key).then(|| key.into()),
    };
    let head = |(number, one): (u32, &RawValue)| {
        let own = fields(one.get().as_bytes());
        let to = own
            .get("to")
            .and_then(|to| serde_json::from_str(to.get()).ok());
        Head {
            number,
            to: to.unwrap_or_default(),
            key: own.get("key").and_then(|json| key(json.get())),
        }
    };
    (1..).zip(all).map(head).collect()
}

pub(crate) fn keys(row: &Row) -> Vec<Vec<u8>> {
    heads(row).into_iter().filter_map(|head| head.key).collect()
}

pub(crate) fn is_signal(row: &Row) -> bool {
    fields(&row.part).contains_key("signal")
}

/// A regular expression that each part matches in which `field` has this `value`. It ends before the first character that
/// JSON may escape, or that has a meaning in an expression. A dot matches itself, too.
pub(crate) fn pattern(field: &str, value: &str) -> String {
    let is_plain = |sign: char| sign.is_ascii_alphanumeric() || "-_:@ .".contains(sign);
    let (begin, end) = match value.find(|sign| !is_plain(sign)) {
        Some(at) => (&value[..at], ""),
        None => (value, "[^0-9A-Za-z]"),
    };
    format!(r#""{field}"[[:space:]]*:[[:space:]]*"?{begin}{end}"#)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(part: &str) -> Row {
        Row {
            id: 1,
            bytes: part.len(),
            part: part.into(),
            ..Row::default()
        }
    }

    #[test]
    fn a_message_is_sent_as_it_was_written_and_loses_only_a_key_that_cannot_be_carried() {
        let row = row(
            "\u{feff} {\"publish\": [{\"to\": \"t\", \"key\": \"k\", \"data\": {\"b\": 1.50, \"a\": 2}}]}\r\n",
        );
        let sent = |has_keys| messages(&row, has_keys).unwrap()[0].json.to_string();
        assert_eq!(
            sent(true),
            r#"{"to": "t", "key": "k", "data": {"b": 1.50, "a": 2}}"#
        );
        assert_eq!(sent(false), r#"{"data":{"b": 1.50, "a": 2},"to":"t"}"#);
    }

    #[test]
    fn the_json_of_sql_and_php_is_accepted() {
        let row = row(
            r#"{"publish": [{"to": "t", "key": 42, "headers": [], "data": {"b": 1.50, "a": 2}},
                {"to": "t", "headers": null, "base64": "AP\r\n8=\n"}]}"#,
        );
        let sent = messages(&row, true).unwrap();
        assert_eq!(
            sent[0].json,
            r#"{"data":{"b": 1.50, "a": 2},"headers":{},"key":"42","to":"t"}"#
        );
        assert_eq!(sent[1].record.value, Some(Value::Bytes(vec![0, 255])));
    }

    #[test]
    fn numbers_in_headers_and_in_the_calls_of_sagas_become_text() {
        let part = r#"{"publish": [{"to": "t", "data": 1, "headers": {"a": 1.50, "b": true, "c": null, "d": "x"}}]}"#;
        let sent = messages(&row(part), true).unwrap()[0].json.to_string();
        let wanted = r#"{"data":1,"headers":{"a":"1.50","b":"true","d":"x"},"to":"t"}"#;
        assert_eq!(sent, wanted);
        let signal = row(r#"{"signal": {"key": 42, "name": "paid", "id": 7}}"#);
        let call = saga_call(&signal, "order").unwrap();
        assert_eq!((&*call.saga, &*call.id), ("order/42", "7"));
    }

    #[test]
    fn a_row_carries_nothing_but_messages() {
        for part in [
            "",
            "null",
            r#"[[{"to": "t", "data": 1}]]"#,
            r#"{"publish": []}"#,
            r#"{"publish": [{"to": "t"}]}"#,
            r#"{"sql": [{"text": "select 1"}]}"#,
            r#"{"publish": [{"to": "t", "data": 1}], "sql": []}"#,
            r#"{"publish": [{"to": "t", "data": 1}]}, {"#,
        ] {
            assert!(messages(&row(part), true).is_err(), "{part}");
        }
    }

    #[test]
    fn starts_and_signals_are_checked() {
        let call = |part| saga_call(&row(part), "order");
        let start = call(r#"{"start": {"key": "4/2", "input": {"b": 1.50}}}"#).unwrap();
        assert_eq!(
            (&*start.saga, start.signal, &*start.value),
            ("order/4/2", None, r#"{"b":1.50}"#)
        );
        let signal = call(r#"{"signal": {"key": "1", "name": "paid"}}"#).unwrap();
        assert_eq!(
            (signal.signal.unwrap(), &*signal.value),
            ("paid".into(), "null")
        );
        assert!(call(r#"{"start": {"key": ""}}"#).is_err());
        assert!(call(r#"{"cancel": {"key": "1"}}"#).is_err());
    }

    #[test]
    fn a_bad_row_has_the_keys_that_it_was_meant_to_have() {
        let found = |part| keys(&row(part));
        let part = r#"{"publish": [{"key": "a"}, {"key": 42}, {"key": {"hex": "62"}}, 7]}"#;
        assert_eq!(found(part), [&b"a"[..], b"42", b"b"]);
        assert_eq!(found(r#"{"signal": {"key": "a"}}"#), [b"a"]);
        let odd = r#"{"publish": [{"key": "a", "data": ["\ud83d", 1e999]}]}"#;
        assert_eq!(found(odd), [b"a"]);
        assert!(found("{").is_empty());
    }
}
