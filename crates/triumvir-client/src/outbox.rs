//! Rows of the table `triumvir_outbox`. docs/use/outbox.md explains it.

use std::fmt::Display;

use serde_json::{Value, json};
use triumvir_wire::document::prepared::is_plain;
use triumvir_wire::document::publish::MESSAGES_MAX;
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;
use triumvir_wire::{Code, Failure, sagas};

use crate::Publish;

/// A row of the table `triumvir_outbox`. Insert it in your own database transaction, with any driver. The cluster delivers
/// it if that transaction commits. It needs no [`Client`](crate::Client).
///
/// ```
/// use triumvir_client::{OutboxRow, publish};
///
/// let row = OutboxRow::publish("events", [publish("orders.created", "42")])?;
/// // With tokio-postgres: transaction.execute(OutboxRow::INSERT_POSTGRES, &[&row.at(), &row.part()]).await?;
/// assert_eq!(row.at(), "events");
/// assert_eq!(row.part(), r#"{"publish":[{"data":"42","to":"orders.created"}]}"#);
/// # Ok::<_, triumvir_client::Failure>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use = "a row does nothing until it is inserted"]
pub struct OutboxRow {
    at: String,
    part: String,
}

impl OutboxRow {
    /// The statement for PostgreSQL. Its parameters are [`Self::at`] and [`Self::part`].
    pub const INSERT_POSTGRES: &str = "INSERT INTO triumvir_outbox (at, part) VALUES ($1, $2)";
    /// The same for MariaDB and MySQL.
    pub const INSERT_MYSQL: &str = "INSERT INTO triumvir_outbox (at, part) VALUES (?, ?)";

    /// Publishes 1 to 1,000 messages, in this order, through the broker with this participant's name.
    ///
    /// # Errors
    ///
    /// [`Code::Malformed`] for the name or the number of messages. [`Code::RequestTooLarge`] for more than 2 MiB of JSON.
    pub fn publish(
        participant: &str,
        messages: impl IntoIterator<Item = Publish>,
    ) -> Result<Self, Failure> {
        if !is_plain(participant) {
            let detail = format!(
                "the name of a broker has 1 to 40 lowercase letters, digits and hyphens: {:?}",
                sagas::plain(participant)
            );
            return Err(Failure::new(Code::Malformed, detail));
        }
        let messages: Vec<_> = messages.into_iter().map(|one| one.json()).collect();
        let count = messages.len();
        if !(1..=MESSAGES_MAX).contains(&count) {
            let detail = format!("a row has 1 to {MESSAGES_MAX} messages, not {count}");
            return Err(Failure::new(Code::Malformed, detail));
        }
        let part = json!({ "publish": messages }).to_string();
        if part.len() > PAYLOAD_BYTES_MAX {
            let detail = format!(
                "the messages have {} bytes as JSON, and a row may have {PAYLOAD_BYTES_MAX}",
                part.len()
            );
            return Err(Failure::new(Code::RequestTooLarge, detail));
        }
        let at = participant.to_owned();
        Ok(Self { at, part })
    }

    /// Starts the saga `KIND/KEY`, as [`Sagas::start`](crate::Sagas::start) does. `input` is JSON: a `serde_json::Value`,
    /// or its text.
    ///
    /// # Errors
    ///
    /// [`Code::Malformed`] for the name, or if `input` is no JSON. [`Code::RequestTooLarge`] if no saga may have so much.
    pub fn start(name: &str, input: impl Display) -> Result<Self, Failure> {
        let input = sagas::value("input", &input.to_string())?;
        Self::for_saga(name, "start", &format!(r#""input":{input}"#))
    }

    /// Gives the wait `signal` of the saga `KIND/KEY` its result, as [`Sagas::signal`](crate::Sagas::signal) does.
    ///
    /// # Errors
    ///
    /// As [`Self::start`].
    pub fn signal(name: &str, signal: &str, value: impl Display) -> Result<Self, Failure> {
        // A word needs no escapes.
        let signal = sagas::word("a signal's name", signal)?;
        let value = sagas::value("value", &value.to_string())?;
        let fields = format!(r#""name":"{signal}","value":{value}"#);
        Self::for_saga(name, "signal", &fields)
    }

    /// Like [`Self::signal`], but the saga is first started with `input` if it does not exist.
    ///
    /// # Errors
    ///
    /// As [`Self::start`].
    pub fn signal_or_start(
        name: &str,
        signal: &str,
        value: impl Display,
        input: impl Display,
    ) -> Result<Self, Failure> {
        let signal = sagas::word("a signal's name", signal)?;
        let (value, input) = (value.to_string(), input.to_string());
        let (value, input) = (
            sagas::value("value", &value)?,
            sagas::value("input", &input)?,
        );
        let fields = format!(r#""name":"{signal}","value":{value},"start":{{"input":{input}}}"#);
        Self::for_saga(name, "signal", &fields)
    }

    fn for_saga(name: &str, verb: &str, fields: &str) -> Result<Self, Failure> {
        sagas::name(name)?;
        let (kind, key) = name.split_once('/').unwrap_or_default();
        let key = Value::from(key);
        Ok(Self {
            at: format!("saga.{kind}"),
            part: format!(r#"{{"{verb}":{{"key":{key},{fields}}}}}"#),
        })
    }

    /// The value of the column `at`: the row's destination.
    #[must_use]
    pub fn at(&self) -> &str {
        &self.at
    }

    /// The value of the column `part`, which is JSON as text.
    #[must_use]
    pub fn part(&self) -> &str {
        &self.part
    }
}
