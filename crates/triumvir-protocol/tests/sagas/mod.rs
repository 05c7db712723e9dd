//! The table of sagas under records in any order, and exact times. The model checks the rules.

mod limits;
mod policies;
mod random;
mod sentences;
mod shelf;
mod stuck;
mod times;

use std::convert::Infallible;
use std::sync::Arc;

use triumvir_protocol::sagas::*;
use triumvir_protocol::{Decisions, Effect, Record, TxnId};

const HOUR: u64 = 3600 * 1000;
const WEEK: u64 = 7 * 24 * HOUR;
const TIMEOUT: u64 = 10_000;

/// The table that a replica builds from a snapshot of `table`.
fn rebuilt(table: &Sagas) -> Sagas {
    let open = table.all().iter().filter(|(_, saga)| saga.ended.is_none());
    let names = open.map(|(name, _)| name).chain(table.ended());
    let sagas = names.map(|name| Ok((name.clone(), Saga::clone(&table.all()[name]))));
    let Ok(mut rebuilt) = Sagas::restore::<Infallible>(table.now(), sagas, table.tombstones());
    let (kinds, (shadowed, failed_bytes)) = (table.kinds().iter(), table.shadows());
    let parked = kinds.clone().map(|(name, kind)| (&**name, kind.parked));
    rebuilt.restore_parked(parked, (shadowed.clone(), failed_bytes));
    for (name, kind) in kinds {
        rebuilt.count(name, |counts| *counts = kind.counts);
        rebuilt.trails_mut(name).unwrap().clone_from(&kind.trails);
    }
    for (kind, declared) in table.declared() {
        for (plan, keep) in &declared.0 {
            rebuilt.declare(kind.clone(), plan.clone(), Some(*keep));
        }
    }
    rebuilt
}

fn name(key: usize) -> SagaName {
    SagaName(format!("kind{}/{key}", key % 2).into())
}

fn start(key: usize, input: &str) -> SagaRecord {
    let (name, input, txn) = (name(key), input.into(), None);
    SagaRecord::Start { name, input, txn }
}

/// A log with the saga 0, which was started at the time 0.
struct Log {
    state: Decisions,
    plan: Arc<Plan>,
    by: Option<Claimant>,
    now: u64,
    /// The last claim.
    txn: TxnId,
}

impl Log {
    fn new(steps: &[Step], within: Option<u64>) -> Self {
        let (state, txn, steps) = (Decisions::default(), TxnId::default(), steps.into());
        let mut log = Self {
            state,
            plan: Arc::new(Plan {
                steps,
                within,
                ..Plan::default()
            }),
            by: None,
            now: 0,
            txn,
        };
        log.apply(start(0, "1"));
        log
    }

    fn apply(&mut self, record: SagaRecord) -> Effect {
        self.state.apply(1, Record::Saga(self.now, record))
    }

    fn saga(&self) -> &Saga {
        self.state.sagas().get(&name(0)).expect("started")
    }

    fn tick(&mut self, now: u64) -> &Saga {
        self.now = now;
        self.apply(SagaRecord::Tick);
        self.saga()
    }

    /// Returns the time for the attempt, if there is one.
    fn claim(&mut self) -> Option<u64> {
        let offer = self
            .saga()
            .need()?
            .map_or(Offer::Plan(self.plan.clone()), Offer::Task);
        self.txn = self.txn.after();
        self.apply(SagaRecord::Claim {
            name: name(0),
            txn: self.txn,
            offer,
            timeout: TIMEOUT,
            by: self.by.clone(),
        });
        Some(self.saga().attempt.as_ref()?.until - self.now)
    }

    fn commit(&mut self) {
        self.commit_with(Then::default());
    }

    fn commit_with(&mut self, then: Then) {
        let (txn, digest, value) = (self.txn, None, NO_VALUE.into());
        assert_eq!(
            self.apply(SagaRecord::Result {
                txn,
                digest,
                value,
                then
            }),
            Effect::Saga(Ok(Some(txn)))
        );
    }

    fn release(&mut self, how: fn(Arc<str>) -> Release) {
        self.apply(SagaRecord::Release(self.txn, how("why".into()), None));
    }
}

fn two(kind: StepKind) -> [Step; 2] {
    ["a", "b"].map(|name| Step::new(name, kind))
}
