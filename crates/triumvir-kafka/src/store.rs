//! Stores a batch and its receipt in one Kafka transaction.
//!
//! Until the commit is requested, the batch is certainly not stored. After a refusal the transaction is aborted, and the
//! producer goes on. After anything else it is replaced, which raises the epoch: a request that arrives late would
//! otherwise become part of the next transaction, or end it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use futures::future::join_all;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode as Code};
use rdkafka::producer::Producer as _;
use tokio::time::{Instant, sleep};
use triumvir_messages::records::{Batch, Blame, Failure};
use triumvir_messages::{BrokerError, Mark};

use crate::KafkaConnection;
use crate::clients::{
    ASK_MAX, CALL_MAX, Clients, Producer, code, explain, lost, poll, send_receipt,
};
use crate::flight::{Incomplete, Outgoing, deliver};
use crate::topic::Topic;

/// How old the list of leaders may be when a batch begins. While it is open, the list is checked as often.
const LEADERS_AGE_MAX: Duration = Duration::from_secs(1);

/// How long a renewal may ask about topics, and how long it may then try them one by one.
const RENEW_MAX: Duration = Duration::from_secs(5);

/// About how many topics it asks at a time. Each takes two threads.
const ASKED_MAX: usize = 16;

type Topics<'a> = BTreeMap<&'a str, Topic>;

impl KafkaConnection {
    /// Stores a receipt for each topic that still takes one, as far as there is time. The others can be read instead.
    pub(crate) async fn renew(&self, receipt: u64) -> Result<(), Failure> {
        let mut used = self.used.lock().clone();
        used.extend(self.clients().settings.receipt_topic.clone());
        let topics = self
            .clients()
            .receipt_topics(used.iter().map(String::as_str));
        let (mut existing, until) = (Vec::new(), Instant::now() + RENEW_MAX);
        for names in topics
            .chunks(ASKED_MAX)
            .take_while(|_| Instant::now() < until)
        {
            let found = join_all(names.iter().map(|name| self.topic(name, Duration::ZERO))).await;
            let found = names.iter().zip(found).filter(|(_, found)| found.is_ok());
            existing.extend(found.map(|(name, _)| name.clone()));
        }
        self.call(move |clients| {
            let until = Instant::now() + RENEW_MAX;
            if !clients.renew(&existing, receipt)? && existing.len() > 1 {
                for topic in existing.into_iter().take_while(|_| Instant::now() < until) {
                    clients.renew(&[topic], receipt)?;
                }
            }
            Ok(())
        })
        .await
    }

    /// `txns` has the transaction of each record.
    pub(crate) async fn publish(
        &self,
        batch: &Batch<'_>,
        txns: &[String],
    ) -> Result<Vec<Mark>, Failure> {
        let topics = self.examine(batch, txns, LEADERS_AGE_MAX).await?;
        let partitioner = self.clients().settings.partitioner;
        let outgoing = batch.records.iter().zip(txns).map(|(record, txn)| {
            let topic = &topics[&*record.to];
            Outgoing {
                record: (*record).clone(),
                partition: partitioner.choose(record, txn, topic.count()),
                bytes_max: topic.bytes_max(),
            }
        });
        let (outgoing, receipt): (Vec<_>, _) = (outgoing.collect(), batch.receipt);
        reach("kafka::before-begin");
        let filled = tokio::select! {
            filled = self.call(move |clients| Ok::<_, Failure>(clients.fill(receipt, &outgoing))) => filled?,
            failure = self.watch(batch, txns) => {
                self.clients().events().set_broken("a batch cannot be completed");
                return Err(failure);
            }
        };
        match filled {
            Ok(marks) => {
                reach("kafka::before-commit");
                self.call(|clients| clients.commit()).await?;
                Ok(marks)
            }
            Err(incomplete) => Err(self.give_up(batch, txns, incomplete).await),
        }
    }

