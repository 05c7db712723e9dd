//! All sagas, with their indexes. Every replica keeps the indexes, so a new leader has nothing to build.

mod ended;
mod parking;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

pub use self::ended::Tombstone;
use self::parking::Parked;
pub use self::parking::{Parking, Shelf};
use super::{Declared, Need, Plan, Saga, SagaName, SagaState, Schedule, Trails};
use crate::TxnId;

/// How many ended sagas stay whole.
const WHOLE_MAX: usize = 10_000;
/// How many bytes the failed attempts of all open sagas may have. Beyond that, each keeps only its last one.
const FAILED_BYTES_MAX: usize = 32 << 20;
/// For how long a marker is kept after its local step: a week.
const MARKERS_KEPT_FOR: u64 = 7 * 24 * 3600 * 1000;

/// What the log says about sagas. A copy shares the sagas themselves.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Sagas {
    /// The time in the last record about sagas.
    pub(crate) now: u64,
    all: BTreeMap<SagaName, Arc<Saga>>,
    kinds: BTreeMap<Arc<str>, Kind>,
    /// Equal plans are one allocation. The value counts the sagas that have the plan.
    plans: BTreeMap<Arc<Plan>, usize>,
    attempts: BTreeMap<TxnId, SagaName>,
    starts: BTreeMap<TxnId, BTreeSet<SagaName>>,
    /// The sagas that have signals which wait for each transaction.
    signalled: BTreeMap<TxnId, BTreeSet<SagaName>>,
    timers: BTreeSet<(u64, SagaName)>,
    /// The ended sagas in `all`, oldest first.
    ended: VecDeque<SagaName>,
    tombstones: BTreeMap<u128, Tombstone>,
    /// The keys of `tombstones`, oldest first.
    buried: VecDeque<u128>,
    open_bytes: usize,
    failed_bytes: usize,
    /// By kind. No entry is empty.
    declared: BTreeMap<Arc<str>, Arc<Declared>>,
    schedules: BTreeMap<SagaName, Schedule>,
    /// The sagas that are only on disk. Of the indexes, only the numbers of each kind and `failed_bytes` include them.
    parked: Parked,
    /// Whether no saga is forgotten for its age. That is not in the log, so only a test server, which is alone, may set it.
    #[doc(hidden)]
    pub keeps_ended: bool,
}

/// The sagas of one kind. It is dropped with the last whole one.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Kind {
    /// How many whole sagas are in each state. No entry is zero.
    pub states: BTreeMap<SagaState, usize>,
    /// How many of them have failed [`Kind::FAILING`] times in a row, and are still retried.
    pub failing: usize,
    /// The sagas that wait for a worker, by their [need](Saga::need), oldest first. No entry is empty.
    pub queues: BTreeMap<Need, BTreeSet<(u64, SagaName)>>,
    /// How many open ones have [unheard](Saga::unheard) signals.
    pub unheard: usize,
    /// Those that need the markers of local steps, and since when.
    pub marked: BTreeSet<(u64, SagaName)>,
    /// What has happened so far.
    pub counts: Counts,
    /// How many of the waiting ones are only on disk.
    pub parked: usize,
    /// How many attempts are out for each step. No entry is zero.
    pub busy: BTreeMap<Arc<str>, usize>,
    /// The bytes of the data of the open ones that are in memory.
    #[doc(hidden)]
    pub bytes: usize,
    /// What their steps have done.
    #[doc(hidden)]
    pub trails: Arc<Trails>,
}

/// Events, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Counts {
    /// Sagas that were done.
    pub done: u64,
    /// Sagas that were undone.
    pub undone: u64,
    /// Sagas that were terminated.
    pub terminated: u64,
    /// Attempts that have committed.
    pub committed: u64,
    /// Attempts that were refused.
    pub refused: u64,
    /// Attempts that have failed.
    pub failed: u64,
}

impl Kind {
    /// After so many failures in a row, a saga counts as failing.
    pub const FAILING: u32 = 5;

    /// How many sagas have not ended.
    pub fn open(&self) -> usize {
        self.states
            .range(..SagaState::Done)
            .map(|(_, count)| count)
            .sum()
    }
}

impl Sagas {
    /// The time in the last record about sagas.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// The open sagas that are in memory, and those that ended last.
    pub fn all(&self) -> &BTreeMap<SagaName, Arc<Saga>> {
        &self.all
    }

    /// One of them. Only a waiting saga can be missing here: see [`Sagas::find`].
    pub fn get(&self, name: &SagaName) -> Option<&Saga> {
        self.all.get(name).map(Arc::as_ref)
    }

    /// The ended sagas that are whole, oldest first.
    pub fn ended(&self) -> &VecDeque<SagaName> {
        &self.ended
    }

