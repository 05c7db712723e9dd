//! Hands the messages of a batch to the producer, and waits until the broker has them.

use std::collections::HashMap;
use std::time::Duration;

use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseRecord, Producer as _, PurgeConfig};
use triumvir_messages::Mark;
use triumvir_messages::records::{Record, Value};

use crate::clients::{Producer, code};
use crate::topic::{BATCH_OVERHEAD, RECORD_OVERHEAD, store};
use crate::{ID, TOPIC};

/// The shortest time for which a producer can be polled.
const POLL: Duration = Duration::from_millis(1);

pub(crate) struct Outgoing {
    pub(crate) record: Record,
    pub(crate) partition: u32,
    /// The topic's limit for a record batch.
    pub(crate) bytes_max: usize,
}

/// Why the broker does not have all messages, and the topic that may be the cause.
pub(crate) struct Incomplete(pub(crate) KafkaError, pub(crate) Option<String>);

/// Returns where the partitions end afterwards.
pub(crate) fn deliver(producer: &Producer, batch: &[Outgoing]) -> Result<Vec<Mark>, Incomplete> {
    let mut flight = Flight {
        producer,
        batch,
        waiting: 0,
        bytes: HashMap::new(),
        ends: HashMap::new(),
        failed: None,
    };
    flight.check_open()?;
    for index in 0..batch.len() {
        flight.send(index)?;
    }
    flight.land()?;
    let mark = |((topic, partition), end): (Place<'_>, i64)| {
        Some(Mark {
            store: store(topic, partition),
            position: end.try_into().ok()?,
        })
    };
    Ok(flight.ends.into_iter().filter_map(mark).collect())
}

/// A topic and a partition.
type Place<'a> = (&'a str, u32);

/// The messages of a batch on their way.
struct Flight<'a> {
    producer: &'a Producer,
    batch: &'a [Outgoing],
    /// How many have no delivery report yet, and their size.
    waiting: usize,
    bytes: HashMap<Place<'a>, usize>,
    /// The offset after the last one that is delivered.
    ends: HashMap<Place<'a>, i64>,
    failed: Option<Incomplete>,
}

impl<'a> Flight<'a> {
    fn place(&self, index: usize) -> Place<'a> {
        (&self.batch[index].record.to, self.batch[index].partition)
    }

    fn check_open(&self) -> Result<(), Incomplete> {
        let broken = self.producer.context().broken();
        broken.map_or(Ok(()), |_| Err(Incomplete(KafkaError::Canceled, None)))
    }

    fn send(&mut self, index: usize) -> Result<(), Incomplete> {
        let (
            place,
            Outgoing {
                record, bytes_max, ..
            },
        ) = (self.place(index), &self.batch[index]);
        let bare = record.bytes() + RECORD_OVERHEAD;
        let whole = bare + TOPIC.len() + record.to.len() + 4;
        // A message was accepted if it fits without this header.
        let has_room = BATCH_OVERHEAD + whole <= *bytes_max;
        let topic = has_room.then_some((TOPIC, record.to.as_bytes()));
        let bytes = if has_room { whole } else { bare };
        // librdkafka does not know the topic's limit, and does not split a record batch that exceeds it.
        if (self.bytes.get(&place)).is_some_and(|sum| BATCH_OVERHEAD + sum + bytes > *bytes_max) {
            self.land()?;
        }
        *self.bytes.entry(place).or_default() += bytes;
        let own = record.headers.iter();
        let own = own.map(|(name, value)| (name.as_str(), value.as_bytes()));
        let headers = own.chain([(ID, record.id.as_bytes())]).chain(topic);
        let headers = headers.fold(OwnedHeaders::new(), |all, (key, value)| {
            all.insert(Header {
                key,
                value: Some(value),
            })
        });
        let sent = self.producer.send(BaseRecord {
            topic: place.0,
            partition: Some(place.1.cast_signed()),
            payload: record.value.as_ref().map(Value::as_bytes),
            key: record.key.as_ref().map(Value::as_bytes),
            timestamp: None,
            headers: Some(headers),
            delivery_opaque: index,
        });
        match sent {
            Ok(()) => self.waiting += 1,
            Err((error, _)) => {
                self.fail(index, error);
                self.land()?;
            }
        }
        Ok(())
    }

    /// Waits for all delivery reports.
    fn land(&mut self) -> Result<(), Incomplete> {
        let events = self.producer.context();
        while self.waiting > 0 {
            self.check_open()?;
            self.producer.poll(POLL);
            for (index, report) in events.take_reports() {
                self.waiting -= 1;
                match report {
                    Ok(offset) => drop(self.ends.insert(self.place(index), offset + 1)),
                    Err(error) => self.fail(index, error),
                }
            }
        }
        self.bytes.clear();
        match self.failed.take() {
            // A transaction that has failed answers each call with the cause.
            Some(Incomplete(error, _)) if is_secondary(&error) => {
                let cause = self.producer.begin_transaction().err();
                Err(Incomplete(cause.unwrap_or(error), None))
            }
            failed => failed.map_or(Ok(()), Err),
        }
    }

    fn fail(&mut self, index: usize, error: KafkaError) {
        if self.failed.is_none() {
            self.producer.purge(PurgeConfig::default().queue());
        }
        if (self.failed.as_ref()).is_none_or(|Incomplete(first, _)| is_secondary(first)) {
            let place = self.place(index);
            // If the partition has taken some messages, the batch may only be too large.
            let topic = (!self.ends.contains_key(&place)).then(|| place.0.to_owned());
            self.failed = Some(Incomplete(error, topic));
        }
    }
}

/// Whether a message has failed only because something else has.
fn is_secondary(error: &KafkaError) -> bool {
    [Code::PurgeQueue, Code::PurgeInflight, Code::State].contains(&code(error))
}
