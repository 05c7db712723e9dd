//! Keeps waiting sagas on disk. Each replica decides for itself which are there, so that must never change what a record does.
//!
//! A row on the shelf counts unless its name is *shadowed*: the saga is then in memory, or is gone. The shelf is written only
//! after a snapshot is durable, and only under names that this snapshot shadows. So a crash between any two rows does no harm.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Debug;
use std::hash::{Hash, Hasher};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use super::{Sagas, update};
use crate::TxnId;
use crate::sagas::{Saga, SagaName, SagaState};

/// How many rows are read at once.
const PAGE: usize = 256;

/// The sagas on disk. An implementation that cannot read them must stop the process.
pub trait Shelf: Debug + Send + Sync {
    /// The one with this name.
    fn saga(&self, name: &SagaName) -> Option<Saga>;
    /// The first `count` whose names are above `after`.
    fn sagas_after(&self, after: &SagaName, count: usize) -> Vec<(SagaName, Saga)>;
    /// The same sagas, with only the times of their starts.
    fn starts_after(&self, after: &SagaName, count: usize) -> Vec<(SagaName, u64)> {
        let sagas = self.sagas_after(after, count).into_iter();
        sagas.map(|(name, saga)| (name, saga.started)).collect()
    }
    /// The first `count` [timers](Saga::timer) from `first` on, with the names of their sagas.
    fn timers_from(&self, first: &(u64, SagaName), count: usize) -> Vec<(u64, SagaName)>;
    /// The one that has this among its [transactions](Saga::transactions).
    fn saga_of(&self, txn: TxnId) -> Option<SagaName>;
}

/// What the shelf is to have under each name after a snapshot.
pub type Parking = Vec<(SagaName, Option<Arc<Saga>>)>;

#[derive(Clone, Debug, Default)]
pub(super) struct Parked {
    shelf: Option<Arc<dyn Shelf>>,
    shadowed: BTreeSet<SagaName>,
    count: usize,
    failed_bytes: usize,
    /// No parked saga has an earlier timer.
    first_timer: Option<(u64, SagaName)>,
}

impl PartialEq for Parked {
    fn eq(&self, other: &Self) -> bool {
        (self.count, &self.shadowed) == (other.count, &other.shadowed)
    }
}

impl Eq for Parked {}

impl Hash for Parked {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.count.hash(state);
    }
}

impl Saga {
    /// Whether no index needs it but that of the timers.
    fn may_be_parked(&self) -> bool {
        self.state() == SagaState::Waiting
            && self.step.failures == 0
            && self.attempt.is_none()
            && self.mailbox.senders().next().is_none()
            && self.unheard().next().is_none()
            && self.needs_markers_since().is_none()
    }

    /// Its past attempts, about which bad news can still come.
    #[doc(hidden)]
    pub fn transactions(&self) -> impl Iterator<Item = TxnId> {
        let failed = self.step.error.as_ref().map(|(txn, _)| *txn);
        self.path
            .moves
            .iter()
            .filter_map(|one| one.txn)
            .chain(failed)
    }
}

#[doc(hidden)]
impl Sagas {
    /// How many sagas are only on disk.
    pub fn parked(&self) -> usize {
        self.parked.count
    }

    /// What a snapshot must say about them, beside the number of each kind: the shadowed names, and the bytes of their
    /// failed attempts.
    pub fn shadows(&self) -> (&BTreeSet<SagaName>, usize) {
        (&self.parked.shadowed, self.parked.failed_bytes)
    }

    /// Adds those figures to a table that is rebuilt from a snapshot.
    pub fn restore_parked<'a>(
        &mut self,
        counts: impl Iterator<Item = (&'a str, usize)>,
        (shadowed, failed_bytes): (BTreeSet<SagaName>, usize),
    ) {
        for (kind, count) in counts.filter(|(_, count)| *count > 0) {
            self.count_parked(kind, (count, 0), true);
        }
        self.failed_bytes += failed_bytes;
        (self.parked.shadowed, self.parked.failed_bytes) = (shadowed, failed_bytes);
        self.parked.first_timer = Some((0, SagaName("".into())));
    }

