//! The sagas of a run. Each is an order: `reserve`, the call `charge`, `pack`, the wait `approved`, and `ship`. A step or
//! its compensation appends to the saga's list at two participants, so it shows if one runs twice. Some
//! are [tours](tour) instead, and others run under [deploys](releases).

mod customer;
mod operator;
mod releases;
mod tour;
mod worker;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use triumvir_client::{Code, Failure, Part, TxnId};
use triumvir_wire::sagas::state_word;

use crate::command::RunArgs;
use crate::history::{EFFECTS, Record, Recorder, Saga};
use crate::store::Store;
use crate::target::Target;
use crate::until::Until;

/// How many customers there are at most. Each has one saga at a time. Each kind has as many workers, and one more.
const CUSTOMERS_MAX: u32 = 8;
/// How long after the last transaction a saga may still be open.
const REST_MAX: Duration = Duration::from_secs(120);
/// The pause before a call is retried.
const AGAIN: Duration = Duration::from_millis(300);

/// The customers, the workers and the operator.
#[derive(Debug)]
pub(crate) struct Sagas<'a> {
    target: &'a Target,
    store: &'a Store,
    /// Each run has a kind of its own.
    kind: String,
    orders: Mutex<BTreeMap<String, Order>>,
}

#[derive(Default, Debug)]
struct Order {
    saga: Saga,
    first_attempt: Option<TxnId>,
}

/// Whether the cluster has sagas.
///
/// # Errors
///
/// It is too old, for example.
pub(crate) async fn check_available(target: &Target) -> Result<(), Failure> {
    match target.client.sagas().describe("chaos/none").await {
        Err(failure) if failure.code != Code::UnknownSaga => Err(failure),
        _ => Ok(()),
    }
}

impl<'a> Sagas<'a> {
    /// The sagas of the run with this name.
    pub(crate) fn new(target: &'a Target, store: &'a Store, run: &str) -> Self {
        Self {
            target,
            store,
            kind: format!("chaos-{run}"),
            orders: Mutex::default(),
        }
    }

    /// Starts sagas until `until`, and works until all have ended. Closes a restore only on a cluster of the run's own.
    pub(crate) async fn run(&self, seed: u64, args: &RunArgs, until: &Until) {
        let mut rng = StdRng::seed_from_u64(seed.rotate_left(32));
        let mut next = || StdRng::from_rng(&mut rng);
        let count = (args.rate / 2).clamp(1, CUSTOMERS_MAX);
        let (all_started, all_ended) = (CancellationToken::new(), CancellationToken::new());
        let customers = join_all((0..count).map(|_| self.customer(next(), until)));
        let plans = [self.order_plan(), self.tour_plan()].into_iter();
        let plans = plans.flat_map(|plan| std::iter::repeat_n(plan, count as usize + 1));
        let workers = join_all(plans.map(|plan| self.worker(plan, next(), &all_ended)));
        let releases = releases::draw(&mut next());
        let versions = if next().random() { [1, 2] } else { [0, 0] };
        let is_canary: bool = next().random();
        let both = releases.iter().zip(versions).zip([!is_canary, is_canary]);
        let deploys = join_all(
            both.map(|(release, leaves)| self.deploy(release, leaves, next(), until, &all_ended)),
        );
        let customers = async {
            tokio::join!(customers, self.start_under_deploys(&releases, until));
            all_started.cancel();
        };
        let operator = async {
            self.operator(&all_started, args.local).await;
            all_ended.cancel();
        };
        let too_late = async {
            until.reached().await;
            // If most clocks are set back, waits and attempts last that much longer.
            sleep(REST_MAX * (1 + u32::from(args.beyond_majority))).await;
        };
        tokio::select! {
            biased;
            _ = async { tokio::join!(customers, workers, deploys, operator) } => {}
            () = too_late => {}
        }
    }

    /// Records all sagas with their present states.
    pub(crate) async fn record(&self, recorder: &Recorder) {
        let client = &self.target.client;
        let mut orders = std::mem::take(&mut *self.orders());
        for (
            name,
            Order {
                saga,
                first_attempt,
            },
        ) in &mut orders
        {
            match timeout(REST_MAX, insist(|| client.sagas().describe(name))).await {
                Ok(Ok(found)) => {
                    saga.state = Some(state_word(found.state()).to_owned());
                    let steps = found.timeline.into_iter().map(|event| event.step);
                    saga.path = steps.filter(|_| !saga.releases.is_empty()).collect();
                    saga.started_again =
                        first_attempt.is_some_and(|txn| txn.millis() < found.started_millis);
                }
                Ok(Err(failure)) if failure.code == Code::UnknownSaga => saga.state = None,
                _ => break,
            }
        }
        // All replicas of a restored cluster have new ids.
        let replicas = client.status().await.into_iter();
        let lowest = replicas
            .filter_map(|one| Some(one.status.ok()?.replica))
            .min();
        let restored = lowest > self.target.replicas.keys().max().copied();
        for Order { saga, .. } in orders.into_values() {
            recorder.write(&Record::Saga(Saga { restored, ..saga }));
        }
    }

    fn orders(&self) -> MutexGuard<'_, BTreeMap<String, Order>> {
        self.orders.lock()
    }

    fn order<T>(&self, name: &str, change: impl FnOnce(&mut Order) -> T) -> T {
        change(self.orders().entry(name.to_owned()).or_default())
    }

    /// The parts that append `effect` to both lists of a saga.
    async fn append(&self, name: &str, effect: &str) -> anyhow::Result<Vec<(String, Part)>> {
        let element = EFFECTS.iter().take_while(|one| **one != effect).count();
        self.append_element(name, element).await
    }

    async fn append_element(
        &self,
        name: &str,
        element: usize,
    ) -> anyhow::Result<Vec<(String, Part)>> {
        let mut parts = Vec::new();
        for at in self.order(name, |order| order.saga.at.clone()) {
            let part = self.store.append(&at, name, element as u64).await?;
            parts.push((at, part));
        }
        Ok(parts)
    }

    /// Commits `parts` as an ordinary transaction. Returns whether that was acknowledged.
    async fn commit(&self, txn: TxnId, parts: Vec<(String, Part)>) -> bool {
        let empty = self.target.client.transaction().id(txn);
        let all = parts
            .into_iter()
            .fold(empty, |all, (at, part)| all.at(at, part));
        all.commit().await.is_ok()
    }
}

/// The name of what a step or its compensation does.
fn effect(step: &str, undo: bool) -> String {
    format!("{}{step}", if undo { "undo " } else { "" })
}

/// Retries a call until the cluster answers it.
async fn insist<T, F: Future<Output = Result<T, Failure>>>(
    call: impl Fn() -> F,
) -> Result<T, Failure> {
    loop {
        match call().await {
            Err(failure) if failure.is_retryable() => sleep(AGAIN).await,
            answer => return answer,
        }
    }
}
