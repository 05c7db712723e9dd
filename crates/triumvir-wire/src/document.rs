//! One participant's part of a transaction as a JSON document, for callers without protobuf.
//!
//! The document is the payload of the part, and the transaction's digest covers it. Repeated
//! requests must have the same digest, so every document is converted to its [`canonical`] form.

pub mod branch;
#[doc(hidden)]
pub mod carried;
pub mod kv;
pub mod prepared;
pub mod publish;
pub mod sql;

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, Visitor};
use serde_json::value::RawValue;

/// How deep a document may be nested.
const DEPTH_MAX: usize = 32;

/// Whether a payload is a JSON document. None of our protobuf messages begins with `{`.
#[must_use]
pub fn is_document(payload: &[u8]) -> bool {
    payload.first() == Some(&b'{')
}

/// Checks a payload for a participant of the kind `kind`, so that a mistake is found before the transaction begins.
/// What this version does not know is accepted, because the participant may have a later version.
///
/// # Errors
///
/// The participant would refuse the payload, whatever its data is.
pub fn check(kind: &str, payload: &[u8]) -> Result<(), String> {
    if !is_document(payload) {
        return Ok(());
    }
    let Object(fields) = serde_json::from_slice(payload).map_err(|error| error.to_string())?;
    for (field, value) in &fields {
        let text = value.get();
        let checked = match (kind, field.as_str()) {
            ("postgres" | "mariadb", "prepared") => known::<prepared::Pieces>(text),
            ("postgres" | "mariadb", "sql") => known::<sql::Statements>(text),
            ("kv", "operations") => known::<Vec<kv::Operation>>(text),
            ("activemq" | "kafka" | "nats" | "rabbitmq" | "redis" | "webhook", "publish") => {
                let messages = serde_json::from_str::<publish::Messages<'_>>(text);
                messages.and_then(|messages| {
                    let mut messages = messages.0.iter();
                    messages.try_for_each(|one| known::<publish::Record>(one.get()))
                })
            }
            _ => Ok(()),
        };
        checked.map_err(|error| format!("`{field}`: {error}"))?;
    }
    let is_database = matches!(kind, "postgres" | "mariadb");
    match is_database && fields.contains_key("prepared") && fields.contains_key("sql") {
        true => Err("a part has either `prepared` or `sql`".to_owned()),
        false => Ok(()),
    }
}

/// Checks that `text` is a `T`, perhaps with fields that this version does not know.
fn known<'a, T: Deserialize<'a>>(text: &'a str) -> Result<(), serde_json::Error> {
    match serde_json::from_str::<T>(text) {
        Err(error) if error.to_string().starts_with("unknown ") => Ok(()),
        read => read.map(drop),
    }
}

/// The canonical form of a JSON value: sorted keys, no white space, no unnecessary escapes. Numbers
/// keep their text.
///
/// # Errors
///
/// The text is not JSON, an object has a duplicate key, or it is nested too deeply.
pub fn canonical(json: &str) -> Result<String, serde_json::Error> {
    let mut out = String::with_capacity(json.len());
    write(serde_json::from_str(json)?, 0, &mut out)?;
    Ok(out)
}

/// A JSON object whose values are not parsed yet. A duplicate key is an error.
#[derive(Debug, Default)]
pub struct Object<'a>(pub BTreeMap<String, &'a RawValue>);

impl Object<'_> {
    /// The canonical form.
    ///
    /// # Errors
    ///
    /// As [`canonical`].
    pub fn canonical(&self) -> Result<String, serde_json::Error> {
        let mut out = String::new();
        write_object(self, 0, &mut out)?;
        Ok(out)
    }
}

