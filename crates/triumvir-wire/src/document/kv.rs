//! Key-value operations and their results as JSON:
//! `{"operations": [{"put": {"key": "42", "value": "book"}}, {"get": {"key": "43"}}]}`.
//! A key is text. A value is text or an integer. Other bytes are written as `{"hex": "00ff"}`.

use bytes::Bytes;
use serde::de::{self, Deserializer, Visitor};
use serde::{Deserialize, Serialize};

use crate::{limits, v1};

/// One operation.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
pub enum Operation {
    /// Sets a key.
    Put(Put),
    /// Removes a key.
    Delete(Key),
    /// Reads a key.
    Get(Key),
    /// Adds to a number.
    Add(Add),
    /// Votes NO unless the key has this value.
    Expect(Expect),
}

/// The fields of `put`.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Put {
    key: Text,
    value: Value,
}

/// The fields of `get` and `delete`.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Key {
    key: Text,
}

/// The fields of `add`.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Add {
    key: Text,
    delta: i64,
    min: Option<i64>,
    max: Option<i64>,
}

/// The fields of `expect`.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expect {
    key: Text,
    // `null` means that the key must be absent. The field is required, so that a misspelt field
    // name is an error and does not count as `null`.
    #[serde(deserialize_with = "Option::deserialize")]
    value: Option<Value>,
}

/// Text, or `{"hex": …}`.
#[derive(Clone, PartialEq, Debug)]
struct Text(Vec<u8>);

/// Text, an integer, or `{"hex": …}`.
#[derive(Clone, PartialEq, Debug)]
struct Value(v1::KvValue);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    operations: Vec<Operation>,
}

/// Parses the document of a part.
///
/// # Errors
///
/// The document is not valid. The error has line and column.
pub fn operations(document: &[u8]) -> Result<v1::KvOperations, serde_json::Error> {
    let document: Document = serde_json::from_slice(document)?;
    Ok(v1::KvOperations {
        version: limits::KV_VERSION,
        operations: document.operations.into_iter().map(Into::into).collect(),
    })
}

/// The results of a part as JSON: for each operation a value or null.
#[must_use]
pub fn results(results: &v1::KvResults) -> Vec<u8> {
    #[derive(Serialize)]
    #[serde(untagged)]
    enum Shown<'a> {
        Integer(i64),
        Text(&'a str),
        Hex { hex: String },
    }
    let values = results.results.iter().map(|result| {
        let kind = result.value.as_ref()?.kind.as_ref()?;
        Some(match kind {
            v1::kv_value::Kind::Integer(number) => Shown::Integer(*number),
            v1::kv_value::Kind::Bytes(bytes) => match std::str::from_utf8(bytes) {
                Ok(text) => Shown::Text(text),
                Err(_) => Shown::Hex {
                    hex: bytes.iter().map(|byte| format!("{byte:02x}")).collect(),
                },
            },
        })
    });
    let values: Vec<_> = values.collect();
    serde_json::to_vec(&values).expect("numbers and text are JSON")
}

impl From<Operation> for v1::KvOperation {
    fn from(operation: Operation) -> Self {
        use v1::kv_operation::Kind;
        let (key, kind) = match operation {
            Operation::Put(Put { key, value }) => (key, Kind::Put(value.0)),
            Operation::Delete(Key { key }) => (key, Kind::Delete(v1::KvDelete {})),
            Operation::Get(Key { key }) => (key, Kind::Get(v1::KvGet {})),
            Operation::Add(Add {
                key,
                delta,
                min,
                max,
            }) => (key, Kind::Add(v1::KvAdd { delta, min, max })),
            Operation::Expect(Expect { key, value }) => {
                let value = value.map(|value| value.0);
                (key, Kind::Expect(v1::KvExpect { value }))
            }
        };
        Self {
            key: Bytes::from(key.0),
            kind: Some(kind),
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Hex {
    hex: String,
}

pub(super) fn hex<'de, A: de::MapAccess<'de>>(map: A) -> Result<Vec<u8>, A::Error> {
    let Hex { hex } = Hex::deserialize(de::value::MapAccessDeserializer::new(map))?;
    let digit = |digit: &u8| char::from(*digit).to_digit(16);
    let pairs = hex.as_bytes().chunks(2).map(|pair| match pair {
        [high, low] => u8::try_from(digit(high)? * 16 + digit(low)?).ok(),
        _ => None,
    });
    let bytes: Option<Vec<u8>> = pairs.collect();
    bytes.ok_or_else(|| de::Error::custom("not an even number of hexadecimal digits"))
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct TextVisitor;

        impl<'de> Visitor<'de> for TextVisitor {
            type Value = Text;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("text or {\"hex\": …}")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Text, E> {
                Ok(Text(text.as_bytes().to_vec()))
            }

            fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<Text, A::Error> {
                hex(map).map(Text)
            }
        }

        deserializer.deserialize_any(TextVisitor)
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ValueVisitor;

        fn bytes(bytes: Vec<u8>) -> Value {
            let kind = v1::kv_value::Kind::Bytes(bytes.into());
            Value(v1::KvValue { kind: Some(kind) })
        }

        impl<'de> Visitor<'de> for ValueVisitor {
            type Value = Value;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("text, a 64-bit integer, or {\"hex\": …}")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
                Ok(bytes(text.as_bytes().to_vec()))
            }

            fn visit_i64<E: de::Error>(self, number: i64) -> Result<Value, E> {
                let kind = Some(v1::kv_value::Kind::Integer(number));
                Ok(Value(v1::KvValue { kind }))
            }

            fn visit_u64<E: de::Error>(self, number: u64) -> Result<Value, E> {
                match i64::try_from(number) {
                    Ok(number) => self.visit_i64(number),
                    Err(_) => Err(E::invalid_value(de::Unexpected::Unsigned(number), &self)),
                }
            }

            fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<Value, A::Error> {
                hex(map).map(bytes)
            }
        }

        deserializer.deserialize_any(ValueVisitor)
    }
}