    /// Says where the parked sagas are.
    pub fn use_shelf(&mut self, shelf: Arc<dyn Shelf>) {
        self.parked.shelf = Some(shelf);
    }

    fn shelf(&self) -> Option<&dyn Shelf> {
        (self.parked.count > 0).then(|| {
            let shelf = self.parked.shelf.as_deref();
            shelf.expect("a table with parked sagas is given its shelf")
        })
    }

    fn is_hidden(&self, name: &SagaName) -> bool {
        self.parked.shadowed.contains(name) || self.all.contains_key(name)
    }

    fn read(&self, name: &SagaName) -> Option<Saga> {
        self.shelf().filter(|_| !self.is_hidden(name))?.saga(name)
    }

    /// The whole saga with this name, wherever it is.
    pub fn find(&self, name: &SagaName) -> Option<Arc<Saga>> {
        let here = self.all.get(name).cloned();
        here.or_else(|| self.read(name).map(Arc::new))
    }

    /// Whether a saga has this name, or has left a tombstone with it.
    pub fn knows(&self, name: &SagaName) -> bool {
        self.find(name).is_some() || self.tombstone(name).is_some()
    }

    /// The open saga that has this among its [transactions](Saga::transactions).
    pub fn saga_of(&self, txn: TxnId) -> Option<SagaName> {
        let mut open = self.all.iter().filter(|(_, saga)| saga.ended.is_none());
        let here = open.find(|(_, saga)| saga.transactions().any(|one| one == txn));
        let parked = || {
            self.shelf()?
                .saga_of(txn)
                .filter(|name| !self.is_hidden(name))
        };
        here.map(|(name, _)| name.clone()).or_else(parked)
    }

    /// The sagas whose names are above `after`, in that order. The parked ones are left out unless `all` is set.
    pub fn after(&self, after: SagaName, all: bool) -> impl Iterator<Item = (SagaName, Arc<Saga>)> {
        self.merged(after, all, Arc::clone, |shelf, after| {
            let sagas = shelf.sagas_after(after, PAGE).into_iter();
            sagas.map(|(name, saga)| (name, saga.into())).collect()
        })
    }

    /// The same sagas, with only the times of their starts. That is much faster.
    pub fn starts_after(
        &self,
        after: SagaName,
        all: bool,
    ) -> impl Iterator<Item = (SagaName, u64)> {
        self.merged(
            after,
            all,
            |saga| saga.started,
            |shelf, after| shelf.starts_after(after, PAGE),
        )
    }

    fn merged<T>(
        &self,
        after: SagaName,
        all: bool,
        of: impl Fn(&Arc<Saga>) -> T,
        read: impl Fn(&dyn Shelf, &SagaName) -> Vec<(SagaName, T)>,
    ) -> impl Iterator<Item = (SagaName, T)> {
        let here = self.all.range((Excluded(after.clone()), Unbounded));
        let mut here = here
            .map(move |(name, saga)| (name.clone(), of(saga)))
            .peekable();
        let (mut last, mut page) = (all.then_some(after), VecDeque::new());
        let rows = std::iter::from_fn(move || {
            if page.is_empty() {
                page = read(self.shelf()?, last.as_ref()?).into();
                last = page.back().map(|(name, _)| name.clone());
            }
            page.pop_front()
        });
        let mut parked = rows
            .filter(|(name, _)| !self.parked.shadowed.contains(name))
            .peekable();
        std::iter::from_fn(move || {
            let is_first = |(name, _): &_| here.peek().is_none_or(|(other, _)| name < other);
            parked.next_if(is_first).or_else(|| {
                let (own, value) = here.next()?;
                parked.next_if(|(name, _)| *name == own);
                Some((own, value))
            })
        })
    }

    /// Whether a Tick record may move a saga.
    pub fn has_due(&self, now: u64) -> bool {
        self.first_timer().is_some_and(|at| at <= now)
    }

