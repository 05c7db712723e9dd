//! The messages of a commit request: `[{"to": …, "data": …, "headers": {…}}]`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::{self, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// Maximum number of messages in one part.
#[doc(hidden)]
pub const MESSAGES_MAX: usize = 1000;

/// The messages of one part, each as JSON. There is at least one.
#[derive(Debug)]
pub struct Messages<'a>(pub Vec<&'a RawValue>);

/// A message that has only text. [`Record`] reads all messages.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Message<'a> {
    /// Where it goes, in the syntax of the broker.
    pub to: String,
    /// Its content: text, or any other JSON value.
    #[serde(borrow)]
    pub data: &'a RawValue,
    /// Its headers.
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
}

impl<'de: 'a, 'a> Deserialize<'de> for Messages<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let messages = Vec::<&'de RawValue>::deserialize(deserializer)?;
        match messages.len() {
            1..=MESSAGES_MAX => Ok(Self(messages)),
            count => Err(D::Error::custom(format!(
                "there are {count} messages; a part needs 1 to {MESSAGES_MAX}"
            ))),
        }
    }
}

/// One message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// Where it goes, in the syntax of the broker.
    pub to: String,
    /// Messages with the same key keep their order.
    pub key: Option<Value>,
    /// The partition, in place of the one that the key selects.
    pub partition: Option<u32>,
    /// Its content. `None` is a tombstone.
    pub value: Option<Value>,
    /// Its headers.
    pub headers: BTreeMap<String, Value>,
}

/// Content, a key, or the value of a header.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Value {
    /// It was given as text, or as JSON in `data`.
    Text(String),
    /// It was given as `base64` or `{"hex": …}`.
    Bytes(Vec<u8>),
}

impl Value {
    /// The bytes. Text is UTF-8.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Text(text) => text.as_bytes(),
            Self::Bytes(bytes) => bytes,
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields<'a> {
    to: String,
    key: Option<Value>,
    partition: Option<u32>,
    // `null` is content, too.
    #[serde(borrow, default, deserialize_with = "present")]
    data: Option<&'a RawValue>,
    base64: Option<String>,
    #[serde(default)]
    tombstone: bool,
    #[serde(default)]
    headers: BTreeMap<String, Value>,
}

fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(deserializer).map(Some)
}

impl<'de> Deserialize<'de> for Record {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let fields = Fields::deserialize(deserializer)?;
        let value = match (
            fields.data.map(RawValue::get),
            fields.base64,
            fields.tombstone,
        ) {
            (Some(text), None, false) if text.starts_with('"') => Some(Value::Text(
                serde_json::from_str(text).map_err(D::Error::custom)?,
            )),
            (Some(json), None, false) => Some(Value::Text(json.to_owned())),
            (None, Some(base64), false) => {
                let invalid = |error| D::Error::custom(format!("`base64` is not valid: {error}"));
                Some(Value::Bytes(STANDARD.decode(base64).map_err(invalid)?))
            }
            (None, None, true) if fields.key.is_some() => None,
            (None, None, true) => return Err(D::Error::custom("a tombstone needs a `key`")),
            (None, None, false) => return Err(D::Error::missing_field("data")),
            _ => {
                return Err(D::Error::custom(
                    "a message has only one of `data`, `base64` and `tombstone`",
                ));
            }
        };
        Ok(Self {
            to: fields.to,
            key: fields.key,
            partition: fields.partition,
            value,
            headers: fields.headers,
        })
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct TextOrHex;

        impl<'de> de::Visitor<'de> for TextOrHex {
            type Value = Value;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("text or {\"hex\": …}")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
                Ok(Value::Text(text.to_owned()))
            }

            fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<Value, A::Error> {
                super::kv::hex(map).map(Value::Bytes)
            }
        }

        deserializer.deserialize_any(TextOrHex)
    }
}

/// Why a broker can never accept a part. If that part has `"batch": true`, the detail of the NO is this as JSON.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, Deserialize)]
pub struct Blame {
    /// The number of the message that is refused, from 1, if it is known.
    pub message: Option<u32>,
    /// The reason for people.
    pub why: String,
}

impl std::fmt::Display for Blame {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.message {
            Some(number) => write!(f, "message {number}: {}", self.why),
            None => f.write_str(&self.why),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(fields: &str) -> Result<Record, String> {
        serde_json::from_str(&format!(r#"{{"to":"t",{fields}}}"#))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn content_is_text_json_bytes_or_a_tombstone() {
        let value = |fields| read(fields).unwrap().value;
        let text = |text: &str| Some(Value::Text(text.to_owned()));
        assert_eq!(value(r#""data":"a\n""#), text("a\n"));
        assert_eq!(value(r#""data":null"#), text("null"));
        assert_eq!(value(r#""data":{"hex":"00"}"#), text(r#"{"hex":"00"}"#));
        assert_eq!(
            value(r#""base64":"AP8=""#),
            Some(Value::Bytes(vec![0, 255]))
        );
        assert_eq!(value(r#""key":"k","tombstone":true"#), None);
        let record = read(r#""data":1,"key":{"hex":"002a"},"headers":{"h":{"hex":"ff"}}"#).unwrap();
        assert_eq!(record.key, Some(Value::Bytes(vec![0, 42])));
        assert_eq!(record.headers["h"], Value::Bytes(vec![255]));
    }

    #[test]
    fn the_error_names_what_is_wrong() {
        for (fields, error) in [
            (r#""key":"k""#, "missing field `data`"),
            (r#""data":1,"base64":"""#, "only one of"),
            (r#""data":null,"key":"k","tombstone":true"#, "only one of"),
            (r#""tombstone":true"#, "needs a `key`"),
            (r#""base64":"*""#, "`base64` is not valid"),
            (r#""data":1,"key":42"#, "expected text or"),
            (r#""data":1,"partition":-1"#, "invalid value"),
        ] {
            let found = read(fields).unwrap_err();
            assert!(found.contains(error), "{fields}: {found}");
        }
    }
}
