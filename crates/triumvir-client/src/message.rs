//! Messages for a participant that is a message broker.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

/// Publishes a message through a participant that is a message broker, if and only if the transaction
/// commits. `to` is a topic in Kafka, a subject in NATS, and a queue in RabbitMQ and ActiveMQ.
pub fn publish(to: impl Into<String>, data: impl Into<String>) -> Publish {
    Publish::new(to.into(), "data", data.into().into())
}

/// Like [`publish`], with content that is no text.
pub fn publish_bytes(to: impl Into<String>, data: impl AsRef<[u8]>) -> Publish {
    Publish::new(to.into(), "base64", STANDARD.encode(data).into())
}

/// Publishes a message without content. It deletes `key` from a compacted Kafka topic.
pub fn tombstone(to: impl Into<String>, key: impl AsRef<[u8]>) -> Publish {
    Publish::new(to.into(), "tombstone", true.into()).key(key)
}

/// A message. The participant votes NO if its broker does not carry one of the fields.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub struct Publish {
    /// All fields of the document but the headers.
    fields: BTreeMap<&'static str, Value>,
    headers: BTreeMap<String, Value>,
}

impl Publish {
    fn new(to: String, kind: &'static str, content: Value) -> Self {
        Self {
            fields: [("to", to.into()), (kind, content)].into(),
            headers: BTreeMap::new(),
        }
    }

    /// Sets the key: text or bytes. Messages with the same key keep their order.
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        let key = key.as_ref();
        let key = std::str::from_utf8(key).map_or_else(|_| hex(key), Value::from);
        self.fields.insert("key", key);
        self
    }

    /// Sets the partition, in place of the one that the key selects.
    pub fn partition(mut self, partition: u32) -> Self {
        self.fields.insert("partition", partition.into());
        self
    }

    /// Adds a header.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.headers.insert(name.into(), value.into().into());
        self
    }

    /// Adds a header whose value is no text.
    pub fn header_bytes(mut self, name: impl Into<String>, value: impl AsRef<[u8]>) -> Self {
        self.headers.insert(name.into(), hex(value.as_ref()));
        self
    }

    pub(crate) fn json(&self) -> Value {
        let mut message = json!(self.fields);
        if !self.headers.is_empty() {
            message["headers"] = json!(self.headers);
        }
        message
    }
}

fn hex(bytes: &[u8]) -> Value {
    let digits = bytes.iter().fold(String::new(), |mut digits, byte| {
        let _ = write!(digits, "{byte:02x}");
        digits
    });
    json!({ "hex": digits })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Part;

    #[test]
    fn a_message_has_only_the_fields_that_are_set() {
        let binary = publish_bytes("t", [0, 255]).key([255]).partition(3);
        for (message, fields) in [
            (publish("t", "é"), r#""data":"é""#),
            (
                publish("t", "").header("h", "v"),
                r#""data":"","headers":{"h":"v"}"#,
            ),
            (
                binary.header_bytes("h", b"\0*"),
                r#""base64":"AP8=","headers":{"h":{"hex":"002a"}},"key":{"hex":"ff"},"partition":3"#,
            ),
        ] {
            let wanted = format!(r#"{{"publish":[{{{fields},"to":"t"}}]}}"#);
            assert_eq!(Part::from(message).into_payload().unwrap(), wanted);
        }
        let deletion = json!({"to": "t", "key": "41", "tombstone": true});
        assert_eq!(tombstone("t", "41").json(), deletion);
    }
}
