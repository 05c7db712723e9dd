//! The outcomes of ended transactions, by their ids.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use super::segments::{Item, Segments};
use crate::{AbortReason, Decision, Digest, Horizon, TxnId};

/// A transaction that has ended. It is kept until the next Horizon record with a bound at or above
/// its id.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Ended {
    /// The digest of its content. `None` if a client aborted the transaction by its id, before the
    /// content was known.
    pub digest: Option<Digest>,
    /// How it ended.
    pub outcome: Decision,
    /// Why it was aborted. `None` if it was committed.
    pub reason: Option<AbortReason>,
}

impl Ended {
    /// Whether this outcome applies to the content with `digest`.
    pub fn covers(&self, digest: Digest) -> bool {
        self.digest.is_none_or(|own| own == digest)
    }
}

/// A transaction, and how it has ended.
pub type Outcome = (TxnId, Ended);

impl Item for Outcome {
    fn txn(&self) -> TxnId {
        self.0
    }
}

/// A map of outcomes. The latest ones are in a tree, and the others in sorted segments, whose spans overlap where
/// transactions have ended late.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Outcomes {
    recent: BTreeMap<TxnId, Ended>,
    /// In the order of their highest ids.
    pub(super) sealed: Segments<Outcome>,
}

impl FromIterator<Outcome> for Outcomes {
    fn from_iter<I: IntoIterator<Item = Outcome>>(outcomes: I) -> Self {
        Self {
            recent: outcomes.into_iter().collect(),
            sealed: Segments::default(),
        }
    }
}

impl Outcomes {
    /// How many there are.
    pub fn len(&self) -> usize {
        self.recent.len() + self.sealed.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How `txn` has ended. For an id above those of all segments, this reads nothing.
    pub fn get(&self, txn: TxnId) -> Option<Ended> {
        let sealed = || {
            let later = self.sealed.list().range(self.first_reaching(txn)..);
            let mut possible = later.filter(|segment| self.sealed.may_have(segment, txn));
            possible.find_map(|segment| {
                let all = self.sealed.read(segment);
                let at = all.binary_search_by_key(&txn, Item::txn).ok()?;
                Some(all[at].1)
            })
        };
        self.recent.get(&txn).copied().or_else(sealed)
    }

    /// The index of the first segment that has an id at or above `txn`.
    fn first_reaching(&self, txn: TxnId) -> usize {
        let all = self.sealed.list();
        all.partition_point(|segment| segment.span.highest < txn)
    }

    /// The highest id.
    pub fn newest(&self) -> Option<TxnId> {
        let sealed = self.sealed.list().back();
        let recent = self.recent.last_key_value().map(|(txn, _)| *txn);
        recent.max(sealed.map(|segment| segment.span.highest))
    }

    /// All, in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = Outcome> {
        self.after(None)
    }

    /// Those with an id above `after`, in that order. A segment is read when the iterator comes to it.
    pub fn after(&self, after: Option<TxnId>) -> impl Iterator<Item = Outcome> {
        let range = (after.map_or(Unbounded, Excluded), Unbounded);
        let recent = self.recent.range(range).map(|(txn, ended)| (*txn, *ended));
        let mut recent = recent.peekable();
        let later = self.sealed.list().iter();
        let later = later.filter(|segment| Some(segment.span.highest) > after);
        let mut unread: Vec<_> = later.collect();
        unread.sort_unstable_by_key(|segment| Reverse(segment.span.lowest));
        let mut read = BTreeMap::new();
        let precedes = |txn: TxnId, read: &BTreeMap<TxnId, Ended>| {
            read.first_key_value().is_none_or(|(first, _)| txn < *first)
        };
        std::iter::from_fn(move || {
            while let Some(next) = unread.pop_if(|next| precedes(next.span.lowest, &read)) {
                let items = self.sealed.items(next);
                read.extend(items.filter(|(txn, _)| Some(*txn) > after));
            }
            let next = recent.next_if(|(txn, _)| precedes(*txn, &read));
            next.or_else(|| read.pop_first())
        })
    }

    /// A bound that covers the oldest `count` outcomes. Where segments overlap, it covers some more. `None` if `count` is
    /// zero, or above the number of outcomes.
    pub fn bound_of_oldest(&self, count: usize) -> Option<TxnId> {
        let mut rest = count.checked_sub(1).filter(|rest| *rest < self.len())?;
        let mut passed = None;
        for segment in self.sealed.list() {
            let Some(fewer) = rest.checked_sub(segment.span.len) else {
                break;
            };
            (rest, passed) = (fewer, Some(segment.span.highest));
        }
        let last = self.after(passed).take(rest + 1).last();
        last.map(|(txn, _)| txn).or(passed)
    }

    /// Those that a snapshot must contain, because the shelf lacks them.
    pub fn unshelved(&self) -> impl Iterator<Item = Outcome> {
        let recent = self.recent.iter().map(|(txn, ended)| (*txn, *ended));
        self.sealed.unshelved().chain(recent)
    }

    /// The segments.
    pub fn segments(&self) -> &Segments<Outcome> {
        &self.sealed
    }

    /// Sets the segments. For snapshots.
    #[must_use]
    pub fn with_segments(self, sealed: Segments<Outcome>) -> Self {
        Self { sealed, ..self }
    }

    /// Adds the outcome of a transaction that has none.
    pub(super) fn insert(&mut self, txn: TxnId, ended: Ended) {
        self.recent.insert(txn, ended);
    }

    /// Takes all outcomes of `other`, which are about other transactions.
    pub(super) fn append(&mut self, other: &mut Self) {
        self.recent.append(&mut other.recent);
        self.sealed.merge(&mut other.sealed);
    }

    /// Keeps those that are wanted, and brings them into memory.
    pub(super) fn retain(&mut self, is_wanted: impl Fn(&Ended) -> bool) {
        self.recent = self.iter().filter(|(_, ended)| is_wanted(ended)).collect();
        self.sealed.clear();
    }

    pub(super) fn clear(&mut self) {
        self.recent.clear();
        self.sealed.clear();
    }

    /// Forgets those that `horizon` covers. Only a segment that it cuts is read.
    pub(super) fn forget(&mut self, horizon: Horizon) {
        self.recent = self.recent.split_off(&horizon.0.after());
        while let Some(first) = self.sealed.list().front()
            && horizon.covers(first.span.highest)
        {
            self.sealed.shorten(0, first.span.len, horizon.0);
        }
        for at in 0..self.sealed.list().len() {
            let segment = &self.sealed.list()[at];
            if horizon.covers(segment.span.lowest) {
                let mut txns = self.sealed.items(segment).map(|(txn, _)| txn).enumerate();
                let kept = txns.find(|(_, txn)| !horizon.covers(*txn));
                let (count, lowest) = kept.expect("its highest id is above the horizon");
                self.sealed.shorten(at, count, lowest);
            }
        }
    }

    /// Moves the oldest outcomes of the tree into segments of `size`. At least as many stay, so that a transaction that
    /// ends a little late still finds its place among them.
    pub(super) fn seal(&mut self, size: usize) {
        while self.recent.len() >= 2 * size {
            let oldest = std::iter::from_fn(|| self.recent.pop_first());
            let items: Arc<[Outcome]> = oldest.take(size).collect();
            let at = self.first_reaching(items[size - 1].0);
            self.sealed.insert(at, items);
        }
    }
}