fn write(value: &RawValue, depth: usize, out: &mut String) -> Result<(), serde_json::Error> {
    if depth > DEPTH_MAX {
        let what = format!("nested more than {DEPTH_MAX} levels deep");
        return Err(serde_json::Error::custom(what));
    }
    let text = value.get();
    match text.as_bytes().first() {
        Some(b'{') => write_object(&serde_json::from_str(text)?, depth, out)?,
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(text)?;
            out.push('[');
            for (at, item) in items.into_iter().enumerate() {
                if at > 0 {
                    out.push(',');
                }
                write(item, depth + 1, out)?;
            }
            out.push(']');
        }
        Some(b'"') => {
            let text: String = serde_json::from_str(text)?;
            out.push_str(&serde_json::to_string(&text)?);
        }
        _ => out.push_str(text),
    }
    Ok(())
}

fn write_object(
    object: &Object<'_>,
    depth: usize,
    out: &mut String,
) -> Result<(), serde_json::Error> {
    out.push('{');
    for (at, (key, value)) in object.0.iter().enumerate() {
        if at > 0 {
            out.push(',');
        }
        out.push_str(&serde_json::to_string(key)?);
        out.push(':');
        write(value, depth + 1, out)?;
    }
    out.push('}');
    Ok(())
}

impl<'de: 'a, 'a> Deserialize<'de> for Object<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Fields;

        impl<'de> Visitor<'de> for Fields {
            type Value = Object<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Object<'de>, A::Error> {
                let mut fields = BTreeMap::new();
                while let Some((key, value)) = map.next_entry::<String, &'de RawValue>()? {
                    if fields.contains_key(&key) {
                        return Err(A::Error::custom(format!("duplicate key {key:?}")));
                    }
                    fields.insert(key, value);
                }
                Ok(Object(fields))
            }
        }

        deserializer.deserialize_map(Fields)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_documents_have_the_same_canonical_form() {
        let written = [
            r#"{"sql":[{"params":[1.50,null,"é\n"],"text":"a"}]}"#,
            r#" { "sql" : [ { "text":"\u0061", "params": [1.50, null, "\u00e9\u000a"] } ] } "#,
        ];
        for text in written {
            assert_eq!(canonical(text).unwrap(), written[0]);
        }
        // Numbers keep their text: for a database, 1.5 and 1.50 differ.
        assert_ne!(canonical("1.5").unwrap(), canonical("1.50").unwrap());
    }

    #[test]
    fn what_a_participant_would_refuse_is_found_without_it() {
        for (kind, payload) in [
            ("postgres", r#"{"prepared":"true"}"#),
            ("postgres", r#"{"prepared":false}"#),
            ("postgres", r#"{"prepared":["a","a"]}"#),
            ("postgres", r#"{"prepared":true,"sql":[{"text":"q"}]}"#),
            ("postgres", r#"{"sql":[]}"#),
            ("mariadb", r#"{"sql":[{"text":1}]}"#),
            ("kv", r#"{"operations":[{"put":{"key":"a"}}]}"#),
            ("nats", r#"{"publish":[{"to":"a"}]}"#),
            ("rabbitmq", r#"{"publish":{"to":"a","data":1}}"#),
        ] {
            assert!(check(kind, payload.as_bytes()).is_err(), "{kind} {payload}");
        }
        for (kind, payload) in [
            ("postgres", r#"{"prepared":["a","b"]}"#),
            ("postgres", r#"{"new":1,"prepared":true}"#),
            ("mariadb", r#"{"sql":[{"new":1,"text":"q"}]}"#),
            ("kv", r#"{"operations":[{"new":{}}]}"#),
            ("nats", r#"{"publish":[{"data":1,"new":1,"to":"a"}]}"#),
            ("service", r#"{"prepared":"true"}"#),
            ("kv", "\u{1}"),
        ] {
            assert_eq!(check(kind, payload.as_bytes()), Ok(()), "{kind} {payload}");
        }
    }

    #[test]
    fn ambiguous_or_invalid_documents_are_refused() {
        let twice = canonical(r#"{"a":{"b":1,"b":2}}"#).unwrap_err();
        assert!(twice.to_string().contains("duplicate key \"b\""), "{twice}");
        let deep = format!("{}{}", "[".repeat(5000), "]".repeat(5000));
        assert!(canonical(&deep).is_err());
        assert!(canonical("{").is_err() && canonical("{} {}").is_err());
    }
}
