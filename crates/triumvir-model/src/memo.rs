//! Caches the results of the state machines. Each result depends only on a party's state and an
//! event, and the checker needs the same result in many states of the whole system.

use std::hash::Hash;
use std::sync::Arc;

use dashmap::DashMap;
use foldhash::quality::FixedState;
use triumvir_protocol::invariants::{History, Violation};
use triumvir_protocol::{Decisions, Record};

use crate::leader::LeaderStep;
use crate::participant::ParticipantStep;
use crate::shared::{Shared, hash};
use crate::state::ScheduleResult;

type Table<T> = DashMap<u64, T, FixedState>;
type Observed = (Shared<History>, Vec<Violation>);

/// One table for each kind of computation. Entries are never removed.
#[derive(Debug, Default)]
pub(crate) struct Memo {
    participants: Table<Arc<ParticipantStep>>,
    leaders: Table<Arc<LeaderStep>>,
    logs: Table<Shared<Decisions>>,
    observations: Table<Arc<Observed>>,
    /// Stores each history only once, because histories are large and many observations lead to the
    /// same one.
    histories: Table<Shared<History>>,
    schedules: Table<ScheduleResult>,
}

fn recall<T: Clone>(table: &Table<T>, key: u64, compute: impl FnOnce() -> T) -> T {
    if let Some(known) = table.get(&key) {
        return known.clone();
    }
    // Do not hold a lock of the table here, because `compute` can panic or take long.
    let value = compute();
    table.insert(key, value.clone());
    value
}

impl Memo {
    pub(crate) fn participant(
        &self,
        key: &impl Hash,
        compute: impl FnOnce() -> ParticipantStep,
    ) -> Arc<ParticipantStep> {
        recall(&self.participants, hash(key), || Arc::new(compute()))
    }

    pub(crate) fn leader(
        &self,
        key: &impl Hash,
        compute: impl FnOnce() -> LeaderStep,
    ) -> Arc<LeaderStep> {
        recall(&self.leaders, hash(key), || Arc::new(compute()))
    }

    /// The replicated state after `record`.
    pub(crate) fn applied(
        &self,
        before: &Shared<Decisions>,
        index: u64,
        record: &Shared<Record>,
    ) -> Shared<Decisions> {
        recall(&self.logs, hash(&(before, index, record)), || {
            let mut after = (**before).clone();
            after.apply(index, (**record).clone());
            Shared::new(after)
        })
    }

    pub(crate) fn observe(&self, key: u64, compute: impl FnOnce() -> Observed) -> Arc<Observed> {
        recall(&self.observations, key, || {
            let (history, broken) = compute();
            let history = recall(&self.histories, history.hash(), || history);
            Arc::new((history, broken))
        })
    }

    pub(crate) fn schedule(
        &self,
        key: u64,
        compute: impl FnOnce() -> ScheduleResult,
    ) -> ScheduleResult {
        recall(&self.schedules, key, compute)
    }
}
