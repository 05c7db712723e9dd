//! A faulty application: several of its processes use one transaction id, for the same content or for another one. Some
//! are late, and some abort the id. At most one content may be committed, and then at all of its participants.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::ensure;
use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;
use triumvir_client::{Client, CommitError, Mode, Outcome, TxnId, Value, add, draw_txn, put};

/// By how many milliseconds a process is behind the first one at most.
const BEHIND: [u64; 3] = [20, 500, 1500];
/// How old an id is at most when it is used. Some clusters forget sooner.
const AGE: [u64; 4] = [0, 0, 1000, 4000];
/// The pause before a participant that does not answer is read again.
const AGAIN: Duration = Duration::from_millis(300);

/// The application.
pub(crate) struct Twins {
    /// Each prefers another replica.
    clients: Vec<Client>,
    /// The addresses of the participants, by name.
    participants: BTreeMap<String, String>,
    /// Whether some transactions are in two-phase mode.
    both_modes: bool,
    sent: Vec<Sent>,
}

/// A value for each of some participants.
type Rows = BTreeMap<String, String>;

/// What was sent under one id.
struct Sent {
    txn: TxnId,
    contents: [Content; 2],
    /// Whether it is committed, as processes were told. With the number of the content, unless they sent only the id.
    told: BTreeSet<(Option<usize>, bool)>,
    /// What the participants have at the end.
    stored: Rows,
}

#[derive(Clone)]
struct Content {
    rows: Rows,
    mode: Mode,
    /// Whether its first participant refuses it.
    is_refused: bool,
}

impl Twins {
    pub(crate) fn new(
        clients: Vec<Client>,
        participants: BTreeMap<String, String>,
        both_modes: bool,
    ) -> Self {
        Self {
            clients,
            participants,
            both_modes,
            sent: Vec::new(),
        }
    }

    /// Uses `rate` ids in a second for this `time`.
    pub(crate) async fn send(&mut self, seed: u64, time: Duration, rate: u32) {
        let mut random = StdRng::seed_from_u64(seed);
        let all = (0..(time * rate).as_secs()).map(|_| StdRng::from_rng(&mut random));
        let all: Vec<_> = all.map(|random| self.send_one(random, time)).collect();
        self.sent = join_all(all).await;
    }

    async fn send_one(&self, mut random: StdRng, time: Duration) -> Sent {
        sleep(time.mul_f64(random.random())).await;
        let age = TxnId::at_millis(within(&mut random, &AGE)).as_u128();
        let txn = TxnId::from_u128(draw_txn().as_u128() - (age - TxnId::at_millis(0).as_u128()));
        let contents = self.contents(&mut random);
        let processes = (0..random.random_range(1..=3)).map(|process| {
            let number = random.random_bool(0.85).then_some(process % 2);
            let content = number.map(|number: usize| &contents[number]);
            let client = &self.clients[random.random_range(0..self.clients.len())];
            let behind = match process {
                0 => Duration::ZERO,
                _ => Duration::from_millis(within(&mut random, &BEHIND)),
            };
            async move {
                sleep(behind).await;
                let is_committed = match content {
                    Some(content) => content.commit(client, txn).await?,
                    None => client.abort(txn).await.ok()?.outcome? == Outcome::Committed,
                };
                Some((number, is_committed))
            }
        });
        let processes: Vec<_> = processes.collect();
        let told = join_all(processes).await.into_iter().flatten().collect();
        Sent {
            txn,
            contents,
            told,
            stored: Rows::new(),
        }
    }