    /// By name.
    pub fn kinds(&self) -> &BTreeMap<Arc<str>, Kind> {
        &self.kinds
    }

    /// The plans in use, in ascending order.
    pub fn plans(&self) -> impl Iterator<Item = &Arc<Plan>> {
        self.plans.keys()
    }

    /// The plans that workers have declared, by kind.
    pub fn declared(&self) -> &BTreeMap<Arc<str>, Arc<Declared>> {
        &self.declared
    }

    /// Those of one kind.
    pub fn declared_for(&self, kind: &str) -> &Declared {
        static NONE: Declared = Declared(BTreeMap::new());
        self.declared.get(kind).map_or(&NONE, Arc::as_ref)
    }

    /// The trails of one kind.
    #[doc(hidden)]
    pub fn trails_for(&self, kind: &str) -> &Trails {
        static NONE: Trails = Trails(Vec::new());
        self.kinds.get(kind).map_or(&NONE, |kind| &kind.trails)
    }

    /// The same, if the kind has sagas.
    #[doc(hidden)]
    pub fn trails_mut(&mut self, kind: &str) -> Option<&mut Trails> {
        Some(Arc::make_mut(&mut self.kinds.get_mut(kind)?.trails))
    }

    /// Adds a plan, or with `None` removes it. `keep` is never taken back.
    pub fn declare(&mut self, kind: Arc<str>, plan: Arc<Plan>, keep: Option<bool>) {
        update(&mut self.declared, kind, |declared| {
            let plans = &mut Arc::make_mut(declared).0;
            match keep {
                Some(keep) => *plans.entry(plan).or_default() |= keep,
                None => _ = plans.remove(&plan),
            }
        });
    }

    /// The schedules, by name.
    #[doc(hidden)]
    pub fn schedules(&self) -> &BTreeMap<SagaName, Schedule> {
        &self.schedules
    }

    /// Sets or removes one.
    #[doc(hidden)]
    pub fn schedule(&mut self, name: SagaName, schedule: Option<Schedule>) {
        match schedule {
            Some(schedule) => self.schedules.insert(name, schedule),
            None => self.schedules.remove(&name),
        };
    }

    /// No saga of this kind needs a marker from before this time.
    pub fn markers_expired_before(&self, kind: &str, now: u64) -> u64 {
        let oldest = self.kinds.get(kind).and_then(|kind| kind.marked.first());
        let since = oldest.map_or(now, |(since, _)| now.min(*since));
        since.saturating_sub(MARKERS_KEPT_FOR)
    }

    pub(crate) fn has_room_for_failures(&self) -> bool {
        self.failed_bytes < FAILED_BYTES_MAX
    }

    /// The attempts that are out.
    pub fn attempts(&self) -> &BTreeMap<TxnId, SagaName> {
        &self.attempts
    }

    /// The transactions that start sagas, and have not ended.
    pub fn starts(&self) -> &BTreeMap<TxnId, BTreeSet<SagaName>> {
        &self.starts
    }

    /// The transactions that signal sagas, and have not ended.
    #[doc(hidden)]
    pub fn signalled(&self) -> &BTreeMap<TxnId, BTreeSet<SagaName>> {
        &self.signalled
    }

    /// The saga whose attempt `txn` is.
    pub fn attempted(&self, txn: TxnId) -> Option<&Saga> {
        self.get(self.attempts.get(&txn)?)
    }

    /// Whether a saga depends on `txn`.
    pub fn is_bound(&self, txn: TxnId) -> bool {
        self.attempts.contains_key(&txn)
            || self.starts.contains_key(&txn)
            || self.signalled.contains_key(&txn)
    }

    /// How many sagas have not ended.
    pub fn open(&self) -> usize {
        self.all.len() - self.ended.len() + self.parked()
    }

    /// The bytes of the inputs, results and signals of those that are in memory.
    pub fn open_bytes(&self) -> usize {
        self.open_bytes
    }

    /// The sagas in memory whose time has come.
    pub fn due(&self, now: u64) -> impl Iterator<Item = &SagaName> {
        self.timers
            .iter()
            .take_while(move |(at, _)| *at <= now)
            .map(|(_, name)| name)
    }

    /// Rebuilds the table from a snapshot. Ended sagas and tombstones come oldest first. The caller adds the rest.
    pub fn restore<E>(
        now: u64,
        sagas: impl Iterator<Item = Result<(SagaName, Saga), E>>,
        tombstones: impl Iterator<Item = (u128, Tombstone)>,
    ) -> Result<Self, E> {
        let mut table = Self {
            now,
            ..Self::default()
        };
        tombstones.for_each(|(name, tombstone)| table.bury(name, tombstone));
        for saga in sagas {
            let (name, saga) = saga?;
            table.put(&name, Some(saga));
        }
        Ok(table)
    }