    /// When the time of the next saga comes, in memory or on the shelf.
    #[doc(hidden)]
    pub fn first_timer(&self) -> Option<u64> {
        let parked = self
            .parked
            .first_timer
            .as_ref()
            .filter(|_| self.parked() > 0);
        self.timers
            .first()
            .into_iter()
            .chain(parked)
            .map(|(at, _)| *at)
            .min()
    }

    /// Brings the saga into memory if it is parked. Returns whether it was.
    pub(crate) fn fetch(&mut self, name: &SagaName) -> bool {
        let Some(saga) = self.read(name) else {
            return false;
        };
        self.unpark(name, saga);
        true
    }

    fn unpark(&mut self, name: &SagaName, saga: Saga) {
        self.count_parked(name.kind(), (1, saga.failed_bytes()), false);
        self.parked.shadowed.insert(name.clone());
        self.put(name, Some(saga));
    }

    /// Brings the first `count` parked sagas whose time has come into memory.
    pub(crate) fn fetch_due(&mut self, now: u64, mut count: usize) {
        while let Some(first) = self.parked.first_timer.take_if(|(at, _)| *at <= now) {
            let page = self.shelf().map(|shelf| shelf.timers_from(&first, PAGE));
            let page = page.unwrap_or_default();
            self.parked.first_timer = page.get(PAGE - 1).cloned();
            for (at, name) in page {
                if at > now || count == 0 {
                    self.parked.first_timer = Some((at, name));
                    return;
                }
                count -= usize::from(self.fetch(&name));
            }
        }
    }

    /// Brings all sagas into memory, and forgets the shelf.
    pub fn fetch_all(&mut self) {
        let mut last = Some(SagaName("".into()));
        while let Some((after, shelf)) = last.as_ref().zip(self.shelf()) {
            let page = shelf.sagas_after(after, PAGE);
            last = page.last().map(|(name, _)| name.clone());
            for (name, saga) in page {
                if !self.is_hidden(&name) {
                    self.unpark(&name, saga);
                }
            }
        }
        self.parked = Parked::default();
    }

    /// Call this just before a snapshot. When that is durable, write the result to the shelf, and pass it to [`Sagas::park`].
    pub fn plan_parking(&mut self) -> Parking {
        let waiting = self.all.iter().filter(|(_, saga)| saga.may_be_parked());
        let shadowed = &mut self.parked.shadowed;
        shadowed.extend(waiting.map(|(name, _)| name.clone()));
        let row = |name: &SagaName| {
            let saga = self.all.get(name).filter(|saga| saga.may_be_parked());
            (name.clone(), saga.cloned())
        };
        shadowed.iter().map(row).collect()
    }

    /// The shelf has these rows now. Drops the sagas from memory that have not changed since.
    pub fn park(&mut self, written: Parking) {
        for (name, row) in written {
            if let Some(saga) = row {
                if !self
                    .all
                    .get(&name)
                    .is_some_and(|now| Arc::ptr_eq(now, &saga))
                {
                    continue;
                }
                self.count_parked(name.kind(), (1, saga.failed_bytes()), true);
                self.put(&name, None);
                let own = saga.timer().map(|at| (at, name.clone()));
                self.parked.first_timer =
                    self.parked.first_timer.take().into_iter().chain(own).min();
            }
            self.parked.shadowed.remove(&name);
        }
    }

    fn count_parked(&mut self, kind: &str, (count, failed_bytes): (usize, usize), add: bool) {
        let change = |sum: &mut usize, by: usize| *sum = if add { *sum + by } else { *sum - by };
        let kind = self.kinds.entry(kind.into()).or_default();
        update(&mut kind.states, SagaState::Waiting, |sum| {
            change(sum, count)
        });
        change(&mut kind.parked, count);
        change(&mut self.parked.count, count);
        change(&mut self.parked.failed_bytes, failed_bytes);
        change(&mut self.failed_bytes, failed_bytes);
    }
}