    fn contents(&self, random: &mut StdRng) -> [Content; 2] {
        let [mut one, mut other] = ["one", "other"].map(|text| {
            let share = [0.4, 1.0][random.random_range(0..2)];
            let mut rows = Rows::new();
            while rows.is_empty() {
                let names = self.participants.keys();
                let names = names.filter(|_| random.random_bool(share));
                rows.extend(names.map(|name| (name.clone(), text.to_owned())));
            }
            Content {
                rows,
                mode: Mode::ThreePhase,
                is_refused: random.random_bool(0.25),
            }
        });
        if self.both_modes && random.random_bool(0.2) {
            other = one.clone();
            other.mode = Mode::TwoPhase;
        } else if one.rows.len() > 2 && random.random_bool(0.4) {
            // No participant knows both, so one can be prepared while the other is committed.
            let name = one.rows.pop_last().map(|(name, _)| name);
            other.rows = name.zip(Some("other".to_owned())).into_iter().collect();
            (one.is_refused, other.is_refused) = (true, false);
        }
        [one, other]
    }

    /// Reads what the participants have stored.
    ///
    /// A transaction whose client has given up can commit between the reads at two participants. By then all have
    /// prepared it, and reads wait for it. So this reads until nothing has changed.
    pub(crate) async fn read(&mut self) -> anyhow::Result<()> {
        let stored = |this: &Self| this.sent.iter().map(|sent| sent.stored.clone()).collect();
        loop {
            let before: Vec<_> = stored(self);
            self.read_once().await?;
            if stored(self) == before {
                return Ok(());
            }
        }
    }

    async fn read_once(&mut self) -> anyhow::Result<()> {
        let keys: Vec<_> = self.sent.iter().map(|sent| key(sent.txn)).collect();
        for (name, address) in self.participants.iter().filter(|_| !keys.is_empty()) {
            let reader = self.clients[0].kv(address)?;
            let values = loop {
                match reader.get(&keys).await {
                    Ok(values) => break values,
                    Err(_) => sleep(AGAIN).await,
                }
            };
            for (sent, value) in self.sent.iter_mut().zip(values) {
                let text = value.as_ref().and_then(Value::as_str);
                sent.stored.remove(name);
                sent.stored
                    .extend(text.map(|text| (name.clone(), text.to_owned())));
            }
        }
        Ok(())
    }

    /// Judges what was read, except at the participants that have `lost` their data.
    ///
    /// # Errors
    ///
    /// They have different contents, or not the one that a client was told.
    pub(crate) fn judge(&self, lost: &BTreeSet<String>) -> anyhow::Result<()> {
        let kept = |rows: &Rows| {
            let mut rows = rows.clone();
            rows.retain(|name, _| !lost.contains(name));
            rows
        };
        for sent in &self.sent {
            let (txn, told, stored) = (sent.txn, &sent.told, kept(&sent.stored));
            let explains_all = |committed: Option<usize>| {
                let rows = committed.map(|number| kept(&sent.contents[number].rows));
                let is_true = |&(number, answer): &(Option<usize>, bool)| {
                    answer == (committed.is_some() && number.or(committed) == committed)
                };
                rows.unwrap_or_default() == stored && told.iter().all(is_true)
            };
            ensure!(
                [None, Some(0), Some(1)].into_iter().any(explains_all),
                "participants have {stored:?} of {txn}, and clients were told (content, committed) {told:?}"
            );
        }
        Ok(())
    }
}

impl Content {
    /// Whether it is committed. `None` if the answer does not tell.
    async fn commit(&self, client: &Client, txn: TxnId) -> Option<bool> {
        let mut transaction = client.transaction().mode(self.mode).id(txn);
        for (number, (name, text)) in self.rows.iter().enumerate() {
            transaction = match number == 0 && self.is_refused {
                true => transaction.at(name, add(format!("{text}/{txn}"), -1).min(0)),
                false => transaction.at(name, put(key(txn), text.as_str())),
            };
        }
        match transaction.commit().await {
            Ok(_) => Some(true),
            Err(CommitError::Aborted { .. }) => Some(false),
            Err(_) => None,
        }
    }
}

/// A random number up to one of these.
fn within(random: &mut StdRng, highest: &[u64]) -> u64 {
    let highest = highest[random.random_range(0..highest.len())];
    random.random_range(0..=highest)
}

fn key(txn: TxnId) -> String {
    format!("twins/{txn}")
}
