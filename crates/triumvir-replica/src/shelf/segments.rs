//! The outcomes and commits on disk.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use triumvir_protocol::{Decisions, Outcome, SegmentShelf, Segments, TxnId};
use triumvir_replication::{Change, Shelf};
use triumvir_wire::stored::segments::Stored;

use super::{Read, certain, value};

/// Reads segments. A number can be used again after a snapshot, so each snapshot gets a new reader.
#[derive(Debug)]
pub(crate) struct SegmentRows {
    shelf: Shelf,
    outcomes: LastRead<Outcome>,
    commits: LastRead<TxnId>,
}

/// A call asks about its transaction several times, and a list about neighbours.
type LastRead<T> = Mutex<Option<(u64, Arc<[T]>)>>;

impl SegmentRows {
    pub(crate) fn new(shelf: Shelf) -> Self {
        Self {
            shelf,
            outcomes: Mutex::default(),
            commits: Mutex::default(),
        }
    }

    /// The changes after which the shelf has the segments of `state`, and no others.
    pub(crate) fn changes(&self, state: &Decisions) -> Read<Vec<Change>> {
        let mut changes = self.changes_of(&[state.commits().segments()])?;
        changes.extend(self.changes_of(&outcomes(state))?);
        Ok(changes)
    }

    fn changes_of<T: Stored>(&self, all: &[&Segments<T>]) -> Read<Vec<Change>> {
        let planned = || all.iter().flat_map(|segments| segments.planned());
        let mut wanted: BTreeSet<_> = shelved(all).collect();
        wanted.extend(planned().map(|(number, _)| number));
        // Only the gaps are searched. That also finds the rows that a crash has left behind.
        let (mut changes, mut next) = (Vec::new(), 0);
        for end in wanted.into_iter().chain([u64::MAX]) {
            while next < end
                && let Some((key, _)) = self.shelf.page(&T::key(next), 1)?.pop()
                && let Some(number) = T::number(&key).filter(|number| *number < end)
            {
                changes.push((key, None));
                next = number + 1;
            }
            next = end.saturating_add(1);
        }
        changes.extend(planned().map(|(number, items)| (T::key(number), Some(T::encode(items)))));
        Ok(changes)
    }

    /// The changes that give an empty shelf the shelved outcomes of `state`.
    pub(crate) fn copy_outcomes(&self, state: &Decisions) -> Vec<Change> {
        let copy = |number| {
            let row = certain(self.row::<Outcome>(number));
            (Outcome::key(number), Some(row))
        };
        shelved(&outcomes(state)).map(copy).collect()
    }

    fn row<T: Stored>(&self, number: u64) -> Read<Bytes> {
        let missing = || format!("the segment {}{number} is missing", char::from(T::PREFIX));
        Ok(value(&self.shelf, &T::key(number))?.ok_or_else(missing)?)
    }

    fn items<T: Stored>(&self, last: &LastRead<T>, number: u64) -> Arc<[T]> {
        let mut last = last.lock();
        last.take_if(|(known, _)| *known != number);
        let read = || (number, certain(T::decode(certain(self.row::<T>(number)))));
        last.get_or_insert_with(read).1.clone()
    }
}

fn outcomes(state: &Decisions) -> [&Segments<Outcome>; 2] {
    [state.ended().segments(), state.past().outcomes.segments()]
}

fn shelved<T: Stored>(all: &[&Segments<T>]) -> impl Iterator<Item = u64> {
    let shelved = all.iter().flat_map(|segments| segments.shelved());
    shelved.map(|(number, _)| number)
}

impl SegmentShelf<Outcome> for SegmentRows {
    fn read(&self, number: u64) -> Arc<[Outcome]> {
        self.items(&self.outcomes, number)
    }
}

impl SegmentShelf<TxnId> for SegmentRows {
    fn read(&self, number: u64) -> Arc<[TxnId]> {
        self.items(&self.commits, number)
    }
}
