//! Kafka as a participant: messages are published if and only if their transaction commits.
//!
//! [`Kafka`] is the broker for [`Messages`](triumvir_messages::Messages), which does everything that does not depend on
//! Kafka. The client is librdkafka.
//!
//! **Exactly once.** Each batch is one Kafka transaction. Its receipt is the offset that the transaction commits for a
//! group of ours, at partition 0 of each of its topics. So a receipt needs no topic of its own, and a deleted topic takes
//! only its own receipt away. The group and the `transactional.id` are [`Owner::id`], so a new connection fences all
//! former ones.

mod clients;
mod connection;
mod events;
mod evidence;
mod flight;
mod partitioner;
mod recent;
mod rehearsal;
mod settings;
mod store;
mod topic;

use triumvir_messages::records::{Broker, Owner, Record};
use triumvir_messages::{BrokerError, MessagesConfig};

pub use self::connection::KafkaConnection;
pub use self::partitioner::Partitioner;
pub use self::settings::KafkaConfig;

/// The header with the id of a message.
const ID: &str = "triumvir_id";
/// The header with the topic for which that id was made. Stream processors copy headers to their own records.
const TOPIC: &str = "triumvir_topic";

/// A Kafka cluster.
#[derive(Clone, Debug)]
pub struct Kafka {
    config: KafkaConfig,
}

impl Kafka {
    /// Checks the settings and the files that they name. Does not connect.
    ///
    /// # Errors
    ///
    /// What is wrong, for people. It contains no secret.
    pub fn new(config: KafkaConfig) -> Result<Self, String> {
        // Otherwise OpenSSL frees its state when the process exits, while librdkafka's threads still use it.
        openssl_sys::init();
        let settings = config.read()?;
        settings.check()?;
        if !settings.ignored.is_empty() {
            let ignored = settings.ignored.join(", ");
            tracing::info!(ignored, "some properties do not apply to this adapter");
        }
        Ok(Self { config })
    }
}

impl Broker for Kafka {
    const KIND: &'static str = "kafka";

    type Connection = KafkaConnection;

    fn defaults() -> MessagesConfig {
        MessagesConfig {
            in_flight_max: 2000,
            call_timeout: std::time::Duration::from_secs(30),
            ..MessagesConfig::default()
        }
    }

    async fn connect(&self, owner: &Owner) -> Result<KafkaConnection, BrokerError> {
        KafkaConnection::open(self.config.clone(), owner).await
    }

    async fn check_login(&self) -> Result<(), BrokerError> {
        let config = self.config.clone();
        let log_in = move || clients::check_login(&config.read().map_err(BrokerError::Lost)?);
        recent::blocking(log_in).await
    }

    fn check(&self, record: &Record) -> Result<(), String> {
        topic::check_name(&record.to)?;
        match record.headers.contains_key(ID) {
            true => Err(format!("the header {ID:?} is set by the adapter")),
            false => Ok(()),
        }
    }
}
