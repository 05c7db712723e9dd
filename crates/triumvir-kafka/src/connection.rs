//! One connection: a producer with its own epoch, and what it has learned about topics.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use triumvir_messages::records::{Batch, Connection, Failure, Found, Owner, Record, Route};
use triumvir_messages::{BrokerError, Mark};

use crate::KafkaConfig;
use crate::clients::{Clients, lost};
use crate::recent::{Recent, blocking};
use crate::topic::{Config, Partition, Topic};

/// How long a right counts as given, unless a batch fails. Each check leaves an abort marker in the topic.
const RIGHTS_AGE_MAX: Duration = Duration::from_secs(60);

/// How many times as long the config of a topic is used as its leaders.
const CONFIG_AGE_FACTOR: u32 = 10;

/// An open connection to a Kafka cluster.
pub struct KafkaConnection {
    /// `None` only while this is dropped.
    clients: Option<Arc<Clients>>,
    place: String,
    /// The topics whose receipts an empty batch renews.
    pub(crate) used: Mutex<BTreeSet<String>>,
    partitions: Recent<Vec<Partition>>,
    configs: Recent<Option<Config>>,
    rights: Recent<()>,
    ends: Recent<Vec<Mark>>,
}

impl KafkaConnection {
    pub(crate) async fn open(config: KafkaConfig, owner: &Owner) -> Result<Self, BrokerError> {
        let (id, routes) = (owner.id.clone(), owner.routes.iter().cloned().collect());
        let create = move || {
            let settings = config.read().map_err(BrokerError::Lost)?;
            Ok::<_, BrokerError>(Self {
                clients: Some(Arc::new(Clients::new(settings, &id).map_err(lost)?)),
                place: String::new(),
                used: Mutex::new(routes),
                partitions: Recent::default(),
                configs: Recent::default(),
                rights: Recent::default(),
                ends: Recent::default(),
            })
        };
        let mut connection = blocking(create).await?;
        let cluster = connection.call(Clients::connect).await?;
        let settings = &connection.clients().settings;
        connection.place = match (settings.at_least_once, &settings.receipt_topic) {
            (true, _) => format!("the cluster {cluster}, without receipts"),
            (false, Some(topic)) => format!("the cluster {cluster}, with receipts at {topic}"),
            (false, None) => format!("the cluster {cluster}"),
        };
        Ok(connection)
    }

    pub(crate) fn clients(&self) -> &Arc<Clients> {
        self.clients.as_ref().expect("it is not dropped")
    }

    /// Makes a blocking call.
    pub(crate) async fn call<T: Send + 'static, E: From<BrokerError> + Send + 'static>(
        &self,
        work: impl FnOnce(&Arc<Clients>) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        let clients = self.clients().clone();
        blocking(move || work(&clients)).await
    }