    /// The topics of a batch. Refuses what they would not take now.
    async fn examine<'a>(
        &self,
        batch: &Batch<'a>,
        txns: &[String],
        age_max: Duration,
    ) -> Result<Topics<'a>, Failure> {
        let names: BTreeSet<&str> = batch.records.iter().map(|one| &*one.to).collect();
        let found = join_all(names.iter().map(|name| self.topic(name, age_max))).await;
        let receipts = self.check_receipt_topic(age_max).await;
        let (mut topics, mut limits) = (Topics::new(), HashMap::new());
        for (name, found) in names.into_iter().zip(found) {
            let topic = (receipts.clone().and(found)).map_err(|error| blame(name, error))?;
            limits.insert(name, topic.config.map(|_| topic.limits()));
            topics.insert(name, topic);
        }
        let partitioner = self.clients().settings.partitioner;
        for (record, txn) in batch.records.iter().zip(txns) {
            let (name, topic) = (&*record.to, &topics[&*record.to]);
            if let Some(Err(why)) = limits[name].as_ref().map(|limits| limits.check(record)) {
                return Err(Failure::Refused(Blame::Message(record.id.clone()), why));
            }
            let writable = topic.check_writable(partitioner.choose(record, txn, topic.count()));
            writable.map_err(|why| blame(name, BrokerError::Refused(why)))?;
        }
        Ok(topics)
    }

    /// Returns when an open batch has no chance. librdkafka would wait for a deleted topic until the transaction expires.
    async fn watch(&self, batch: &Batch<'_>, txns: &[String]) -> Failure {
        let expires = Instant::now() + self.clients().settings.transaction_timeout() + ASK_MAX;
        while Instant::now() < expires {
            sleep(LEADERS_AGE_MAX).await;
            if let Err(closed) = self.clients().check_open() {
                return closed.into();
            }
            if let Err(refused @ Failure::Refused(..)) =
                self.examine(batch, txns, Duration::ZERO).await
            {
                return refused;
            }
        }
        Failure::Unsure(Blame::Unknown, "the transaction has expired".to_owned())
    }

    /// Ends an incomplete transaction, and looks for the cause.
    async fn give_up(
        &self,
        batch: &Batch<'_>,
        txns: &[String],
        Incomplete(error, at): Incomplete,
    ) -> Failure {
        let (why, at) = (
            explain(&error),
            at.map_or(Blame::Unknown, Blame::Destination),
        );
        let failure = match code(&error) {
            Code::TopicAuthorizationFailed | Code::GroupAuthorizationFailed => {
                Failure::Refused(at, why)
            }
            // That concerns a record batch, which has several messages.
            Code::MessageSizeTooLarge
            | Code::MessageBatchTooLarge
            | Code::InvalidMessage
            | Code::InvalidRecord
            | Code::InvalidDifferentRecord
            | Code::InvalidTimestamp
            | Code::PolicyViolation => Failure::Refused(Blame::Unknown, why),
            Code::MessageTimedOut => Failure::Unsure(at, why),
            _ => Failure::Unsure(Blame::Unknown, why),
        };
        let events = self.clients().events();
        if let Some(why) = events.broken() {
            return Failure::Unsure(Blame::Unknown, why);
        }
        let is_refused = matches!(failure, Failure::Refused(..));
        if !is_refused || self.call(|clients| clients.abort()).await.is_err() {
            events.set_broken("a batch has failed");
        }
        let cause = async {
            let topics = self.examine(batch, txns, Duration::ZERO).await?;
            if is_about_rights(&error) {
                for (name, topic) in &topics {
                    self.doubt_rights(name);
                    let rights = self.check_rights(name, topic).await;
                    rights.map_err(|error| blame(name, error))?;
                }
            }
            Ok(())
        };
        match cause.await {
            Err(cause @ Failure::Refused(..)) => cause,
            _ => failure,
        }
    }
}

/// Kills or pauses the process here, in tests.
fn reach(_failpoint: &'static str) {
    #[cfg(feature = "failpoints")]
    triumvir_messages::failpoint::reach(_failpoint);
}

fn blame(topic: &str, error: BrokerError) -> Failure {
    match error {
        BrokerError::Refused(why) => Failure::Refused(Blame::Destination(topic.to_owned()), why),
        lost => lost.into(),
    }
}

fn is_about_rights(error: &KafkaError) -> bool {
    [
        Code::TopicAuthorizationFailed,
        Code::GroupAuthorizationFailed,
    ]
    .contains(&code(error))
}

impl Clients {
    /// Where the receipts for messages to these topics are.
    pub(crate) fn receipt_topics<'a>(&self, topics: impl Iterator<Item = &'a str>) -> Vec<String> {
        let topics = topics.filter(|_| self.transactions.is_some());
        let topics: BTreeSet<_> = topics.map(|one| self.settings.receipt_topic(one)).collect();
        topics.into_iter().map(str::to_owned).collect()
    }

    /// The receipt comes first. While the last transaction is still ending, librdkafka repeats that request sooner than
    /// the one that adds partitions.
    fn begin(&self, topics: &[String], receipt: u64) -> KafkaResult<()> {
        self.transactions.iter().try_for_each(|transactions| {
            self.producer.begin_transaction()?;
            send_receipt(&self.producer, &transactions.group, topics, receipt)
        })
    }

    fn commit(&self) -> Result<(), BrokerError> {
        self.end(|producer| producer.commit_transaction(CALL_MAX))
    }

    fn abort(&self) -> Result<(), BrokerError> {
        self.end(|producer| producer.abort_transaction(CALL_MAX))
    }

    fn end(&self, end: impl Fn(&Producer) -> KafkaResult<()>) -> Result<(), BrokerError> {
        if self.transactions.is_none() {
            return Ok(());
        }
        poll(&self.producer);
        self.check_open()?;
        let losses = self.events().coordinator_losses();
        let ended = end(&self.producer);
        poll(&self.producer);
        if self.events().coordinator_losses() != losses {
            let why =
                "the end of a transaction was requested twice, and one request may still arrive";
            tracing::info!("{why}");
            self.events().set_broken(why);
        }
        ended.map_err(lost)
    }

    /// Commits only a receipt. Returns whether the user has the rights for that.
    fn renew(&self, topics: &[String], receipt: u64) -> Result<bool, BrokerError> {
        if topics.is_empty() {
            return Ok(true);
        }
        self.check_open()?;
        match self.begin(topics, receipt) {
            Ok(()) => self.commit().map(|()| true),
            Err(error) if is_about_rights(&error) => self.abort().map(|()| false),
            Err(error) => Err(lost(error)),
        }
    }

    /// Begins a transaction, and waits until the broker has all of it.
    fn fill(&self, receipt: u64, batch: &[Outgoing]) -> Result<Vec<Mark>, Incomplete> {
        let topics = self.receipt_topics(batch.iter().map(|one| &*one.record.to));
        (self.begin(&topics, receipt)).map_err(|error| Incomplete(error, None))?;
        deliver(&self.producer, batch)
    }
}
