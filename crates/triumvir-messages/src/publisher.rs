//! Publishes the messages of the outbox.
//!
//! Messages go out in the order of the decisions. If the broker refuses one, for example because its
//! queue was deleted after the vote, all later messages for the same destination wait with it. The
//! others go on.
//!
//! Until a destination has accepted a message, only one is on its way there. So none overtakes a refused one
//! when that is repeated.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::{Instant, sleep, timeout};
use triumvir_participant::{StorageError, TxnId, Writes};

use crate::journal::Waiting;
use crate::refused::describe;
use crate::shared::Shared;
use crate::silence::silence;
use crate::usage::Size;
use crate::{Broker, BrokerError, Connection, Mark, Message};

/// The pause before the next attempt to connect, or to publish what was refused. It doubles with each
/// attempt.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const CONNECT_PAUSE_MAX: Duration = Duration::from_secs(2);
const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(30);

/// How many destinations are known to accept messages.
const ACCEPTING_MAX: usize = 10_000;

/// How often the connection is checked while there is nothing to publish, and how often the metrics are set.
const TICK: Duration = Duration::from_secs(1);

/// Why publishing ends.
enum Ended {
    /// The connection is lost.
    Lost(String),
    /// The process is about to stop.
    Stopping,
}

impl From<BrokerError> for Ended {
    fn from(error: BrokerError) -> Self {
        Self::Lost(error.to_string())
    }
}

impl From<StorageError> for Ended {
    fn from(error: StorageError) -> Self {
        Self::Lost(format!("the outbox cannot be read: {error}"))
    }
}

/// One connection's way through the outbox.
#[derive(Default)]
struct Progress {
    /// The number of the first message that was not looked at yet.
    next: u64,
    /// Ids of messages that the broker has stored, but that are still in the outbox.
    stored: HashSet<String>,
    /// Destinations that have accepted a message, and refused none since then.
    accepting: HashSet<String>,
    /// Destinations for which the broker has refused a message, and what it has answered. All later messages wait,
    /// too.
    refused: HashMap<String, Arc<str>>,
    /// The pause before refused messages are tried again.
    pause: Duration,
    /// When they are tried again.
    again: Option<Instant>,
}

/// Connects and publishes until the process stops.
pub(crate) async fn run<B: Broker>(shared: Arc<Shared<B>>, writes: Writes) {
    let (mut pause, mut logged) = (PAUSE_MIN, String::new());
    loop {
        let Err(ended) = connect_and_publish(&shared, &writes, &mut pause).await;
        shared.connection.send_replace(None);
        metrics::gauge!("triumvir_messages_broker_up").set(0.0);
        match ended {
            Ended::Stopping => return,
            Ended::Lost(why) if why == logged => {}
            Ended::Lost(why) => {
                tracing::warn!(
                    why = triumvir_participant::certificate::with_remedy(why.clone()),
                    "cannot use the message broker; committed messages wait"
                );
                logged = why;
            }
        }
        sleep(pause).await;
        pause = (2 * pause).min(CONNECT_PAUSE_MAX);
    }
}

async fn connect_and_publish<B: Broker>(
    shared: &Shared<B>,
    writes: &Writes,
    pause: &mut Duration,
) -> Result<Infallible, Ended> {
    let connection = Arc::new(shared.in_time(shared.broker.connect()).await?);
    shared.connection.send_replace(Some(connection.clone()));
    metrics::gauge!("triumvir_messages_broker_up").set(1.0);
    tracing::info!("connected to the message broker");
    let mut progress = Progress::default();
    if !shared.inherited.is_empty() || shared.journal.oldest()?.is_some() {
        // The broker may have stored messages whose confirmations were lost.
        let marks = shared.journal.marks()?;
        progress.stored = connection.stored_after(marks).await?;
    }
    loop {
        progress.repeat();
        shared.refused.report();
        let outbox = shared.outbox.lock().await;
        let batch = shared
            .journal
            .waiting(progress.next, shared.config.in_flight_max)?;
        let Some(last) = batch.last() else {
            drop(outbox);
            progress.wait(shared, &*connection).await?;
            continue;
        };
        progress.next = last.number + 1;
        let batch = progress.select(shared, batch);
        let published = progress.publish(shared, &*connection, batch).await;
        shared
            .confirm(writes, published.confirmed, published.marks)
            .await?;
        if let Some(why) = published.lost {
            return Err(Ended::Lost(why));
        }
        *pause = PAUSE_MIN;
    }
}

