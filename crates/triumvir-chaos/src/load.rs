//! The clients of a run. Each sends one transaction after the other, and records how it ended.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{MissedTickBehavior, interval, sleep};
use triumvir_client::{TxnId, draw_txn};

use crate::application::Application;
use crate::history::{Answer, Operation, Record, Recorder};
use crate::store::Store;
use crate::until::Until;
use crate::workload::Workloads;

/// The number of clients.
const CLIENTS: u32 = 16;

/// How long a client waits if a participant cannot be read, or new lists cannot be created.
const PAUSE: Duration = Duration::from_millis(100);

/// The clients of a run.
#[derive(Debug)]
pub(crate) struct Load<'a> {
    pub(crate) store: &'a Store,
    pub(crate) workloads: &'a Workloads,
    pub(crate) recorder: &'a Recorder,
    pub(crate) seed: u64,
    /// How many transactions all clients send in a second, at most.
    pub(crate) rate: u32,
    /// The URLs of the databases, if half of the clients are to be applications.
    pub(crate) databases: BTreeMap<String, String>,
}

/// The ids of transactions.
#[derive(Default, Debug)]
pub(crate) struct Sent {
    /// All that were sent.
    pub(crate) transactions: Vec<TxnId>,
    /// Those whose outcome their client does not know.
    pub(crate) unknown: Vec<TxnId>,
}

impl Load<'_> {
    /// Runs all clients until `until`, and waits for their last transactions.
    pub(crate) async fn run(&self, until: &Until) -> Sent {
        let mut generation = 0;
        self.replace_lists(&mut generation).await;
        let lists = async {
            while !until.is_reached() {
                sleep(PAUSE).await;
                self.replace_lists(&mut generation).await;
            }
        };
        let clients = join_all((0..CLIENTS).map(|number| self.client(number, until)));
        let (sent, ()) = tokio::join!(clients, lists);
        sent.into_iter().fold(Sent::default(), |mut all, sent| {
            all.transactions.extend(sent.transactions);
            all.unknown.extend(sent.unknown);
            all
        })
    }

    async fn client(&self, number: u32, until: &Until) -> Sent {
        let mut rng = StdRng::seed_from_u64(self.seed.wrapping_add(u64::from(number)));
        let mut pace = interval(Duration::from_secs(1) * CLIENTS / self.rate);
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Spreads the clients over the first interval.
        sleep(pace.period().mul_f64(rng.random())).await;
        let mut sent = Sent::default();
        let is_application = !self.databases.is_empty() && number % 2 == 1;
        let mut application = is_application.then(|| {
            Application::new(
                self.store,
                &self.databases,
                StdRng::seed_from_u64(rng.random()),
            )
        });
        let databases: Vec<_> = self.databases.keys().cloned().collect();
        while !until.is_reached() {
            pace.tick().await;
            let (workload, steps) = match is_application {
                true => self.workloads.next_among(&mut rng, &databases),
                false => self.workloads.next(&mut rng),
            };
            let (txn, at) = (draw_txn(), self.recorder.now());
            let ended = match &mut application {
                Some(application) => application.commit(&steps).await,
                None => self
                    .store
                    .commit(txn, &steps)
                    .await
                    .map(|answer| (txn, answer)),
            };
            let Some((txn, answer)) = ended else {
                sleep(PAUSE).await;
                continue;
            };
            sent.transactions.push(txn);
            if let Answer::Unknown(_) = answer {
                sent.unknown.push(txn);
            }
            self.recorder.operation(Operation {
                txn: txn.to_string(),
                workload,
                sent: at,
                answered: self.recorder.now(),
                steps,
                answer,
            });
        }
        if let Some(application) = application {
            self.recorder.write(&Record::Carried(application.counts));
        }
        sent
    }

    /// Creates new lists if the old ones are long. Never uses a number twice: if the outcome is
    /// unknown, the lists may be created later.
    async fn replace_lists(&self, generation: &mut u64) {
        if self.workloads.are_lists_long() {
            *generation += 1;
            let lists = Workloads::lists(*generation);
            if self.store.create_lists(&lists).await.is_ok() {
                self.workloads.use_lists(*generation);
            }
        }
    }
}
