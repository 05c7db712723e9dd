//! The librdkafka clients of one connection. Calls block, and so does dropping a client.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::admin::AdminClient;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerGroupMetadata};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode as Code};
use rdkafka::producer::{BaseProducer, Producer as _};
use rdkafka::{Offset, TopicPartitionList};
use triumvir_messages::BrokerError;

use crate::events::Events;
use crate::recent::blocking;
use crate::rehearsal::Rehearsal;
use crate::settings::Settings;

/// How long the broker may take for a question.
pub(crate) const ASK_MAX: Duration = Duration::from_secs(5);

/// How long it may take to connect, and to end a transaction.
pub(crate) const CALL_MAX: Duration = Duration::from_secs(20);

/// How long a checkup tries to log in. Its caller waits for five seconds, and must learn the cause.
const LOGIN_MAX: Duration = Duration::from_secs(4);

/// How long a call blocks before the client is polled.
const STEP: Duration = Duration::from_millis(100);

pub(crate) type Producer = BaseProducer<Events>;

pub(crate) struct Clients {
    /// The `transactional.id` and the group.
    pub(crate) id: String,
    pub(crate) settings: Settings,
    pub(crate) producer: Producer,
    /// Reads receipts and offsets. It never joins its group.
    pub(crate) consumer: BaseConsumer<Events>,
    /// `None` with OAUTHBEARER, for which this kind of client cannot get a token.
    pub(crate) admin: Option<AdminClient<Events>>,
    /// `None` for at least once.
    pub(crate) transactions: Option<Transactions>,
}

pub(crate) struct Transactions {
    pub(crate) group: ConsumerGroupMetadata,
    pub(crate) rehearsal: Rehearsal,
}

impl Clients {
    pub(crate) fn new(settings: Settings, id: &str) -> KafkaResult<Self> {
        let mut producer = settings.producer((!settings.at_least_once).then_some(id));
        // See `Events::log`.
        let debug = producer.get("debug").map(|own| format!("broker,{own}"));
        producer.set("debug", debug.as_deref().unwrap_or("broker"));
        producer.set_log_level(RDKafkaLogLevel::Debug);
        let consumer: BaseConsumer<_> = settings.create(&settings.consumer(id))?;
        let admin = || settings.create(&settings.common);
        let transactions = || {
            KafkaResult::Ok(Transactions {
                group: consumer.group_metadata().ok_or(KafkaError::Canceled)?,
                rehearsal: Rehearsal::new(id),
            })
        };
        Ok(Self {
            id: id.to_owned(),
            producer: settings.create(&producer)?,
            admin: settings.token_file.is_none().then(admin).transpose()?,
            transactions: (!settings.at_least_once).then(transactions).transpose()?,
            consumer,
            settings,
        })
    }

    /// Fences all former producers, and waits until their transaction has ended. Returns the cluster's id.
    pub(crate) fn connect(self: &Arc<Self>) -> Result<String, BrokerError> {
        let client = self.producer.client();
        let cluster = persist(&self.producer, CALL_MAX, || {
            self.poll();
            Ok(client.fetch_cluster_id(STEP))
        })?;
        if self.transactions.is_some() {
            let clients = self.clone();
            // A vote need not wait for this later. If it fails, the first rehearsal says why.
            drop(blocking(move || match &clients.transactions {
                Some(transactions) => transactions.rehearsal.prepare(&clients.settings),
                None => Ok(()),
            }));
            init_transactions(&self.producer)?;
            // Without the right, votes and batches are refused by name.
            if let Err(lost @ BrokerError::Lost(_)) = wait_for_group(&self.consumer) {
                return Err(lost);
            }
        }
        Ok(cluster)
    }

    pub(crate) fn events(&self) -> &Events {
        self.producer.context()
    }

    /// Handles the events that are waiting. Does not block.
    pub(crate) fn poll(&self) {
        poll(&self.producer);
        self.consumer.poll(Duration::ZERO);
        if let Some(transactions) = &self.transactions {
            transactions.rehearsal.poll();
            if transactions.rehearsal.hangs() {
                self.events()
                    .set_broken("the check of rights gets no answer");
            }
        }
    }

    /// Fails if the connection must be replaced.
    pub(crate) fn check_open(&self) -> Result<(), BrokerError> {
        (self.events().broken()).map_or(Ok(()), |why| Err(BrokerError::Lost(why)))
    }
}