    /// The same, for an answer about a topic that can be used again.
    async fn ask<T: Clone + Send + Sync + 'static>(
        &self,
        (recent, age_max): (&Recent<T>, Duration),
        topic: &str,
        ask: impl FnOnce(&Clients, &str) -> Result<T, BrokerError> + Send + 'static,
    ) -> Result<T, BrokerError> {
        let (clients, name) = (self.clients().clone(), topic.to_owned());
        recent
            .get(topic, age_max, move || ask(&clients, &name))
            .await
    }

    /// Refuses a topic that does not exist.
    pub(crate) async fn topic(&self, name: &str, age_max: Duration) -> Result<Topic, BrokerError> {
        let (partitions, config) = tokio::join!(
            self.ask((&self.partitions, age_max), name, Clients::partitions),
            self.ask(
                (&self.configs, CONFIG_AGE_FACTOR * age_max),
                name,
                Clients::config
            ),
        );
        Ok(Topic {
            partitions: partitions?,
            config: config?,
            in_sync_assumed: self.clients().settings.in_sync_min,
        })
    }

    /// Refuses everything if there is a topic for all receipts, and it does not exist.
    pub(crate) async fn check_receipt_topic(&self, age_max: Duration) -> Result<(), BrokerError> {
        let Some(name) = &self.clients().settings.receipt_topic else {
            return Ok(());
        };
        match (self.ask((&self.partitions, age_max), name, Clients::partitions)).await {
            Err(BrokerError::Refused(_)) => Err(BrokerError::Refused(format!(
                "the `receipt_topic` {name:?} must exist, and the user needs the right `Read` on it"
            ))),
            found => found.map(drop),
        }
    }

    /// Refuses a topic for which the user lacks a right. That needs transactions, and a partition that takes messages.
    pub(crate) async fn check_rights(&self, name: &str, topic: &Topic) -> Result<(), BrokerError> {
        let writable = (0..topic.count()).find(|number| topic.check_writable(*number).is_ok());
        let Some(partition) = writable.map(u32::cast_signed) else {
            return Ok(());
        };
        let rehearse = move |clients: &Clients, name: &str| match &clients.transactions {
            Some(transactions) => (transactions.rehearsal).run(&clients.settings, name, partition),
            None => Ok(()),
        };
        self.ask((&self.rights, RIGHTS_AGE_MAX), name, rehearse)
            .await
    }

    /// The next check asks the broker.
    pub(crate) fn doubt_rights(&self, name: &str) {
        self.rights.forget(name);
    }
}

impl Connection for KafkaConnection {
    fn is_open(&self) -> bool {
        self.clients().poll();
        self.clients().check_open().is_ok()
    }

    async fn accepts(&self, record: &Record) -> Result<Route, BrokerError> {
        let name = &record.to;
        let mut topic = self.topic(name, Duration::ZERO).await?;
        // That may answer a question from before the topic was changed. A refusal needs a later one.
        if topic.limits().check(record).is_err() {
            topic = self.topic(name, Duration::ZERO).await?;
        }
        self.check_receipt_topic(Duration::ZERO).await?;
        self.check_rights(name, &topic).await?;
        // Any earlier end will do, so the leaders are asked only once.
        let (key, limits) = (format!("{name}/{}", topic.count()), topic.limits());
        let own = name.clone();
        let ends = move |clients: &Clients, _: &str| clients.ends(&own, &topic);
        let last = self.ask((&self.ends, Duration::MAX), &key, ends).await?;
        self.used.lock().insert(name.clone());
        Ok(Route {
            pattern: name.clone(),
            last,
            limits,
        })
    }

    fn has_receipts(&self) -> bool {
        true
    }

    fn place(&self) -> &str {
        &self.place
    }

    async fn store(&self, batch: &Batch<'_>) -> Result<Vec<Mark>, Failure> {
        let txns = batch.records.iter().map(|one| one.txn().to_owned());
        self.store_of(batch, &txns.collect::<Vec<_>>()).await
    }

    async fn store_of(&self, batch: &Batch<'_>, txns: &[String]) -> Result<Vec<Mark>, Failure> {
        match batch.records.is_empty() {
            true => self.renew(batch.receipt).await.map(|()| Vec::new()),
            false => self.publish(batch, txns).await,
        }
    }

    async fn find(&self, batch: &Batch<'_>, marks: &[Mark]) -> Result<Found, BrokerError> {
        let records: Vec<_> = batch.records.iter().copied().cloned().collect();
        let (receipt, marks) = (batch.receipt, marks.to_vec());
        self.call(move |clients| clients.find(receipt, &records, &marks))
            .await
    }
}

impl Drop for KafkaConnection {
    fn drop(&mut self) {
        if let Some(clients) = self.clients.take() {
            // Calls that still run end with this.
            clients.events().set_broken("the connection is closed");
            drop(blocking(move || {
                drop(clients);
                Ok::<_, BrokerError>(())
            }));
        }
    }
}

impl fmt::Debug for KafkaConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("KafkaConnection").field(&self.place).finish()
    }
}
