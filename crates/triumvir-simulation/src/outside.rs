//! An application that prepares and commits at two outside resources, alone or beside a participant. Its instances die
//! and hang at every step. One recoverer for each resource finishes what they leave. In every seventh seed, the first
//! resource also has an adapter, and at the end only that. In every 14th, it has only the adapter, which starts late.

mod adapters;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;
use triumvir_client::{Applied, Client, Failure, TxnId, draw_txn};
use triumvir_wire::ids;
use triumvir_wire::v1::{self, Decision, OutsideVerdict};

use self::adapters::Adapters;

const NAMES: [&str; 2] = ["db@1", "jms@1"];
/// For how many milliseconds an instance or a recoverer hangs at most. Some clusters forget sooner.
const HANGS: [u64; 4] = [0, 20, 400, 3000];
/// After this time, an adapter that starts late finds its branches.
const LATE: Duration = Duration::from_secs(8);
const AGAIN: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, PartialEq, Debug)]
enum Branch {
    Prepared,
    Ended(Decision),
    /// It waits for an operator.
    Stuck(OutsideVerdict),
}

#[derive(Default, Debug)]
struct Transaction {
    branches: BTreeMap<&'static str, Branch>,
    told: Option<Decision>,
    /// Whether it has a part for the participant, and then whether that has stored it.
    stored: Option<bool>,
}

/// The application, and its resources.
pub(crate) struct Application {
    client: Client,
    /// Its name and address.
    participant: (String, String),
    /// The rule that is broken.
    broken: Option<String>,
    transactions: Mutex<BTreeMap<TxnId, Transaction>>,
}

impl Application {
    pub(crate) fn new(
        client: Client,
        participant: (String, String),
        broken: Option<String>,
    ) -> Self {
        Self {
            client,
            participant,
            broken,
            transactions: Mutex::default(),
        }
    }

    /// Begins `rate` transactions in a second for this `time`. Returns when nothing is prepared or owed.
    pub(crate) async fn run(
        self: &Arc<Self>,
        seed: u64,
        time: Duration,
        rate: u32,
    ) -> anyhow::Result<()> {
        let only_adapter = seed.is_multiple_of(14);
        let late = LATE * u32::from(only_adapter);
        let adapters = seed.is_multiple_of(7).then(|| Adapters::start(self, late));
        let mut random = StdRng::seed_from_u64(!seed);
        let mut next = || StdRng::from_rng(&mut random);
        let instances = (0..(time * rate).as_secs()).map(|_| self.transact(next(), time));
        let instances = join_all(instances.collect::<Vec<_>>());
        let recoverers = NAMES.map(|name| {
            let mut random = next();
            async move {
                if only_adapter && name == NAMES[0] {
                    return;
                }
                loop {
                    sleep(AGAIN).await;
                    let _ = self.recover(name, &mut random).await;
                }
            }
        });
        tokio::select! {
            biased;
            _ = instances => {}
            _ = join_all(recoverers) => {}
        }
        if let Some(adapters) = adapters {
            adapters.finish().await;
        }
        for name in NAMES {
            while self.recover(name, &mut random).await != Ok(true) {
                sleep(AGAIN).await;
            }
        }
        self.read().await
    }

