//! How a record becomes an AMQP message that JMS clients understand, and which records cannot.

use std::time::{SystemTime, UNIX_EPOCH};

use fe2o3_amqp::types::messaging::{
    AmqpValue, ApplicationProperties, Body, Data, Header, Message, MessageId, Properties,
};
use fe2o3_amqp::types::primitives::{Binary, Timestamp, Value as AmqpAny};
use triumvir_messages::records::{Record, Value};

/// The property with the message's id. Each broker changes `JMSMessageID` in its own way.
const ID: &str = "triumvir_id";

/// Brokers obey properties that begin like this: `JMSPriority` changes the priority, `AMQ_SCHEDULED_REPEAT` makes copies.
const RESERVED: [&str; 4] = ["JMS", "AMQ_", "_AMQ", "__AMQ"];

/// Classic cannot store a longer key, and Artemis needs all of these in one record of its journal.
const HEAD_BYTES_MAX: usize = 30_000;

/// What the encoding adds to [`Record::bytes`], if there are not many headers.
pub(crate) const OVERHEAD_BYTES: usize = 512;

/// Every broker is taken to accept a message of this size.
pub(crate) const SMALL_BYTES: usize = 1024;

pub(crate) type Amqp = Message<Body<AmqpAny>>;

/// A queue or a topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Destination<'a> {
    /// `queue` or `topic`.
    pub(crate) kind: &'static str,
    pub(crate) name: &'a str,
}

impl<'a> Destination<'a> {
    /// Reads `NAME`, `queue://NAME` or `topic://NAME`.
    pub(crate) fn read(to: &'a str) -> Self {
        let (kind, name) = match to.strip_prefix("topic://") {
            Some(name) => ("topic", name),
            None => ("queue", to.strip_prefix("queue://").unwrap_or(to)),
        };
        Self { kind, name }
    }
}

/// Refuses what no broker would carry as it is meant.
pub(crate) fn check(record: &Record) -> Result<(), String> {
    let (to, headers) = (&record.to, &record.headers);
    let name = Destination::read(to).name;
    // A list, wildcards, and options.
    let is_special = |one: char| ",*>#?".contains(one) || one.is_control();
    if name.is_empty() || name != name.trim() || name.contains(is_special) || name.contains("://") {
        return Err(format!(
            "{to:?} is not one QUEUE or topic://TOPIC; a name has none of , * > # ?"
        ));
    }
    if name.starts_with("triumvir.") && name.ends_with(".receipts") {
        return Err(format!("{to:?} is reserved for the adapter itself"));
    }
    let is_bytes = |value: &Value| matches!(value, Value::Bytes(_));
    let fields = [
        (record.value.is_none(), "`tombstone`"),
        (record.partition.is_some(), "`partition`"),
        (record.key.iter().any(is_bytes), "`hex` in `key`"),
        (headers.values().any(is_bytes), "`hex` in headers"),
        (headers.contains_key(""), "a header without a name"),
    ];
    if let Some((_, field)) = fields.iter().find(|(is_used, _)| *is_used) {
        return Err(format!("activemq does not carry {field}"));
    }
    let is_reserved =
        |name: &&String| *name == ID || RESERVED.iter().any(|one| name.starts_with(one));
    if let Some(name) = headers.keys().find(is_reserved) {
        return Err(format!("the header {name:?} is reserved"));
    }
    let content = record.value.as_ref().map_or(0, |one| one.as_bytes().len());
    match to.len() + record.bytes() - content {
        ..=HEAD_BYTES_MAX => Ok(()),
        bytes => Err(format!(
            "destination, key and headers of a message have {bytes} bytes; the maximum is {HEAD_BYTES_MAX}"
        )),
    }
}

/// Text becomes a `TextMessage`, and bytes a `BytesMessage`. The id is also in those of the properties `with_id` that the
/// record lacks.
pub(crate) fn encode(record: &Record, with_id: &[&str]) -> Amqp {
    let text = |value: &Value| String::from_utf8_lossy(value.as_bytes()).into_owned();
    let mut headers = ApplicationProperties::default();
    for (name, value) in &record.headers {
        headers.insert(name.clone(), text(value).into());
    }
    for name in with_id.iter().chain(&[ID]) {
        if !record.headers.contains_key(*name) {
            headers.insert((*name).to_owned(), record.id.clone().into());
        }
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = i64::try_from(now.unwrap_or_default().as_millis()).unwrap_or_default();
    let properties = Properties {
        message_id: Some(MessageId::String(record.id.clone())),
        group_id: record.key.as_ref().map(text),
        creation_time: Some(Timestamp::from_milliseconds(now)),
        ..Properties::default()
    };
    let content = record.value.clone();
    Message {
        properties: Some(properties),
        application_properties: Some(headers),
        ..persistent(content.unwrap_or(Value::Bytes(Vec::new())))
    }
}

/// A message that outlasts a crash of the broker.
pub(crate) fn persistent(content: Value) -> Amqp {
    let body = match content {
        Value::Text(text) => AmqpValue(AmqpAny::String(text)).into(),
        Value::Bytes(bytes) => Data(Binary::from(bytes)).into(),
    };
    let header = Header::builder().durable(true).build();
    Message::builder().header(header).body(body).build()
}