/// Logs in, and asks for the cluster's id. Without a `transactional.id`, this fences no producer.
pub(crate) fn check_login(settings: &Settings) -> Result<(), BrokerError> {
    let producer: Producer = settings.create(&settings.common).map_err(lost)?;
    persist(&producer, LOGIN_MAX, || {
        Ok(producer.client().fetch_cluster_id(STEP))
    })
    .map(drop)
}

/// Handles the events that are waiting.
pub(crate) fn poll(producer: &Producer) {
    // This counts events, too.
    for _ in 0..producer.in_flight_count() {
        producer.poll(Duration::ZERO);
    }
}

pub(crate) fn init_transactions(producer: &Producer) -> Result<(), BrokerError> {
    persist(producer, CALL_MAX, || {
        match producer.init_transactions(STEP) {
            Ok(()) => Ok(Some(())),
            Err(KafkaError::Transaction(error)) if error.is_retriable() => Ok(None),
            Err(error) if code(&error) == Code::TransactionalIdAuthorizationFailed => {
                let why = "the user needs the right `Write` on transactional ids that begin with `triumvir.`";
                Err(BrokerError::Lost(why.to_owned()))
            }
            Err(error) => Err(lost(error)),
        }
    })
}

/// Waits until a new consumer's group has a coordinator. In a new cluster, that takes a while. Refuses if the user lacks the right.
pub(crate) fn wait_for_group(consumer: &BaseConsumer<Events>) -> Result<(), BrokerError> {
    let began = Instant::now();
    while began.elapsed() < CALL_MAX && consumer.context().broken().is_none() {
        let mut any = TopicPartitionList::new();
        any.add_partition("triumvir", 0);
        let answer = consumer.committed_offsets(any, STEP).err();
        consumer.poll(Duration::ZERO);
        match answer.as_ref().map(code) {
            Some(Code::GroupAuthorizationFailed) => return Err(needs_group()),
            _ if consumer.context().was_group_denied() => return Err(needs_group()),
            Some(Code::OperationTimedOut) => {}
            _ => return Ok(()),
        }
    }
    Err(BrokerError::Lost(
        "the adapter's group has no coordinator".to_owned(),
    ))
}

pub(crate) fn needs_group() -> BrokerError {
    let why = "the user needs the right `Read` on groups that begin with `triumvir.`";
    BrokerError::Refused(why.to_owned())
}

/// Repeats a short call until it has a result.
fn persist<T>(
    producer: &Producer,
    limit: Duration,
    attempt: impl Fn() -> Result<Option<T>, BrokerError>,
) -> Result<T, BrokerError> {
    let (began, events) = (Instant::now(), producer.context());
    while began.elapsed() < limit && events.broken().is_none() {
        poll(producer);
        if let Some(result) = attempt()? {
            return Ok(result);
        }
        // An attempt can also fail at once.
        producer.poll(Duration::from_millis(1));
    }
    let why = events.broken().or_else(|| events.last_error());
    Err(BrokerError::Lost(why.unwrap_or_else(|| {
        "the broker does not answer, or cannot begin a transaction".to_owned()
    })))
}

/// Adds a receipt to the open transaction: an offset at partition 0 of each topic.
///
/// If the group has no coordinator, librdkafka ignores the timeout, and returns only after one of its connections has closed.
/// So [`wait_for_group`] first, and have a deadline.
pub(crate) fn send_receipt(
    producer: &Producer,
    group: &ConsumerGroupMetadata,
    topics: &[impl AsRef<str>],
    receipt: u64,
) -> KafkaResult<()> {
    let mut offsets = TopicPartitionList::new();
    for topic in topics {
        offsets.add_partition_offset(topic.as_ref(), 0, Offset::Offset(receipt.cast_signed()))?;
    }
    producer.send_offsets_to_transaction(&offsets, group, CALL_MAX)
}

pub(crate) fn code(error: &KafkaError) -> Code {
    error.rdkafka_error_code().unwrap_or(Code::Unknown)
}

pub(crate) fn lost(error: KafkaError) -> BrokerError {
    BrokerError::Lost(explain(&error))
}

/// An error for people.
pub(crate) fn explain(error: &KafkaError) -> String {
    match error {
        // Its usual text has the value, which may be a secret.
        KafkaError::ClientConfig(_, why, name, value) => match value.is_empty() {
            true => format!("`{name}`: {why}"),
            false => format!("`{name}`: {}", why.replace(&format!("\"{value}\""), "…")),
        },
        KafkaError::ClientCreation(why) => why.clone(),
        _ => error.to_string(),
    }
}