/// What became of a batch.
#[derive(Default)]
struct Published {
    confirmed: Vec<Waiting>,
    marks: BTreeMap<String, u64>,
    /// Why the connection is lost. Everything after the last confirmed message is then uncertain.
    lost: Option<String>,
}

impl Progress {
    /// The messages of a batch that need not wait for another one.
    fn select<B: Broker>(&mut self, shared: &Shared<B>, batch: Vec<Waiting>) -> Vec<Waiting> {
        let (mut selected, mut tried) = (Vec::new(), HashSet::new());
        for one in batch {
            let to = &one.message.to;
            if let Some(waits_for) = self.refused.get(to) {
                shared.refused.add(&one, waits_for.clone());
            } else if self.accepting.contains(to) || tried.insert(to.clone()) {
                selected.push(one);
            } else {
                // It follows when the destination has accepted the message before it.
                self.next = self.next.min(one.number);
            }
        }
        selected
    }

    /// Sends messages, and waits for all confirmations.
    async fn publish<B: Broker>(
        &mut self,
        shared: &Shared<B>,
        connection: &B::Connection,
        batch: Vec<Waiting>,
    ) -> Published {
        let mut published = Published::default();
        let (stored, batch): (Vec<_>, Vec<_>) = batch
            .into_iter()
            .partition(|one| self.stored.remove(&one.message.id));
        stored.iter().for_each(|one| self.accept(&one.message));
        published.confirmed = stored;
        let messages: Vec<Message> = batch.iter().map(|one| one.message.clone()).collect();
        let mut answers = Vec::new();
        for message in &messages {
            match shared.send(connection, message).await {
                Ok(answer) => answers.push(answer),
                Err(error) => {
                    published.lost = Some(error.to_string());
                    break;
                }
            }
        }
        for (waiting, answer) in batch.into_iter().zip(answers) {
            match shared.patiently(connection, answer).await {
                Ok(mark) => {
                    published.mark(mark);
                    self.accept(&waiting.message);
                    published.confirmed.push(waiting);
                }
                Err(BrokerError::Refused(why)) => {
                    let waits_for = describe(&waiting.message, &why);
                    shared.refused.add(&waiting, waits_for.clone());
                    shared.routes.doubt::<B>(&waiting.message.to);
                    self.refuse(&waiting.message, waits_for);
                }
                Err(BrokerError::Lost(why)) => {
                    published.lost = Some(why);
                    break;
                }
            }
        }
        published
    }

    /// Lets later messages for this destination go out together.
    fn accept(&mut self, message: &Message) {
        if !self.accepting.contains(&message.to) && !self.refused.contains_key(&message.to) {
            if self.accepting.len() == ACCEPTING_MAX {
                self.accepting.clear();
            }
            self.accepting.insert(message.to.clone());
        }
    }

    /// Lets all messages for this destination wait.
    fn refuse(&mut self, message: &Message, waits_for: Arc<str>) {
        self.accepting.remove(&message.to);
        self.refused.insert(message.to.clone(), waits_for);
        self.again.get_or_insert(Instant::now() + self.pause);
        metrics::gauge!("triumvir_messages_refused").set(self.refused.len() as f64);
    }

    /// Repeats the refused messages when it is time, also while there are always new ones.
    fn repeat(&mut self) {
        if self.again.is_some_and(|again| again <= Instant::now()) {
            self.pause = (2 * self.pause).clamp(PAUSE_MIN, REFUSED_PAUSE_MAX);
            self.refused.clear();
            (self.next, self.again) = (0, None);
        }
    }

    /// Waits for new messages, and for the time to repeat the refused ones.
    async fn wait<B: Broker>(
        &mut self,
        shared: &Shared<B>,
        connection: &B::Connection,
    ) -> Result<(), Ended> {
        let pause = self.again.map_or(TICK, |again| again - Instant::now());
        // A timeout is no error here.
        let _ = timeout(pause.min(TICK), shared.committed.notified()).await;
        if !connection.is_open() {
            return Err(Ended::Lost("the connection was closed".to_owned()));
        }
        if self.again.is_none() {
            self.pause = PAUSE_MIN;
        }
        metrics::gauge!("triumvir_messages_refused").set(self.refused.len() as f64);
        Ok(())
    }
}

