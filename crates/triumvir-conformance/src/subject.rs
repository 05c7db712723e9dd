//! The file that describes the participant under test.

use std::path::Path;

use serde::Deserialize;
use triumvir_terminal::failure::Failure;

/// How to start the participant, what to send to it, and how to look at its data. Commands run in a
/// shell. `{id}` stands for a number, and `{txn}` for the transaction.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Subject {
    /// Runs once, before everything else.
    pub(crate) setup: Option<String>,
    /// Starts the participant.
    pub(crate) start: String,
    /// Work that adds 1 to the number.
    pub(crate) add: String,
    /// Work that begins like `add` and must then be refused.
    pub(crate) refuse: String,
    /// Work that only reads the number.
    pub(crate) read: Option<String>,
    /// Prints the number.
    pub(crate) count: String,
    /// Prints how many transactions have prepared work in the store.
    pub(crate) reserved: Option<String>,
    /// Whether the store is a service, which must remember an abort itself.
    #[serde(default)]
    pub(crate) service: bool,
    /// For how many seconds after the end of a transaction the number may be too small.
    #[serde(default)]
    pub(crate) late: u64,
    /// See [`Self::has_receipts`].
    receipts: Option<bool>,
    /// Kills the store and starts it again.
    pub(crate) crash_store: Option<String>,
    /// Undoes the prepared work of a transaction, as a person would.
    pub(crate) undo_by_hand: Option<String>,
    /// Adds 1 and prepares that as an application does, for a transaction that nobody will commit.
    pub(crate) abandon: Option<String>,
    /// Saves the participant's rows of a journal in a database, in one snapshot.
    pub(crate) save_journal: Option<String>,
    /// Puts the saved rows in place of the present ones.
    pub(crate) restore_journal: Option<String>,
}

impl Subject {
    /// Reads the file.
    ///
    /// # Errors
    ///
    /// It cannot be read, or a key is unknown or missing.
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let wrong = |error: String| {
            Failure::usage(format!("cannot use {}: {error}", path.display()))
                .next("`triumvir conformance --example kv` prints a file that works")
        };
        let text =
            triumvir_wire::text::read_text(path).map_err(|error| wrong(error.to_string()))?;
        toml::from_str(&text).map_err(|error| wrong(error.to_string()))
    }

    /// Whether a participant of this `kind` has the receipt of a batch in its journal before its broker gets the batch.
    pub(crate) fn has_receipts(&self, kind: &str) -> bool {
        let is_usual = matches!(kind, "activemq" | "kafka" | "redis");
        self.receipts.unwrap_or(is_usual)
    }
}

/// The files for the participants that are part of Triumvir.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Example {
    /// A key-value participant.
    Kv,
    /// A PostgreSQL database.
    Postgres,
    /// A MariaDB database.
    Mariadb,
    /// Kafka.
    Kafka,
    /// ActiveMQ Classic or Artemis.
    Activemq,
    /// NATS with JetStream.
    Nats,
    /// RabbitMQ.
    Rabbitmq,
    /// Redis or Valkey.
    Redis,
    /// A receiver of webhooks.
    Webhook,
    /// A service that is called over HTTP.
    Service,
    /// A service that is called over gRPC.
    Grpc,
}

impl Example {
    pub(crate) fn text(self) -> String {
        let with_journal = |text| [text, include_str!("../examples/journal.toml")].join("\n");
        match self {
            Self::Kv => include_str!("../examples/kv.toml").to_owned(),
            Self::Postgres => include_str!("../examples/postgres.toml").to_owned(),
            Self::Mariadb => include_str!("../examples/mariadb.toml").to_owned(),
            Self::Kafka => with_journal(include_str!("../examples/kafka.toml")),
            Self::Activemq => with_journal(include_str!("../examples/activemq.toml")),
            Self::Nats => with_journal(include_str!("../examples/nats.toml")),
            Self::Rabbitmq => with_journal(include_str!("../examples/rabbitmq.toml")),
            Self::Redis => with_journal(include_str!("../examples/redis.toml")),
            Self::Webhook => with_journal(include_str!("../examples/webhook.toml")),
            Self::Grpc => with_journal(include_str!("../examples/grpc.toml")),
            Self::Service => with_journal(include_str!("../examples/service.toml")),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum as _;

    use super::*;

    #[test]
    fn every_example_is_a_valid_file() {
        for example in Example::value_variants() {
            toml::from_str::<Subject>(&example.text()).unwrap();
        }
    }
}
