//! Receivers of webhooks as a participant: a message is posted if and only if its transaction commits.
//!
//! [`Webhooks`] is the broker for [`Messages`](triumvir_messages::Messages), which keeps the order of each key, repeats
//! what has failed, and keeps the receivers from delaying each other.
//!
//! A message names a receiver, never a URL. So whoever may publish cannot make the adapter call anything else.

mod answer;
mod headers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use triumvir_messages::queue::is_receiver;
use triumvir_messages::records::{Broker, Connection, Owner, Record, Route, Undelivered, Value};
use triumvir_messages::{BrokerError, MessagesConfig, items};
use triumvir_service::{Endpoint, Proofs, Secret, StartError, Token, explain};

/// The receivers, by name. There is no connection to all of them, so this is its own [`Connection`].
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct Webhooks {
    receivers: Arc<BTreeMap<String, Endpoint>>,
    retry_for: Option<Duration>,
}

/// The settings beside the list of the receivers.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct Settings {
    /// The secret of the receivers that have none of `secrets`.
    pub secret: Option<Secret>,
    /// The secrets, by receiver.
    pub secrets: BTreeMap<String, Secret>,
    /// The bearer tokens, by receiver.
    pub tokens: BTreeMap<String, Token>,
    /// How long a receiver may take to answer.
    pub call_timeout: Duration,
    /// For how long a message is retried. `None` for ever.
    pub retry_for: Option<Duration>,
}

impl Webhooks {
    /// The receivers in `list`: `NAME=URL,NAME=URL`.
    ///
    /// # Errors
    ///
    /// What is wrong, for people. It contains no URL, because that may have a token.
    pub fn new(list: &str, settings: &Settings) -> Result<Self, String> {
        let form = "the receivers are NAME=URL,NAME=URL. A name has letters, digits, dots, hyphens and underscores";
        let mut receivers = BTreeMap::new();
        for item in items(list) {
            let named = item.split_once('=').filter(|(name, _)| is_receiver(name));
            let (name, url) = named.ok_or(form)?;
            let secret = settings.secrets.get(name).or(settings.secret.as_ref());
            let proofs = Proofs {
                secret: secret.cloned(),
                token: settings.tokens.get(name).cloned(),
            };
            let endpoint = Endpoint::new(url, proofs, settings.call_timeout);
            let endpoint = endpoint.map_err(|error| unusable(name, &error))?;
            if receivers.insert(name.to_owned(), endpoint).is_some() {
                return Err(format!("there are two receivers with the name {name}"));
            }
        }
        let secrets = settings.secrets.keys().map(|name| (name, "secret"));
        let mut named = secrets.chain(settings.tokens.keys().map(|name| (name, "token")));
        match named.find(|(name, _)| !receivers.contains_key(*name)) {
            Some((name, what)) => Err(format!("{name} has a {what}, but is no receiver")),
            None if receivers.is_empty() => Err(form.to_owned()),
            None => Ok(Self {
                receivers: Arc::new(receivers),
                retry_for: settings.retry_for,
            }),
        }
    }

    fn receiver(&self, name: &str) -> Result<&Endpoint, String> {
        self.receivers.get(name).ok_or_else(|| {
            let known: Vec<_> = self.receivers.keys().map(String::as_str).collect();
            let known = known.join(", ");
            format!("the adapter has no receiver {name:?}, only {known}")
        })
    }
}

fn unusable(name: &str, error: &StartError) -> String {
    match error {
        StartError::Url(_) => format!("the URL of {name} must be http://HOST/PATH or https://…"),
        StartError::Unsigned => format!("{name} is on another machine, so it needs a secret"),
        StartError::TwoLogins => format!("{name}: {error}"),
        other => explain(other),
    }
}

impl Broker for Webhooks {
    const KIND: &'static str = "webhook";

    type Connection = Self;

    fn defaults() -> MessagesConfig {
        MessagesConfig {
            in_flight_max: 8,
            call_timeout: Duration::from_secs(15),
            ..MessagesConfig::default()
        }
    }

    async fn connect(&self, _: &Owner) -> Result<Self, BrokerError> {
        Ok(self.clone())
    }

    fn check(&self, record: &Record) -> Result<(), String> {
        match (&record.value, record.partition) {
            (None, _) => Err("webhook does not carry `tombstone`".to_owned()),
            (_, Some(_)) => Err("webhook does not carry `partition`".to_owned()),
            _ => headers::of(record).map(drop),
        }
    }
}

impl Connection for Webhooks {
    fn is_open(&self) -> bool {
        true
    }

    async fn accepts(&self, record: &Record) -> Result<Route, BrokerError> {
        self.receiver(&record.to).map_err(BrokerError::Refused)?;
        Ok(Route {
            pattern: record.to.clone(),
            ..Route::default()
        })
    }

    fn has_receivers(&self) -> bool {
        true
    }

    fn receivers(&self) -> usize {
        self.receivers.len()
    }

    fn retry_for(&self) -> Option<Duration> {
        self.retry_for
    }

    async fn deliver(&self, record: &Record) -> Result<(), Undelivered> {
        let receiver = self.receiver(&record.to).map_err(Undelivered::away)?;
        let headers = headers::of(record).map_err(Undelivered::refused)?;
        let body = record.value.as_ref().map(Value::as_bytes);
        let posted = receiver.post(&record.id, headers, body.unwrap_or_default().to_vec());
        let response = posted.await.map_err(|none| Undelivered::away(none.why))?;
        answer::read(response.into()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_receivers_are_named_without_their_urls() {
        let secret = Secret::parse(&format!("whsec_{}", "A".repeat(32))).unwrap();
        let secrets = BTreeMap::from([("b".to_owned(), secret)]);
        let settings = Settings {
            secrets,
            ..Settings::default()
        };
        let new = |list: &str| Webhooks::new(list, &settings);
        assert!(new("a=http://localhost/?x=1, b=http://b.example/").is_ok());
        for (list, wanted) in [
            ("http://localhost/?token=hunter2", "NAME=URL"),
            ("b=ftp://localhost/hunter2", "the URL of b"),
            ("b=http://localhost:80800/hunter2", "the URL of b"),
            ("a=http://a.example/hunter2", "needs a secret"),
            ("b=http://localhost/,b=http://localhost/", "two receivers"),
            ("a=http://localhost/", "b has a secret"),
        ] {
            let why = new(list).unwrap_err();
            assert!(why.contains(wanted) && !why.contains("hunter2"), "{why}");
        }
    }
}
