//! A message with all fields, and the limits that a destination has for it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Value;

/// A message to publish.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// `TXN/PARTICIPANT/NUMBER`: the same for every repetition, and different for all other messages. For the row of an
    /// outbox, `TXN` follows from that row.
    pub id: String,
    /// Where it goes: a topic or a queue, for example.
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

impl Record {
    /// The id of its transaction.
    #[must_use]
    pub fn txn(&self) -> &str {
        self.id.split('/').next().unwrap_or_default()
    }

    /// Whether its id follows from the row of an outbox. The broker may then have that id from an earlier delivery of the row.
    #[doc(hidden)]
    #[must_use]
    pub fn is_of_row(&self) -> bool {
        is_row(self.txn())
    }

    /// Its size: the id, the key, the content, and each header with four more bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let headers = self.headers.iter();
        let headers = headers.map(|(name, value)| name.len() + value.as_bytes().len() + 4);
        let values = self.key.iter().chain(&self.value);
        self.id.len()
            + values
                .map(|value| value.as_bytes().len())
                .chain(headers)
                .sum::<usize>()
    }
}

/// Whether `origin` is a UUID of version 8, which stands for a row. Those of transactions have version 7.
pub(crate) fn is_row(origin: &str) -> bool {
    let is_right = |(at, sign): (usize, u8)| match at {
        8 | 13 | 18 | 23 => sign == b'-',
        14 => sign == b'8',
        _ => sign.is_ascii_hexdigit(),
    };
    origin.len() == 36 && origin.bytes().enumerate().all(is_right)
}

/// What a destination demands of each message. The journal stores it as JSON.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Limits {
    /// The maximum of [`Record::bytes`], and the name of the broker's setting from which it follows.
    pub bytes_max: Option<(usize, String)>,
    /// Whether the destination is compacted.
    pub needs_key: bool,
    /// How many partitions it has.
    pub partitions: Option<u32>,
}

impl Limits {
    /// Refuses a message that the destination would not take.
    ///
    /// # Errors
    ///
    /// The reason, for people.
    pub fn check(&self, record: &Record) -> Result<(), String> {
        let (to, bytes) = (&record.to, record.bytes());
        if let Some((max, setting)) = &self.bytes_max
            && bytes > *max
        {
            return Err(format!(
                "a message has {bytes} bytes with its key and headers; {to:?} accepts {max} (`{setting}`)"
            ));
        }
        if self.needs_key && record.key.is_none() {
            return Err(format!(
                "{to:?} is compacted, so each message needs a `key`"
            ));
        }
        match (record.partition, self.partitions) {
            (Some(partition), Some(count)) if partition >= count => Err(format!(
                "{to:?} has no partition {partition}: it has {count}, and the first one is 0"
            )),
            _ => Ok(()),
        }
    }
}
