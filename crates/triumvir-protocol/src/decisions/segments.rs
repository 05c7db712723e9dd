//! Immutable runs of outcomes or commits, which a copy of the state shares, and which move to the shelf with a snapshot.
//!
//! Each replica decides for itself where its segments begin and which are on disk, so that must never change what a
//! record does. docs/internals/architecture.md, *Outcomes on disk*, says why a crash at any point does no harm.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock};

use crate::TxnId;

/// What a segment consists of.
pub trait Item: Copy {
    /// The transaction that it is about.
    fn txn(&self) -> TxnId;
}

/// The segments on disk. An implementation that cannot read one must stop the process.
pub trait SegmentShelf<T>: Debug + Send + Sync {
    /// The items in the row with this number.
    fn read(&self, number: u64) -> Arc<[T]>;
}

/// What is known about a segment without reading it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Span {
    /// No item that counts has a lower id.
    pub lowest: TxnId,
    /// No item has a higher id.
    pub highest: TxnId,
    /// How many items count. Those are the last ones, because a segment is forgotten from its beginning.
    pub len: usize,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Segment<T> {
    pub(super) span: Span,
    place: Place<T>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Place<T> {
    Memory(Arc<[T]>),
    /// It is written under this number after the next snapshot.
    Planned(Arc<[T]>, u64),
    Shelf(u64, Fingerprints),
}

/// The sorted hashes of a shelved segment's ids, from the first time that it was searched. A client with a slow clock
/// draws each new id within the spans of many segments, and would otherwise make every commit read them all.
#[derive(Clone, Default, Debug)]
struct Fingerprints(Arc<OnceLock<Box<[u32]>>>);

impl PartialEq for Fingerprints {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Fingerprints {}

fn fingerprint(txn: TxnId) -> u32 {
    let bits = txn.as_u128();
    (bits ^ bits >> 32 ^ bits >> 64 ^ bits >> 96) as u32
}

/// Segments, in the order in which their owner has put them.
#[derive(Clone, Debug)]
pub struct Segments<T> {
    list: VecDeque<Segment<T>>,
    len: usize,
    shelf: Option<Arc<dyn SegmentShelf<T>>>,
}

impl<T> Default for Segments<T> {
    fn default() -> Self {
        Self {
            list: VecDeque::new(),
            len: 0,
            shelf: None,
        }
    }
}

impl<T: PartialEq> PartialEq for Segments<T> {
    fn eq(&self, other: &Self) -> bool {
        self.list == other.list
    }
}

impl<T: Eq> Eq for Segments<T> {}

impl<T> Hash for Segments<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len.hash(state);
    }
}

impl<T> FromIterator<(u64, Span)> for Segments<T> {
    /// Rebuilds what [`shelved`](Self::shelved) has returned.
    fn from_iter<I: IntoIterator<Item = (u64, Span)>>(shelved: I) -> Self {
        let segment = |(number, span)| Segment {
            span,
            place: Place::Shelf(number, Fingerprints::default()),
        };
        let list: VecDeque<_> = shelved.into_iter().map(segment).collect();
        Self {
            len: list.iter().map(|segment| segment.span.len).sum(),
            list,
            shelf: None,
        }
    }
}

impl<T: Item> Segments<T> {
    /// The segments that are only on the shelf, with the numbers of their rows.
    pub fn shelved(&self) -> impl Iterator<Item = (u64, Span)> {
        self.list.iter().filter_map(|segment| match segment.place {
            Place::Shelf(number, _) => Some((number, segment.span)),
            Place::Memory(_) | Place::Planned(..) => None,
        })
    }

    /// The rows that are to be written after this state's snapshot.
    pub fn planned(&self) -> impl Iterator<Item = (u64, &[T])> {
        self.list.iter().filter_map(|segment| match &segment.place {
            Place::Planned(items, number) => Some((*number, &**items)),
            Place::Memory(_) | Place::Shelf(..) => None,
        })
    }

