//! An application that writes rows in ordinary transactions, and the judge of what becomes of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep};
use triumvir_client::{Client, Code};

use super::stream::SUBJECT;
use super::{BROKER, Rows, SAGAS};

/// The transactions of each key follow each other, as if they took a common lock.
const KEYS: u32 = 5;
/// How often the operator looks at the bad rows.
const ROUNDS: Duration = Duration::from_millis(700);

/// Clones are the same application.
#[derive(Clone)]
pub(crate) struct Application {
    rows: Rows,
    ledger: Arc<Mutex<Ledger>>,
}

#[derive(Default)]
struct Ledger {
    /// For each committed message, the one before it with its key.
    messages: BTreeMap<String, Option<String>>,
    /// For the key of each saga, whether its start was committed.
    sagas: BTreeMap<String, bool>,
}

fn publish(to: &str, key: u32, data: &str) -> String {
    format!(r#"{{"publish": [{{"to": "{to}", "key": "{key}", "data": "{data}"}}]}}"#)
}

impl Application {
    pub(crate) fn new(rows: Rows) -> Self {
        let ledger = Arc::default();
        Self { rows, ledger }
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    /// Begins up to `rate` transactions in a second, for this `time`.
    pub(crate) async fn run(self, seed: u64, time: Duration, rate: u32) {
        let (end, pause) = (Instant::now() + time, Duration::from_secs(2) * KEYS / rate);
        let random = |key| StdRng::seed_from_u64(seed ^ u64::from(key + 1));
        join_all((0..KEYS).map(|key| self.write(key, random(key), end, pause))).await;
        if self.rows.has_snapshot {
            let open = Duration::from_millis(random(KEYS).random_range(3000..6000));
            self.linger(open).await;
        }
    }

    /// A transaction stays `open` while the relay delivers a later row. The next one of its key has waited for the lock, so
    /// it commits at once. This comes after the faults, because the relay raises its floor only after seconds without a takeover.
    async fn linger(&self, open: Duration) {
        let insert = |key, data| (self.rows.insert(BROKER, publish(SUBJECT, key, data)), data);
        let commit = |(id, data): (i64, &str), before: Option<&str>| {
            self.rows.commit(id);
            let before = before.map(str::to_owned);
            self.ledger().messages.insert(data.to_owned(), before);
        };
        let slow = insert(KEYS, "slow");
        commit(insert(KEYS + 1, "later"), None);
        sleep(open).await;
        commit(slow, None);
        commit(insert(KEYS, "next"), Some("slow"));
    }

    /// The transactions of one key. Some stay open for seconds, some are rolled back, and some have a bad row.
    async fn write(&self, key: u32, mut random: StdRng, end: Instant, pause: Duration) {
        let mut last = None;
        for number in (0..).take_while(|_| Instant::now() < end) {
            let (name, commits) = (format!("{key}-{number}"), random.random_bool(0.85));
            let (mut ids, mut messages) = (Vec::new(), Vec::new());
            for row in 0..random.random_range(1..=2) {
                let data = format!("{name}-{row}");
                let is_bad = commits && random.random_bool(0.02);
                let to = if is_bad { "nowhere" } else { SUBJECT };
                let id = self.rows.insert(BROKER, publish(to, key, &data));
                if is_bad {
                    tokio::spawn(repair(self.rows.clone(), id, publish(SUBJECT, key, &data)));
                }
                ids.push(id);
                messages.push(data);
            }
            if random.random_bool(0.15) {
                ids.push(
                    self.rows
                        .insert(SAGAS, format!(r#"{{"start": {{"key": "{name}"}}}}"#)),
                );
                self.ledger().sagas.insert(name, commits);
            }
            let longest = if random.random_bool(0.06) { 6000 } else { 30 };
            sleep(Duration::from_millis(random.random_range(0..longest))).await;
            if commits {
                ids.into_iter().for_each(|id| self.rows.commit(id));
                let before = |data: String| (data.clone(), last.replace(data));
                self.ledger()
                    .messages
                    .extend(messages.into_iter().map(before));
            } else {
                ids.into_iter().for_each(|id| self.rows.roll_back(id));
            }
            sleep(pause.mul_f64(random.random())).await;
        }
    }

    /// Whether more messages were committed than have arrived.
    pub(crate) fn is_missing(&self, arrived: &[String]) -> bool {
        self.ledger().messages.len() > arrived.len()
    }

    /// # Errors
    ///
    /// One of the messages should not have `arrived`, or not yet.
    pub(crate) fn judge(&self, arrived: &[String]) -> anyhow::Result<()> {
        let (ledger, mut seen) = (self.ledger(), BTreeSet::new());
        for message in arrived {
            let before = ledger.messages.get(message);
            let before =
                before.with_context(|| format!("the message {message} was not committed"))?;
            ensure!(seen.insert(message), "the message {message} is doubled");
            if let Some(before) = before {
                ensure!(
                    seen.contains(before),
                    "the message {message} has overtaken {before}"
                );
            }
        }
        Ok(())
    }

    /// Returns how many sagas were started.
    ///
    /// # Errors
    ///
    /// These are not exactly the ones whose rows were committed.
    pub(crate) async fn judge_sagas(self, client: Client) -> anyhow::Result<usize> {
        let sagas = self.ledger().sagas.clone();
        for (key, is_committed) in &sagas {
            let exists = loop {
                match client.sagas().describe(&format!("order/{key}")).await {
                    Ok(_) => break true,
                    Err(failure) if failure.code == Code::UnknownSaga => break false,
                    Err(_) => sleep(ROUNDS).await,
                }
            };
            ensure!(
                exists == *is_committed,
                "the saga {key} exists: {exists}; its row was committed: {is_committed}"
            );
        }
        Ok(sagas.values().filter(|is_committed| **is_committed).count())
    }
}

/// The operator corrects the row `id` whenever it is bad.
async fn repair(rows: Rows, id: i64, part: String) {
    loop {
        sleep(ROUNDS).await;
        rows.repair(id, &part);
    }
}
