//! What stays of ended sagas, and for how long.

use std::collections::VecDeque;

use super::Sagas;
use crate::Rules;
use crate::sagas::{Saga, SagaName, hash};

/// How many tombstones there are at most.
const TOMBSTONES_MAX: usize = 1_000_000;
/// For how long an ended saga is known: a week.
const KEPT_FOR: u64 = 7 * 24 * 3600 * 1000;

/// What stays of an ended saga, so that a repeated start finds it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Tombstone {
    /// A hash of its input.
    pub input: u64,
    /// When it ended.
    pub ended: u64,
    /// Whether it was undone.
    pub undone: bool,
    /// Whether it was terminated.
    pub terminated: bool,
}

impl Tombstone {
    fn of(saga: &Saga) -> Self {
        // A successor's start can be ahead of the clock. It has had a signal.
        let started = saga.mailbox.seen.first().map(|_| saga.started);
        Self {
            input: hash(&saga.input) as u64,
            ended: saga.ended.max(started).unwrap_or_default(),
            undone: saga.path.back,
            terminated: saga.terminated,
        }
    }

    /// Whether the saga was started with `input`.
    pub fn has_input(&self, input: &str) -> bool {
        self.input == hash(input) as u64
    }
}

/// The key of a signal's tombstone. No saga has a control character in its name.
fn signal_key(name: &SagaName, id: u64) -> u128 {
    hash(&format!("{name}\n{id}"))
}

impl Sagas {
    /// What stays of a saga that is no longer whole.
    pub fn tombstone(&self, name: &SagaName) -> Option<&Tombstone> {
        self.tombstones.get(&hash(&name.0))
    }

    /// All tombstones with the hashes of their names, oldest first.
    pub fn tombstones(&self) -> impl Iterator<Item = (u128, Tombstone)> {
        self.buried
            .iter()
            .filter_map(|name| Some((*name, *self.tombstones.get(name)?)))
    }

    /// Whether a Tick record would forget a saga.
    pub fn has_expired(&self, now: u64) -> bool {
        let buried = self.tombstones().next().map(|(_, oldest)| oldest.ended);
        let whole = || self.get(self.ended.front()?)?.ended;
        buried
            .or_else(whole)
            .is_some_and(|ended| !self.keeps_ended && ended.saturating_add(KEPT_FOR) <= now)
    }

    /// No saga that has ended after this time is forgotten.
    #[doc(hidden)]
    pub fn known_since(&self, now: u64) -> u64 {
        // Successors take tombstones away, so their number can be below the limit although it was reached.
        let may_have_overflowed = self.buried.len() > TOMBSTONES_MAX / 2;
        let oldest = self.tombstones().next().filter(|_| may_have_overflowed);
        let oldest = oldest.map_or(0, |(_, oldest)| oldest.ended);
        oldest.max(now.saturating_sub(KEPT_FOR))
    }

    /// Whether a whole saga is that old. The tombstone of an erased one can be younger.
    #[doc(hidden)]
    pub fn has_expired_whole(&self, now: u64) -> bool {
        let ended = self.ended.front().and_then(|name| self.get(name)?.ended);
        ended.is_some_and(|ended| !self.keeps_ended && ended.saturating_add(KEPT_FOR) <= now)
    }

    /// Leaves only the tombstone of this ended saga.
    pub(crate) fn erase(&mut self, name: SagaName) {
        remove_last(&mut self.ended, &name);
        self.ended.push_front(name);
        self.bury_oldest();
    }

    /// Whether the last saga with this name has ended, and is still known.
    #[doc(hidden)]
    pub fn has_ended(&self, name: &SagaName) -> bool {
        let whole = self.get(name).map(|saga| saga.ended.is_some());
        whole.unwrap_or_else(|| self.tombstone(name).is_some())
    }

    /// Whether a saga with this name has had the signal `id`, and is no longer whole.
    pub(crate) fn has_buried_signal(&self, name: &SagaName, id: u64) -> bool {
        self.tombstones.contains_key(&signal_key(name, id))
    }

    /// Puts `new` in the place of the ended saga `name`.
    pub(crate) fn succeed(&mut self, rules: Rules, name: &SagaName, mut new: Saga) {
        let old = match self.get(name).map(Tombstone::of) {
            Some(old) => {
                remove_last(&mut self.ended, name);
                Some(old)
            }
            None => {
                let key = hash(&name.0);
                remove_last(&mut self.buried, &key);
                self.tombstones.remove(&key)
            }
        };
        // The idempotency keys depend on this time.
        if let Some(old) = old.filter(|_| !rules.successor_has_old_keys()) {
            new.started = new.started.max(old.ended + 1);
        }
        new.replaces = new.starting.and(old);
        self.put(name, Some(new));
    }

    /// The transaction that was to start this saga never commits.
    pub(crate) fn withdraw_start(&mut self, rules: Rules, name: &SagaName) {
        let saga = self
            .get(name)
            .filter(|_| !rules.aborted_successor_frees_name());
        if let Some((old, seen)) =
            saga.and_then(|one| Some((one.replaces?, one.mailbox.seen.clone())))
        {
            self.bury_with_signals(name, old, &seen);
        }
        self.put(name, None);
    }

    /// Leaves only the tombstone of the whole saga that ended first.
    #[doc(hidden)]
    pub fn bury_oldest(&mut self) {
        if let Some(name) = self.ended.pop_front()
            && let Some(saga) = self.all.get(&name).cloned()
        {
            self.put(&name, None);
            // A signal that comes again must not start a successor.
            let queues = saga.steps().iter().any(|step| !step.signals.is_empty());
            let had = saga.had().filter(|_| queues || saga.plan.is_none());
            self.bury_with_signals(&name, Tombstone::of(&saga), &had.collect::<Vec<_>>());
        }
    }

    /// The same to make room. A saga stays while a signal in its queue has something to do.
    pub(super) fn make_room(&mut self) {
        let is_over =
            |saga: &Saga| saga.mailbox.late_senders().next().is_none() && !saga.owes_successor();
        let at = self
            .ended
            .iter()
            .position(|name| self.get(name).is_none_or(is_over));
        if let Some(name) = at.and_then(|at| self.ended.remove(at)) {
            self.ended.push_front(name);
            self.bury_oldest();
        }
    }

    fn bury_with_signals(&mut self, name: &SagaName, tombstone: Tombstone, seen: &[u64]) {
        self.bury(hash(&name.0), tombstone);
        for id in seen {
            if !self.has_buried_signal(name, *id) {
                self.bury(signal_key(name, *id), tombstone);
            }
        }
    }

    pub(super) fn bury(&mut self, name: u128, tombstone: Tombstone) {
        self.tombstones.insert(name, tombstone);
        self.buried.push_back(name);
        if self.buried.len() > TOMBSTONES_MAX {
            self.forget_oldest();
        }
    }

    /// Forgets the saga that ended first.
    pub(crate) fn forget_oldest(&mut self) {
        if self.buried.is_empty() {
            self.bury_oldest();
        }
        if let Some(name) = self.buried.pop_front() {
            self.tombstones.remove(&name);
        }
    }
}

fn remove_last<T: PartialEq>(all: &mut VecDeque<T>, item: &T) {
    if let Some(at) = all.iter().rposition(|one| one == item) {
        all.remove(at);
    }
}