    fn breaks(&self, rule: &str) -> bool {
        self.broken.as_deref() == Some(rule)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TxnId, Transaction>> {
        self.transactions.lock()
    }

    fn change<T>(&self, txn: TxnId, change: impl FnOnce(&mut Transaction) -> T) -> T {
        change(self.lock().entry(txn).or_default())
    }

    /// Returns whether the branch was prepared.
    fn finish(&self, txn: TxnId, name: &'static str, branch: Branch) -> bool {
        self.change(txn, |one| {
            let is_prepared = one.branches.get(name) == Some(&Branch::Prepared);
            one.branches.extend(is_prepared.then_some((name, branch)));
            is_prepared
        })
    }

    /// `None` if the instance dies, or does not learn the outcome.
    async fn transact(&self, mut random: StdRng, time: Duration) -> Option<()> {
        sleep(time.mul_f64(random.random())).await;
        let txn = draw_txn();
        for name in NAMES {
            self.change(txn, |one| one.branches.insert(name, Branch::Prepared));
            step(&mut random).await?;
        }
        let part = random.random_bool(0.5).then(|| v1::Part {
            participant: self.participant.0.clone(),
            payload: format!(
                r#"{{"operations":[{{"put":{{"key":"{}","value":1}}}}]}}"#,
                key(txn)
            )
            .into(),
        });
        self.change(txn, |one| one.stored = part.as_ref().map(|_| false));
        let commit = self.client.outside().commit(v1::OutsideCommitRequest {
            request: Some(v1::CommitRequest {
                txn: ids::txn_bytes(txn),
                parts: part.into_iter().collect(),
                ..v1::CommitRequest::default()
            }),
            outside: NAMES.map(String::from).into(),
        });
        let outcome = match commit.await {
            Ok(response) => response.outcome?.decision(),
            Err(failure) if failure.applied == Applied::NotApplied => Decision::Abort,
            Err(_) => return None,
        };
        self.change(txn, |one| one.told = Some(outcome));
        for name in NAMES {
            step(&mut random).await?;
            if self.finish(txn, name, Branch::Ended(outcome)) && outcome == Decision::Commit {
                step(&mut random).await?;
                self.confirm(name, vec![txn], false).await.ok()?;
            }
        }
        Some(())
    }

    async fn confirm(&self, name: &str, txns: Vec<TxnId>, absent: bool) -> Result<(), Failure> {
        let request = v1::ConfirmRequest {
            name: name.to_owned(),
            txns: txns.into_iter().map(ids::txn_bytes).collect(),
            absent,
            otherwise: String::new(),
        };
        self.client.outside().confirm(request).await
    }

    async fn owed(&self, name: &str) -> Result<Vec<TxnId>, Failure> {
        let owed = self.client.outside().owed(v1::OwedRequest {
            name: name.to_owned(),
            ..v1::OwedRequest::default()
        });
        let owed = owed.await?.txns;
        owed.iter().map(|txn| Ok(ids::txn("owed", txn)?)).collect()
    }

    /// The branches that have not ended.
    fn scan(&self, name: &str) -> BTreeMap<TxnId, Branch> {
        let all = self.lock();
        let own = all
            .iter()
            .filter_map(|(txn, one)| Some((*txn, *one.branches.get(name)?)));
        own.filter(|(_, branch)| !matches!(branch, Branch::Ended(_)))
            .collect()
    }

    /// One round of recovery. Returns whether nothing was left to do.
    async fn recover(&self, name: &'static str, random: &mut StdRng) -> Result<bool, Failure> {
        let early = self.breaks(crate::SCAN_FIRST).then(|| self.scan(name));
        sleep(hang(random)).await;
        let mut absent = self.owed(name).await?;
        let mut found = early.unwrap_or_else(|| self.scan(name));
        absent.retain(|txn| !found.contains_key(txn));
        found.retain(|_, branch| *branch == Branch::Prepared);
        let prepared: Vec<_> = found.into_keys().collect();
        let is_done = absent.is_empty() && prepared.is_empty();
        if !absent.is_empty() {
            self.confirm(name, absent, true).await?;
        }
        let resolved = self.client.outside().resolve(v1::ResolveRequest {
            name: name.to_owned(),
            txns: prepared.iter().copied().map(ids::txn_bytes).collect(),
            decide: random.random_bool(0.5),
            scan: None,
        });
        for (txn, verdict) in prepared.into_iter().zip(resolved.await?.verdicts()) {
            let branch = match verdict {
                OutsideVerdict::Commit => Branch::Ended(Decision::Commit),
                OutsideVerdict::Rollback => Branch::Ended(Decision::Abort),
                OutsideVerdict::Wait | OutsideVerdict::Unspecified => continue,
                OutsideVerdict::Confirmed | OutsideVerdict::Lost => Branch::Stuck(verdict),
            };
            self.finish(txn, name, branch);
        }
        Ok(is_done)
    }

    /// A read waits while the key is prepared.
    async fn read(&self) -> anyhow::Result<()> {
        let txns: Vec<_> = self.lock().keys().copied().collect();
        let keys: Vec<_> = txns.iter().copied().map(key).collect();
        let reader = self.client.kv(&self.participant.1)?;
        while !keys.is_empty() {
            let Ok(values) = reader.get(&keys).await else {
                sleep(AGAIN).await;
                continue;
            };
            for (txn, value) in txns.iter().zip(values) {
                self.change(*txn, |one| one.stored = one.stored.map(|_| value.is_some()));
            }
            break;
        }
        Ok(())
    }

    /// `has_lost` names the participants that have lost their data. Returns how many transactions are committed.
    ///
    /// # Errors
    ///
    /// A transaction has two outcomes, or needs an operator although the cluster was not restored.
    pub(crate) fn judge(
        &self,
        has_lost: impl Fn(&str) -> bool,
        is_restored: bool,
    ) -> anyhow::Result<usize> {
        let mut committed = 0;
        for (txn, one) in &*self.lock() {
            let has = |outcome| {
                let is_stored = one.stored == Some(outcome == Decision::Commit);
                one.branches
                    .values()
                    .any(|at| *at == Branch::Ended(outcome))
                    || one.told == Some(outcome)
                    || is_stored && !has_lost(&self.participant.0)
            };
            let is_split = has(Decision::Commit) && has(Decision::Abort);
            ensure!(!is_split, "outside resources disagree on {txn}: {one:?}");
            let is_excused = |verdict| is_restored && verdict == OutsideVerdict::Lost;
            let mut branches = one.branches.values();
            let is_stuck = branches.any(|at| matches!(at, Branch::Stuck(why) if !is_excused(*why)));
            ensure!(!is_stuck, "{txn} needs an operator: {one:?}");
            committed += usize::from(has(Decision::Commit));
        }
        Ok(committed)
    }
}

fn hang(random: &mut StdRng) -> Duration {
    let longest = HANGS[random.random_range(0..HANGS.len())];
    Duration::from_millis(random.random_range(0..=longest))
}

/// Between two steps, an instance may hang or die.
async fn step(random: &mut StdRng) -> Option<()> {
    if random.random_bool(0.2) {
        sleep(hang(random)).await;
    }
    random.random_bool(0.9).then_some(())
}

fn key(txn: TxnId) -> String {
    format!("outside/{txn}")
}