    /// Changes the counts of a kind that has sagas.
    #[doc(hidden)]
    pub fn count(&mut self, kind: &str, count: impl FnOnce(&mut Counts)) {
        if let Some(kind) = self.kinds.get_mut(kind) {
            count(&mut kind.counts);
        }
    }

    /// Adds, replaces or removes a saga that is not parked.
    pub(crate) fn put(&mut self, name: &SagaName, new: Option<Saga>) {
        let (name, old) = match self.all.remove_entry(name) {
            Some((name, old)) => (name, Some(old)),
            None => (name.clone(), None),
        };
        if let Some(old) = &old {
            self.index(&name, old, false);
        }
        let Some(mut new) = new else {
            if self
                .kinds
                .get(name.kind())
                .is_some_and(|kind| kind.states.is_empty())
            {
                self.kinds.remove(name.kind());
            }
            return;
        };
        if let Some((plan, _)) = new
            .plan
            .as_ref()
            .and_then(|plan| self.plans.get_key_value(plan))
        {
            new.plan = Some(plan.clone());
        }
        self.index(&name, &new, true);
        if new.ended.is_some() && old.is_none_or(|old| old.ended.is_none()) {
            self.ended.push_back(name.clone());
            self.count(name.kind(), |counts| match new.state() {
                SagaState::Terminated => counts.terminated += 1,
                SagaState::Undone => counts.undone += 1,
                _ => counts.done += 1,
            });
        }
        self.all.insert(name, Arc::new(new));
        if self.ended.len() > WHOLE_MAX {
            self.make_room();
        }
    }

    /// Adds the saga to every index, or removes it.
    fn index(&mut self, name: &SagaName, saga: &Saga, add: bool) {
        let change = |sum: &mut usize, by: usize| *sum = if add { *sum + by } else { *sum - by };
        let kind = self.kinds.entry(name.kind().into()).or_default();
        update(&mut kind.states, saga.state(), |count| change(count, 1));
        if saga.ended.is_none() {
            let is_failing = saga.step.failures >= Kind::FAILING && saga.stuck.is_none();
            change(&mut kind.failing, is_failing.into());
            change(&mut kind.unheard, saga.unheard().next().is_some().into());
            let bytes = saga.held_bytes();
            change(&mut self.open_bytes, bytes);
            change(&mut kind.bytes, bytes);
            change(&mut self.failed_bytes, saga.failed_bytes());
        }
        if let Some(since) = saga.needs_markers_since() {
            toggle(&mut kind.marked, (since, name.clone()), add);
        }
        if let Some(need) = saga.whole_need() {
            // A retry queues behind what has waited meanwhile, so that failing sagas cannot keep all workers busy.
            // The same holds for a loop.
            let since = if saga.step.failures > 0 || saga.path.repeats > 0 || saga.step.postponed {
                saga.step.due
            } else {
                saga.started
            };
            update(&mut kind.queues, need, |queue| {
                toggle(queue, (since, name.clone()), add)
            });
        }
        if let Some(step) = saga.attempt.as_ref().and_then(|_| saga.current()) {
            update(&mut kind.busy, step.name.clone(), |count| change(count, 1));
        }
        for sender in saga.mailbox.senders() {
            update(&mut self.signalled, sender.txn, |names| {
                toggle(names, name.clone(), add)
            });
        }
        if let Some(plan) = &saga.plan {
            update(&mut self.plans, plan.clone(), |count| change(count, 1));
        }
        if let Some(at) = saga.timer() {
            toggle(&mut self.timers, (at, name.clone()), add);
        }
        if let Some(start) = saga.starting {
            update(&mut self.starts, start.txn, |names| {
                toggle(names, name.clone(), add)
            });
        }
        match &saga.attempt {
            Some(attempt) if add => _ = self.attempts.insert(attempt.binding.txn, name.clone()),
            Some(attempt) => _ = self.attempts.remove(&attempt.binding.txn),
            None => {}
        }
    }
}

/// Changes an entry of a map that has no entry with the default value.
fn update<K: Ord, V: Default + PartialEq>(
    map: &mut BTreeMap<K, V>,
    key: K,
    change: impl FnOnce(&mut V),
) {
    let mut value = map.remove(&key).unwrap_or_default();
    change(&mut value);
    if value != V::default() {
        map.insert(key, value);
    }
}

fn toggle<T: Ord>(set: &mut BTreeSet<T>, item: T, add: bool) {
    match add {
        true => set.insert(item),
        false => set.remove(&item),
    };
}
