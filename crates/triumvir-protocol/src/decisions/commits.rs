//! The order in which transactions were committed, for readers that follow them.

use std::collections::VecDeque;

use super::segments::{Item, Segments};
use crate::{Horizon, TxnId};

impl Item for TxnId {
    fn txn(&self) -> TxnId {
        *self
    }
}

/// The committed transactions in the order of their `End` records, which is the same on every replica.
///
/// The position of a transaction in this order is the number of commits up to it, itself included.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Commits {
    forgotten: u64,
    /// The commits after the forgotten ones.
    pub(super) sealed: Segments<TxnId>,
    /// The commits after those.
    recent: VecDeque<TxnId>,
}

impl Commits {
    /// At least so many commits are kept, even if their outcomes are forgotten. A transaction that ended
    /// long after its id was made would otherwise be forgotten at once.
    pub const KEPT_MIN: usize = 10_000;

    /// Rebuilds the value from its parts: see [`forgotten`](Self::forgotten), [`segments`](Self::segments) and
    /// [`unshelved`](Self::unshelved).
    pub fn restore(forgotten: u64, sealed: Segments<TxnId>, recent: VecDeque<TxnId>) -> Self {
        Self {
            forgotten,
            sealed,
            recent,
        }
    }

    /// How many of the oldest commits are forgotten.
    pub fn forgotten(&self) -> u64 {
        self.forgotten
    }

    /// The segments. Those on the shelf come first.
    #[doc(hidden)]
    pub fn segments(&self) -> &Segments<TxnId> {
        &self.sealed
    }

    /// The commits that a snapshot must contain, because the shelf lacks them. Oldest first.
    #[doc(hidden)]
    pub fn unshelved(&self) -> impl Iterator<Item = TxnId> {
        self.sealed.unshelved().chain(self.recent.iter().copied())
    }

    fn kept(&self) -> usize {
        self.sealed.len() + self.recent.len()
    }

    /// The position of the last commit.
    pub fn last(&self) -> u64 {
        self.forgotten + self.kept() as u64
    }

    /// The position of `txn`, if it is kept. The id zero stands for the time before the first commit.
    pub fn position(&self, txn: TxnId) -> Option<u64> {
        if txn == TxnId::default() {
            return (self.forgotten == 0).then_some(0);
        }
        // Readers usually ask for one of the last.
        if let Some(later) = self.recent.iter().rev().position(|kept| *kept == txn) {
            return Some(self.last() - later as u64);
        }
        let mut end = self.forgotten + self.sealed.len() as u64;
        for segment in self.sealed.list().iter().rev() {
            if self.sealed.may_have(segment, txn)
                && let Some(later) = self.sealed.items(segment).rev().position(|one| one == txn)
            {
                return Some(end - later as u64);
            }
            end -= segment.span.len as u64;
        }
        None
    }

    /// The commits after `position`, oldest first. `None` if some of them are forgotten.
    pub fn after(&self, position: u64) -> Option<impl Iterator<Item = TxnId>> {
        let passed = usize::try_from(position.checked_sub(self.forgotten)?).ok()?;
        let all = self.sealed.list();
        let (mut first, mut before) = (all.len(), self.sealed.len());
        while before > passed {
            first -= 1;
            before -= all[first].span.len;
        }
        let sealed = all.range(first..).flat_map(|one| self.sealed.items(one));
        let rest = sealed.chain(self.recent.iter().copied());
        Some(rest.skip(passed - before))
    }

    /// The last `count` commits that are kept, oldest first.
    #[doc(hidden)]
    pub fn latest(&self, count: usize) -> impl Iterator<Item = TxnId> {
        let before = self.last() - count.min(self.kept()) as u64;
        self.after(before).into_iter().flatten()
    }

    pub(super) fn add(&mut self, txn: TxnId) {
        self.recent.push_back(txn);
    }

    /// The order is lost. Every reader must begin again.
    pub(super) fn lose(&mut self) {
        self.forgotten = self.last() + 1;
        self.sealed.clear();
        self.recent.clear();
    }

    pub(super) fn forget(&mut self, horizon: Horizon) {
        while let Some(first) = self.sealed.list().front() {
            let (span, spare) = (first.span, self.kept().saturating_sub(Self::KEPT_MIN));
            let covered = if horizon.covers(span.highest) {
                span.len
            } else if horizon.covers(span.lowest) {
                let txns = self.sealed.items(first);
                txns.take_while(|txn| horizon.covers(*txn)).count()
            } else {
                0
            };
            let count = covered.min(spare);
            self.sealed.shorten(0, count, span.lowest);
            self.forgotten += count as u64;
            if count < span.len {
                return;
            }
        }
        while self.recent.len() > Self::KEPT_MIN && horizon.covers(self.recent[0]) {
            self.recent.pop_front();
            self.forgotten += 1;
        }
    }

    /// Moves the oldest commits into segments of `size`. At least as many stay, for readers that follow closely.
    pub(super) fn seal(&mut self, size: usize) {
        while self.recent.len() >= 2 * size {
            let end = self.sealed.list().len();
            self.sealed.insert(end, self.recent.drain(..size).collect());
        }
    }

    pub(super) fn unseal(&mut self) {
        self.recent = self.latest(usize::MAX).collect();
        self.sealed.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(numbers: impl IntoIterator<Item = u128>) -> Vec<TxnId> {
        numbers.into_iter().map(TxnId::from_u128).collect()
    }

    fn after(commits: &Commits, position: u64) -> Option<Vec<TxnId>> {
        commits.after(position).map(Iterator::collect)
    }

    #[test]
    fn a_reader_continues_after_any_commit_that_is_kept() {
        let mut commits = Commits::default();
        assert_eq!(commits.position(TxnId::default()), Some(0));
        for txn in ids([5, 3, 4]) {
            commits.add(txn);
        }
        assert_eq!(after(&commits, 0), Some(ids([5, 3, 4])));
        let seen = commits.position(TxnId::from_u128(3)).unwrap();
        assert_eq!(after(&commits, seen), Some(ids([4])));
        assert_eq!(after(&commits, commits.last()), Some(vec![]));
        assert_eq!(commits.position(TxnId::from_u128(6)), None);
    }

    #[test]
    fn a_reader_learns_that_commits_are_forgotten() {
        let mut commits = Commits::default();
        let all = Commits::KEPT_MIN as u128 + 3;
        for txn in ids(1..=all) {
            commits.add(txn);
        }
        commits.forget(Horizon(TxnId::from_u128(2)));
        assert_eq!((commits.forgotten(), commits.last()), (2, all as u64));
        assert_eq!(commits.position(TxnId::default()), None);
        assert_eq!(commits.position(TxnId::from_u128(2)), None);
        assert!(after(&commits, 1).is_none());
        assert_eq!(after(&commits, 2).unwrap()[0], TxnId::from_u128(3));
        commits.forget(Horizon(TxnId::from_u128(all)));
        assert_eq!(commits.kept(), Commits::KEPT_MIN);
    }
}
