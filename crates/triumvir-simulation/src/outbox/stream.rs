//! A broker with one stream, like that of NATS. It goes down, hangs, and loses confirmations.

use std::collections::HashSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep};
use triumvir_messages::{
    Broker, BrokerError, Connection, Mark, Message, Messages, MessagesConfig, Route,
};
use triumvir_participant::{Config, DataFolder, Post, Runtime};
use triumvir_storage::Database;

/// The only subject that the stream has.
pub(super) const SUBJECT: &str = "orders";
const LATENCY: Duration = Duration::from_millis(10);

/// Clones are the same broker.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stream(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    messages: Vec<Message>,
    /// How often it was killed. That ends all connections.
    kills: u64,
    is_down: bool,
    is_paused: bool,
}

/// A connection to the broker.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    stream: Stream,
    kills: u64,
}

impl Stream {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// The content of each message, in the order of their arrival.
    pub(crate) fn messages(&self) -> Vec<String> {
        self.lock()
            .messages
            .iter()
            .map(|one| one.data.clone())
            .collect()
    }

    /// Kills and pauses the broker now and then, for this `time`.
    pub(crate) async fn misbehave(self, seed: u64, time: Duration) {
        let (mut random, end) = (StdRng::seed_from_u64(seed), Instant::now() + time);
        while Instant::now() < end {
            sleep(time.mul_f64(random.random())).await;
            match (random.random(), &mut *self.lock()) {
                (true, state) => (state.kills, state.is_down) = (state.kills + 1, true),
                (false, state) => state.is_paused = true,
            }
            let longest = [100, 1000, 7000][random.random_range(0..3)];
            sleep(Duration::from_millis(random.random_range(0..longest))).await;
            let mut state = self.lock();
            (state.is_down, state.is_paused) = (false, false);
        }
    }

    /// Runs the broker's adapter until `shutdown`.
    pub(crate) async fn adapter(
        self,
        config: Config,
        database: Database,
        post: Arc<dyn Post>,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let folder = DataFolder::on(database, &config)?;
        let messages = Messages::open(&config, &folder, MessagesConfig::default(), self)?;
        let runtime = Runtime::builder(config, folder, messages).through(post);
        runtime.build().await?.run(shutdown).await?;
        Ok(())
    }
}

impl Broker for Stream {
    const KIND: &'static str = "nats";
    type Connection = Link;

    async fn connect(&self) -> Result<Link, BrokerError> {
        let (stream, kills) = (self.clone(), self.lock().kills);
        let link = Link { stream, kills };
        link.answer().await.map(|()| link)
    }

    fn check(&self, _: &Message) -> Result<(), String> {
        Ok(())
    }
}

impl Link {
    async fn answer(&self) -> Result<(), BrokerError> {
        sleep(LATENCY).await;
        while self.stream.lock().is_paused {
            sleep(LATENCY).await;
        }
        match self.is_open() {
            true => Ok(()),
            false => Err(BrokerError::Lost("the broker was killed".to_owned())),
        }
    }

    fn last(&self) -> Option<Mark> {
        Some(Mark {
            store: SUBJECT.to_owned(),
            position: self.stream.lock().messages.len() as u64,
        })
    }
}

impl Connection for Link {
    fn is_open(&self) -> bool {
        let state = self.stream.lock();
        state.kills == self.kills && !state.is_down
    }

    async fn route(&self, to: &str) -> Result<Route, BrokerError> {
        self.answer().await?;
        let (pattern, last) = (to.to_owned(), self.last());
        match to == SUBJECT {
            true => Ok(Route { pattern, last }),
            false => Err(BrokerError::Refused(format!("no stream has {to}"))),
        }
    }

    async fn send(
        &self,
        message: &Message,
    ) -> impl Future<Output = Result<Option<Mark>, BrokerError>> + Send {
        if self.is_open() {
            self.stream.lock().messages.push(message.clone());
        }
        let mark = self.last();
        async move { self.answer().await.map(|()| mark) }
    }

    async fn stored_after(&self, marks: Vec<Mark>) -> Result<HashSet<String>, BrokerError> {
        self.answer().await?;
        let state = self.stream.lock();
        let later = marks
            .iter()
            .flat_map(|mark| state.messages.iter().skip(mark.position as usize));
        Ok(later.map(|one| one.id.clone()).collect())
    }
}
