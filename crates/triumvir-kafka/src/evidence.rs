//! Finds out whether a former producer has committed a batch. That producer is fenced, and its transaction has ended.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::{BorrowedHeaders, Headers as _};
use rdkafka::producer::Producer as _;
use rdkafka::{Message as _, Offset, TopicPartitionList};
use triumvir_messages::records::{Found, Record};
use triumvir_messages::{BrokerError, Mark, survive_panic};

use crate::ID;
use crate::clients::{ASK_MAX, CALL_MAX, Clients, code, lost};
use crate::events::Events;
use crate::topic::store;

const STEP: Duration = Duration::from_millis(100);

/// The messages that have not been found yet, by their ids.
type Missing<'a> = HashMap<&'a [u8], &'a Record>;

impl Clients {
    pub(crate) fn find(
        &self,
        receipt: u64,
        records: &[Record],
        marks: &[Mark],
    ) -> Result<Found, BrokerError> {
        if self.transactions.is_none() {
            // At least once: it is sent again.
            return Ok(Found::Absent);
        }
        self.poll();
        let topics: BTreeSet<&str> = records.iter().map(|one| &*one.to).collect();
        // One topic is enough: the transaction has written to all of them, or to none.
        for topic in self.receipt_topics(topics.iter().copied()) {
            match self.receipt(&topic)? {
                Some(last) if last == receipt => return Ok(Found::Stored),
                Some(last) if last < receipt => return Ok(Found::Absent),
                _ => {}
            }
        }
        let mut why = None;
        for topic in topics {
            let own: Vec<_> = records.iter().filter(|one| one.to == topic).collect();
            match self.read_back(receipt, &own, marks) {
                Ok(None) => {}
                Ok(Some(found)) => return Ok(found),
                Err(BrokerError::Refused(reason)) => why = Some(reason),
                Err(error) => return Err(error),
            }
        }
        Ok(why.map_or(Found::Stored, |why| {
            Found::Unknown(format!("its receipt is gone, and {why}"))
        }))
    }

    /// The last receipt at a topic, as a stable offset.
    fn receipt(&self, topic: &str) -> Result<Option<u64>, BrokerError> {
        let mut asked = TopicPartitionList::new();
        asked.add_partition(topic, 0);
        let found = (self.consumer.committed_offsets(asked, CALL_MAX)).and_then(|found| {
            let own = found.find_partition(topic, 0).ok_or(KafkaError::Canceled)?;
            own.error().map(|()| own.offset())
        });
        match found {
            Ok(Offset::Offset(receipt)) => Ok(Some(receipt.cast_unsigned())),
            Ok(_) => Ok(None),
            Err(error) => match refusal(topic, error) {
                BrokerError::Refused(_) => Ok(None),
                lost => Err(lost),
            },
        }
    }

    /// Looks for these messages of one topic. Refuses if that proves nothing.
    ///
    /// The id of a row may be there from an earlier delivery, so it says nothing about the rest of the batch. `None` if all
    /// messages are those of rows, and are there.
    fn read_back(
        &self,
        receipt: u64,
        records: &[&Record],
        marks: &[Mark],
    ) -> Result<Option<Found>, BrokerError> {
        let topic = &*records[0].to;
        let mark = |partition: i32| {
            let store = store(topic, partition);
            let found = marks.iter().find(|mark| mark.store == store);
            found.map_or(0, |mark| mark.position.cast_signed())
        };
        let partitions = (0..).take(self.partitions(topic)?.len());
        let mut from = TopicPartitionList::new();
        for partition in partitions.clone() {
            self.wait_stable(topic, partition)?;
            let offset = Offset::Offset(mark(partition));
            (from.add_partition_offset(topic, partition, offset)).map_err(lost)?;
        }
        let mut missing: Missing<'_> = (records.iter())
            .map(|one| (one.id.as_bytes(), *one))
            .collect();
        let Some(overwritten) = self.read(&from, &mut missing)? else {
            return Ok(Some(Found::Stored));
        };
        if missing.is_empty() {
            return Ok(None);
        }
        for partition in partitions {
            let (first, end) = self.bounds(topic, partition)?;
            if !(first..=end).contains(&mark(partition)) {
                return Err(BrokerError::Refused(format!(
                    "messages of {topic:?} have been deleted"
                )));
            }
        }
        // Compaction removes a message for a later one with its key. If that is a tombstone, it stays for some time.
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let age = (now.unwrap_or_default()).saturating_sub(Duration::from_micros(receipt));
        let compaction = self.config(topic)?.map(|config| config.compaction);
        let would_be_there = |record: &&Record| match (&record.key, compaction) {
            (None, _) | (_, Some(None)) => true,
            (Some(key), Some(Some(stays))) => {
                age < stays / 2 && !overwritten.contains(key.as_bytes())
            }
            (Some(_), None) => false,
        };
        match missing.values().any(would_be_there) {
            true => Ok(Some(Found::Absent)),
            false => Err(BrokerError::Refused(format!(
                "compaction may have removed its messages from {topic:?}"
            ))),
        }
    }

