//! Finds out whether the user may publish to a topic, without publishing.
//!
//! A second producer begins a transaction, and adds a receipt and a partition to it. For that, the broker checks the same
//! rights as for a batch. The partition is added for a message that lingers in the client, and is discarded when the
//! transaction aborts. The topic gets only the abort marker, which no consumer sees.

use std::time::Instant;

use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerGroupMetadata};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::producer::{BaseRecord, Producer as _, PurgeConfig};
use triumvir_messages::BrokerError;

use crate::clients::{
    ASK_MAX, CALL_MAX, Producer, code, init_transactions, lost, needs_group, poll, send_receipt,
    wait_for_group,
};
use crate::events::Events;
use crate::settings::Settings;

/// The maximum. The broker has aborted the transaction by then, and would refuse the message.
const LINGER_MS: &str = "900000";

pub(crate) struct Rehearsal {
    /// The `transactional.id` and the group. They differ from those of batches.
    id: String,
    stage: Mutex<Option<Stage>>,
    playing_since: Mutex<Option<Instant>>,
}

struct Stage {
    producer: Producer,
    group: ConsumerGroupMetadata,
}

impl Rehearsal {
    pub(crate) fn new(owner: &str) -> Self {
        Self {
            id: format!("{owner}.check"),
            stage: Mutex::default(),
            playing_since: Mutex::default(),
        }
    }

    pub(crate) fn prepare(&self, settings: &Settings) -> Result<(), BrokerError> {
        let mut stage = self.stage.lock();
        if stage.is_none() {
            *stage = Some(Stage::new(settings, &self.id)?);
        }
        Ok(())
    }

    /// Does not block.
    pub(crate) fn poll(&self) {
        if let Some(Some(stage)) = self.stage.try_lock().as_deref() {
            poll(&stage.producer);
        }
    }

    /// See [`send_receipt`].
    pub(crate) fn hangs(&self) -> bool {
        self.playing_since
            .lock()
            .is_some_and(|since| since.elapsed() > CALL_MAX)
    }

    /// Refuses a topic for which the user lacks a right. `partition` must have a leader.
    pub(crate) fn run(
        &self,
        settings: &Settings,
        topic: &str,
        partition: i32,
    ) -> Result<(), BrokerError> {
        let mut kept = self.stage.lock();
        let mut attempt = || {
            let stage = (kept.take()).map_or_else(|| Stage::new(settings, &self.id), Ok)?;
            *self.playing_since.lock() = Some(Instant::now());
            let result = stage.play(settings.receipt_topic(topic), topic, partition);
            *self.playing_since.lock() = None;
            if !matches!(result, Err(BrokerError::Lost(_))) && stage.abort() {
                *kept = Some(stage);
            }
            result
        };
        match attempt() {
            // A former holder may have fenced the producer.
            Err(BrokerError::Lost(_)) => attempt(),
            result => result,
        }
    }
}

impl Stage {
    fn new(settings: &Settings, id: &str) -> Result<Self, BrokerError> {
        let mut config = settings.producer(Some(id));
        config.set("linger.ms", LINGER_MS);
        config.set("message.timeout.ms", "0");
        let producer = settings.create(&config).map_err(lost)?;
        let consumer: BaseConsumer<Events> =
            (settings.create(&settings.consumer(id))).map_err(lost)?;
        wait_for_group(&consumer)?;
        let group = consumer.group_metadata();
        let group = group.ok_or_else(|| lost(KafkaError::Canceled))?;
        init_transactions(&producer)?;
        Ok(Self { producer, group })
    }

    fn play(&self, receipt_topic: &str, topic: &str, partition: i32) -> Result<(), BrokerError> {
        let producer = &self.producer;
        let needs = |right: &str, topic: &str, error| match code(&error) {
            Code::TopicAuthorizationFailed => BrokerError::Refused(format!(
                "the user needs the right {right} on the topic {topic:?}"
            )),
            Code::GroupAuthorizationFailed => needs_group(),
            _ => lost(error),
        };
        let receipt = || send_receipt(producer, &self.group, &[receipt_topic], 0);
        poll(producer);
        // Then the message gets its partition at once.
        let metadata = producer.client().fetch_metadata(Some(topic), ASK_MAX);
        metadata.map_err(lost)?;
        producer.begin_transaction().map_err(lost)?;
        receipt().map_err(|error| needs("`Read`, for receipts,", receipt_topic, error))?;
        let message = BaseRecord::<(), (), _>::with_opaque_to(topic, 0).partition(partition);
        producer.send(message).map_err(|(error, _)| lost(error))?;
        // The partition is added in the background, on the connection that these calls use. The second call is answered
        // after that, and the third one reports the error.
        let _ = (receipt(), receipt());
        receipt().map_err(|error| needs("`Write`", topic, error))
    }

    /// Whether the producer can be used again.
    fn abort(&self) -> bool {
        self.producer.purge(PurgeConfig::default().queue());
        poll(&self.producer);
        self.producer.context().take_reports();
        self.producer.abort_transaction(ASK_MAX).is_ok()
    }
}
