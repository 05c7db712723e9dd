//! Publishes the messages of the outbox, in the order of the decisions: one by one, or in batches with a receipt. Or delivers
//! them to receivers, in the order of each key.

mod batches;
mod cursor;
mod receivers;
mod removal;
mod retry;
mod singly;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::{sleep, timeout};
use triumvir_participant::StorageError;

use self::batches::Narrowing;
use self::cursor::Cursor;
use crate::BrokerError;
use crate::records::{Broker, Connection, Owner};
use crate::shared::{Link, Shared};
use crate::silence::silence;

/// The pause before the next attempt to connect, or to publish what was refused. It doubles with each
/// attempt.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const CONNECT_PAUSE_MAX: Duration = Duration::from_secs(2);

/// How long the broker may take to say what it has stored. It doubles when it runs out: there may be much to read.
const SEARCH_MIN: Duration = Duration::from_secs(30);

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

/// What outlives a connection.
struct Publisher<B: Broker> {
    shared: Arc<Shared<B>>,
    owner: Owner,
    cursor: Cursor,
    narrowing: Narrowing,
    /// The pause before the next attempt to connect.
    pause: Duration,
    search_max: Duration,
}

/// Connects and publishes until the process stops.
pub(crate) async fn run<B: Broker>(shared: Arc<Shared<B>>, owner: Owner) {
    let mut publisher = Publisher {
        shared: shared.clone(),
        owner,
        cursor: Cursor::default(),
        narrowing: Narrowing::default(),
        pause: PAUSE_MIN,
        search_max: SEARCH_MIN,
    };
    let mut logged = String::new();
    shared.outage.note(&silent().to_string());
    while let Err(Ended::Lost(why)) = publisher.connect_and_publish().await {
        shared.outage.note(&why);
        shared.link.send_replace(Link::Down(why.clone()));
        metrics::gauge!("triumvir_messages_broker_up").set(0.0);
        if why != logged {
            tracing::warn!(
                why = triumvir_participant::certificate::with_remedy(why.clone()),
                "cannot use the message broker; committed messages wait"
            );
            logged = why;
        }
        sleep(publisher.pause).await;
        publisher.pause = (2 * publisher.pause).min(CONNECT_PAUSE_MAX);
    }
    shared
        .link
        .send_replace(Link::Down("the adapter stops".to_owned()));
    metrics::gauge!("triumvir_messages_broker_up").set(0.0);
}

impl<B: Broker> Publisher<B> {
    async fn connect_and_publish(&mut self) -> Result<Infallible, Ended> {
        let shared = &self.shared;
        self.owner.routes = shared.routes.patterns();
        let connected = timeout(
            shared.config.call_timeout,
            shared.broker.connect(&self.owner),
        )
        .await;
        let connection = Arc::new(connected.unwrap_or_else(|_| Err(silent()))?);
        self.report_loss(&connection).await?;
        self.end_doubt(&connection).await?;
        match connection.has_receipts() {
            true => self.in_batches(&connection).await,
            false if connection.has_receivers() => self.at_receivers(&connection).await,
            false => self.singly(&connection).await,
        }
    }

    /// Lets votes use the connection.
    fn announce(&self, connection: &Arc<B::Connection>) {
        let former = self.shared.link.send_replace(Link::Up(connection.clone()));
        if !matches!(former, Link::Up(_)) {
            metrics::gauge!("triumvir_messages_broker_up").set(1.0);
            tracing::info!("connected to the message broker");
        }
    }

    /// Waits for new messages, and for the time to repeat the refused ones.
    async fn wait(&mut self, connection: &B::Connection) -> Result<(), Ended> {
        self.shared.outage.end();
        // A timeout is no error here.
        let _ = timeout(
            self.cursor.retry.rest().min(TICK),
            self.shared.committed.notified(),
        )
        .await;
        match connection.is_open() {
            true => Ok(()),
            false => Err(Ended::Lost("the connection was closed".to_owned())),
        }
    }

    /// Waits for the broker to say what it has stored.
    async fn search<T>(
        &mut self,
        answer: impl Future<Output = Result<T, BrokerError>>,
    ) -> Result<T, BrokerError> {
        let time = self.search_max.max(self.shared.config.call_timeout);
        let answer = timeout(time, answer).await;
        self.search_max = if answer.is_ok() { SEARCH_MIN } else { 2 * time };
        answer.unwrap_or_else(|_| Err(silent()))
    }

    /// Waits for an answer. If the broker has asked to wait, the time begins when it goes on.
    async fn patiently<T, E: From<BrokerError>>(
        &self,
        connection: &B::Connection,
        answer: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let silence = silence(self.shared.config.call_timeout, || connection.blocked());
        tokio::select! {
            biased;
            answer = answer => answer,
            () = silence => Err(silent().into()),
        }
    }
}

fn silent() -> BrokerError {
    BrokerError::Lost("the broker does not answer".to_owned())
}

/// Kills or pauses the process here, in tests.
fn reach(_failpoint: &'static str) {
    #[cfg(feature = "failpoints")]
    triumvir_participant::failpoint::reach(_failpoint);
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
