//! How a replica moves outcomes and commits to the shelf. None of this changes what the state says.

use std::sync::Arc;

use super::Decisions;
use super::outcomes::Outcome;
use super::segments::SegmentShelf;
use crate::TxnId;

#[doc(hidden)]
impl Decisions {
    /// Puts all but the latest outcomes and commits into segments of `size`, which is at least one.
    pub fn seal(&mut self, size: usize) {
        self.ended.seal(size);
        self.past.outcomes.seal(size);
        self.commits.seal(size);
    }

    /// Says where the shelved segments are.
    pub fn use_segment_shelf<S>(&mut self, shelf: Arc<S>)
    where
        S: SegmentShelf<Outcome> + SegmentShelf<TxnId> + 'static,
    {
        self.ended.sealed.use_shelf(shelf.clone());
        self.past.outcomes.sealed.use_shelf(shelf.clone());
        self.commits.sealed.use_shelf(shelf);
    }

    /// Call this just before a snapshot. When that is durable, write its [planned](super::Segments::planned) segments to
    /// the shelf, and call [`on_segments_written`](Self::on_segments_written).
    pub fn plan_segments(&mut self) {
        // A restore moves segments from one map to the other, so both draw from the same numbers.
        let (ended, past) = (&mut self.ended.sealed, &mut self.past.outcomes.sealed);
        let next = ended.next_number().max(past.next_number());
        ended.plan(past.plan(next));
        let commits = &mut self.commits.sealed;
        commits.plan(commits.next_number());
    }

    /// The shelf has the planned segments now, so they leave the memory.
    pub fn on_segments_written(&mut self) {
        self.ended.sealed.on_written();
        self.past.outcomes.sealed.on_written();
        self.commits.sealed.on_written();
    }

    /// Whether some outcomes or commits are in segments.
    pub fn has_segments(&self) -> bool {
        self.ended.sealed.len() + self.past.outcomes.sealed.len() + self.commits.sealed.len() > 0
    }

    /// Dissolves all segments. After that, the states of two replicas can be compared.
    pub fn unseal(&mut self) {
        self.ended.retain(|_| true);
        self.past.outcomes.retain(|_| true);
        self.commits.unseal();
    }
}

#[cfg(test)]
mod tests;