    /// The items of the segments that are not on the shelf.
    pub(super) fn unshelved(&self) -> impl Iterator<Item = T> {
        let here = self.list.iter();
        let here = here.filter(|segment| !matches!(segment.place, Place::Shelf(..)));
        here.flat_map(|segment| self.items(segment))
    }

    /// How many items count.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn list(&self) -> &VecDeque<Segment<T>> {
        &self.list
    }

    /// The items of `segment` that count.
    pub(super) fn items(
        &self,
        segment: &Segment<T>,
    ) -> impl DoubleEndedIterator<Item = T> + use<T> {
        let all = self.read(segment);
        (all.len() - segment.span.len..all.len()).map(move |at| all[at])
    }

    /// Everything in `segment`, also what no longer counts.
    pub(super) fn read(&self, segment: &Segment<T>) -> Arc<[T]> {
        match &segment.place {
            Place::Memory(items) | Place::Planned(items, _) => items.clone(),
            Place::Shelf(number, _) => {
                let shelf = self.shelf.as_ref();
                let shelf = shelf.expect("a state with shelved segments is given its shelf");
                shelf.read(*number)
            }
        }
    }

    /// False if `segment` certainly lacks `txn`.
    pub(super) fn may_have(&self, segment: &Segment<T>, txn: TxnId) -> bool {
        if txn < segment.span.lowest || segment.span.highest < txn {
            return false;
        }
        let Place::Shelf(_, Fingerprints(known)) = &segment.place else {
            return true;
        };
        let known = known.get_or_init(|| {
            let all = self.items(segment).map(|item| fingerprint(item.txn()));
            let mut all: Box<[u32]> = all.collect();
            all.sort_unstable();
            all
        });
        known.binary_search(&fingerprint(txn)).is_ok()
    }

    /// Makes `items` the segment at the index `at`.
    pub(super) fn insert(&mut self, at: usize, items: Arc<[T]>) {
        let txns = || items.iter().map(Item::txn);
        let span = Span {
            lowest: txns().min().unwrap_or_default(),
            highest: txns().max().unwrap_or_default(),
            len: items.len(),
        };
        self.len += span.len;
        let place = Place::Memory(items);
        self.list.insert(at, Segment { span, place });
    }

    /// Forgets the first `count` items of the segment at the index `at`. The others have no id below `lowest`.
    pub(super) fn shorten(&mut self, at: usize, count: usize, lowest: TxnId) {
        let span = &mut self.list[at].span;
        (span.len, span.lowest) = (span.len - count, lowest);
        self.len -= count;
        if span.len == 0 {
            self.list.remove(at);
        }
    }

    /// Takes the segments of `other`, which has the same shelf, and sorts all by their highest ids.
    pub(super) fn merge(&mut self, other: &mut Self) {
        self.len += std::mem::take(&mut other.len);
        self.list.append(&mut other.list);
        let all = self.list.make_contiguous();
        all.sort_by_key(|segment| segment.span.highest);
    }

    pub(super) fn clear(&mut self) {
        (self.list, self.len) = Default::default();
    }

    pub(super) fn use_shelf(&mut self, shelf: Arc<dyn SegmentShelf<T>>) {
        self.shelf = Some(shelf);
    }

    /// A number above those of all shelved segments.
    pub(super) fn next_number(&self) -> u64 {
        let numbers = self.shelved().map(|(number, _)| number + 1);
        numbers.max().unwrap_or_default()
    }

    /// Numbers the segments that are in memory from `next` on. Returns the first number that is still free.
    pub(super) fn plan(&mut self, mut next: u64) -> u64 {
        for segment in &mut self.list {
            if let Place::Memory(items) | Place::Planned(items, _) = &segment.place {
                segment.place = Place::Planned(items.clone(), next);
                next += 1;
            }
        }
        next
    }

    /// The shelf has the planned segments now, so they leave the memory.
    pub(super) fn on_written(&mut self) {
        for segment in &mut self.list {
            if let Place::Planned(_, number) = segment.place {
                segment.place = Place::Shelf(number, Fingerprints::default());
            }
        }
    }
}