    /// The first offset of a partition, and the one after its last message.
    fn bounds(&self, topic: &str, partition: i32) -> Result<(i64, i64), BrokerError> {
        let client = self.producer.client();
        (client.fetch_watermarks(topic, partition, ASK_MAX)).map_err(lost)
    }

    /// Waits until no open transaction of another producer hides what the partition has now.
    fn wait_stable(&self, topic: &str, partition: i32) -> Result<(), BrokerError> {
        let (_, end) = self.bounds(topic, partition)?;
        let stable = || self.consumer.fetch_watermarks(topic, partition, ASK_MAX);
        while stable().map_err(lost)?.1 < end {
            self.check_open()?;
            std::thread::sleep(STEP);
        }
        Ok(())
    }

    /// Reads all partitions to their end, and takes what is there out of `missing`. `None` if that proves the batch. Otherwise,
    /// the keys of these messages that have occurred.
    fn read<'a>(
        &self,
        from: &TopicPartitionList,
        missing: &mut Missing<'a>,
    ) -> Result<Option<HashSet<&'a [u8]>>, BrokerError> {
        let records: Vec<&'a Record> = missing.values().copied().collect();
        let keys = records.iter().filter_map(|one| one.key.as_ref());
        let keys: HashSet<_> = keys.map(|key| key.as_bytes()).collect();
        let config = self.settings.consumer(&self.id);
        let reader: BaseConsumer<Events> = self.settings.create(&config).map_err(lost)?;
        reader.assign(from).map_err(lost)?;
        let (mut ended, mut occurred) = (HashSet::new(), HashSet::new());
        while ended.len() < from.count() && !missing.is_empty() {
            self.check_open()?;
            match reader.poll(STEP) {
                Some(Ok(message)) => {
                    let found = message.headers().and_then(|all| take(all, missing));
                    if found.is_some_and(|one| !one.is_of_row()) {
                        return Ok(None);
                    }
                    occurred.extend(message.key().and_then(|key| keys.get(key)));
                }
                Some(Err(KafkaError::PartitionEOF(partition))) => drop(ended.insert(partition)),
                Some(Err(error)) => return Err(refusal(&records[0].to, error)),
                None => {}
            }
        }
        Ok(Some(occurred))
    }
}

/// Takes the record with the id of a message. The library panics at a header whose name is not UTF-8, which Kafka allows.
fn take<'a>(headers: &BorrowedHeaders, missing: &mut Missing<'a>) -> Option<&'a Record> {
    (0..headers.count())
        .filter_map(|index| survive_panic(|| headers.try_get(index))?)
        .filter(|one| one.key == ID)
        .find_map(|one| missing.remove(one.value?))
}

/// Refused if asking again would not help.
fn refusal(topic: &str, error: KafkaError) -> BrokerError {
    match code(&error) {
        Code::TopicAuthorizationFailed | Code::GroupAuthorizationFailed => BrokerError::Refused(
            format!("the user needs the right `Read` on the topic {topic:?} and on its group"),
        ),
        Code::UnknownTopicOrPartition | Code::GroupIdNotFound => {
            BrokerError::Refused(format!("there is no topic {topic:?}"))
        }
        _ => lost(error),
    }
}