impl Published {
    fn mark(&mut self, mark: Option<Mark>) {
        if let Some(Mark { store, position }) = mark {
            let last = self.marks.entry(store).or_default();
            *last = position.max(*last);
        }
    }
}

impl<B: Broker> Shared<B> {
    /// Drops the messages of a transaction that are in the outbox, because an operator says so.
    pub(crate) async fn settle(&self, txn: TxnId) -> bool {
        let (Some(writes), _outbox) = (self.writes.get(), self.outbox.lock().await) else {
            return false;
        };
        let Ok(waiting) = self.journal.waiting_of(txn) else {
            return false;
        };
        self.remove(writes, waiting, BTreeMap::new()).await.is_ok()
    }

    /// Sends a message, unless another copy has taken over. Returns the future confirmation.
    async fn send(
        &self,
        connection: &B::Connection,
        message: &Message,
    ) -> Result<impl Future<Output = Result<Option<Mark>, BrokerError>>, BrokerError> {
        #[cfg(feature = "failpoints")]
        triumvir_participant::failpoint::reach("messages::before-lease-checked");
        let held = self.lease.check().await;
        held.map_err(|_| BrokerError::Lost("this copy is no longer the holder".to_owned()))?;
        #[cfg(feature = "failpoints")]
        triumvir_participant::failpoint::reach("messages::before-sent");
        let send = async { Ok(connection.send(message).await) };
        self.patiently(connection, send).await
    }

    /// Removes confirmed messages from the outbox.
    async fn confirm(
        &self,
        writes: &Writes,
        confirmed: Vec<Waiting>,
        marks: BTreeMap<String, u64>,
    ) -> Result<(), Ended> {
        if confirmed.is_empty() {
            return Ok(());
        }
        #[cfg(feature = "failpoints")]
        triumvir_participant::failpoint::reach("messages::before-confirmed-forced");
        let count = confirmed.len() as u64;
        self.remove(writes, confirmed, marks).await?;
        metrics::counter!("triumvir_messages_published_total").increment(count);
        Ok(())
    }

    async fn remove(
        &self,
        writes: &Writes,
        ended: Vec<Waiting>,
        marks: BTreeMap<String, u64>,
    ) -> Result<(), Ended> {
        let write = self.journal.confirm(&ended, marks);
        writes.force(write).await.map_err(|_| Ended::Stopping)?;
        let mut size = Size::default();
        ended.iter().for_each(|one| size.add(one.size));
        self.usage.published(size);
        self.refused.remove(&ended);
        Ok(())
    }

    async fn in_time<T>(
        &self,
        answer: impl Future<Output = Result<T, BrokerError>>,
    ) -> Result<T, BrokerError> {
        let lost = || Err(BrokerError::Lost("the broker does not answer".to_owned()));
        let answer = timeout(self.config.call_timeout, answer).await;
        answer.unwrap_or_else(|_| lost())
    }

    /// Like [`Self::in_time`]. But if the broker has asked to wait, the time begins when it goes on.
    async fn patiently<T>(
        &self,
        connection: &B::Connection,
        answer: impl Future<Output = Result<T, BrokerError>>,
    ) -> Result<T, BrokerError> {
        let silence = silence(self.config.call_timeout, || connection.blocked());
        tokio::select! {
            biased;
            answer = answer => answer,
            () = silence => Err(BrokerError::Lost("the broker does not answer".to_owned())),
        }
    }
}

/// Sets the metrics of the outbox until the process stops.
pub(crate) async fn measure<B: Broker>(shared: Arc<Shared<B>>) {
    loop {
        let (waiting, bytes) = shared.usage.current();
        metrics::gauge!("triumvir_messages_waiting").set(waiting as f64);
        metrics::gauge!("triumvir_messages_bytes").set(bytes as f64);
        let oldest = shared.journal.oldest().ok().flatten();
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let age = oldest.map_or(Duration::ZERO, |txn| {
            now.unwrap_or_default()
                .saturating_sub(Duration::from_millis(txn.millis()))
        });
        metrics::gauge!("triumvir_messages_oldest_seconds").set(age.as_secs_f64());
        sleep(TICK).await;
    }
}
