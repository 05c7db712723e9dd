//! Which log this is, so that a cluster that is new or has gone back is noticed.
//!
//! An index alone does not tell: a log that has gone back grows again. But it grows under a new activation, and each
//! activation has a random number.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use super::{Decisions, Effect};
use crate::{Horizon, Record, TxnId};

/// The random id of a cluster. Backups keep it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ClusterId(pub u128);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// A place in the log of a cluster. A participant stores the latest one that it has seen.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct LogMark {
    /// The cluster.
    pub cluster: ClusterId,
    /// The bound with which it was restored last, or zero.
    pub restored: Horizon,
    /// The [`Stretch::nonce`] of the entry.
    pub nonce: u64,
    /// The index of an applied entry.
    pub index: u64,
}

impl LogMark {
    /// Whether a participant that has seen `earlier` remembers this mark in its place.
    pub fn follows(&self, earlier: &Self) -> bool {
        let same_log = (self.cluster, self.restored) == (earlier.cluster, earlier.restored);
        self.restored > earlier.restored || same_log && self.index > earlier.index
    }
}

/// The entries from one activation up to the next.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Stretch {
    /// The random number of the activation. Zero for the entries from the founding on.
    pub nonce: u64,
    /// The index of the first entry.
    pub first: u64,
    /// The index of the last entry with a record.
    pub last: u64,
}

/// The id of a cluster, and the course of its log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Lineage {
    /// The id.
    pub cluster: ClusterId,
    /// Oldest first. At most [`Self::STRETCHES_MAX`].
    pub stretches: VecDeque<Stretch>,
}

impl Lineage {
    /// How many stretches are kept. A mark from before them is believed.
    pub const STRETCHES_MAX: usize = 1000;

    pub(super) fn extend(&mut self, index: u64, record: &Record) {
        if let Record::Activate { nonce, .. } = *record {
            let (first, last) = (index, index);
            let stretch = Stretch { nonce, first, last };
            super::keep_last(&mut self.stretches, Self::STRETCHES_MAX, stretch);
        } else if let Some(stretch) = self.stretches.back_mut() {
            stretch.last = index;
        }
    }

    fn has(&self, mark: &LogMark) -> bool {
        let mut stretches = self.stretches.iter().rev();
        match stretches.find(|stretch| stretch.first <= mark.index) {
            Some(stretch) => stretch.nonce == mark.nonce && mark.index <= stretch.last,
            None => self.stretches.len() == Self::STRETCHES_MAX,
        }
    }
}

impl Decisions {
    /// `None` until the cluster has an id.
    pub fn lineage(&self) -> Option<&Lineage> {
        self.lineage.as_ref()
    }

    /// Sets the id and the course of the log. For snapshots.
    #[must_use]
    pub fn with_lineage(self, lineage: Option<Lineage>) -> Self {
        Self { lineage, ..self }
    }

    /// The id of the cluster, once it has one.
    pub fn cluster(&self) -> Option<ClusterId> {
        Some(self.lineage.as_ref()?.cluster)
    }

    /// The place of the last applied record, once the cluster has an id.
    pub fn mark(&self) -> Option<LogMark> {
        let lineage = self.lineage.as_ref()?;
        let stretch = lineage.stretches.back()?;
        Some(LogMark {
            cluster: lineage.cluster,
            restored: self.past.restored,
            nonce: stretch.nonce,
            index: stretch.last,
        })
    }

    /// Whether this state may speak to a participant that has seen `mark`. A replica that lags may do so later.
    pub fn has_reached(&self, mark: &LogMark) -> bool {
        // A restored cluster keeps quiet about all that was before.
        if mark.restored < self.past.restored {
            return true;
        }
        match &self.lineage {
            // The participant itself refuses a cluster from before a restore.
            Some(own) if own.cluster == mark.cluster => {
                mark.restored > self.past.restored || own.has(mark) || self.rules.hear_gone_back()
            }
            _ => self.rules.hear_new_cluster(),
        }
    }

    /// Whether `txn` is older than this cluster, so that a cluster before it may have committed it. `started_millis` is
    /// when this replica started.
    pub fn is_older_than_cluster(&self, txn: TxnId, started_millis: u64) -> bool {
        let registered = self.registry.values().map(|known| known.name_since_millis);
        txn.millis() < registered.fold(started_millis, u64::min) && !self.rules.abort_older()
    }

    /// Whether a leader that has just started must hear the participants before it treats `txn` as new: all replicas
    /// may have started from old copies, which lack its record.
    pub fn may_have_lost(&self, txn: TxnId, started_millis: u64) -> bool {
        txn.millis() <= started_millis && !self.rules.abort_unconfirmed()
    }

    pub(super) fn apply_found(&mut self, index: u64, cluster: ClusterId) -> Effect {
        if self.lineage.is_some() {
            return Effect::Nothing;
        }
        let (nonce, first, last) = (0, index, index);
        let stretches = [Stretch { nonce, first, last }].into();
        self.lineage = Some(Lineage { cluster, stretches });
        Effect::Founded(cluster)
    }

    /// The record was proposed after the mark was seen. So in a log that has not gone back, it comes after the mark.
    pub(super) fn apply_compare(&mut self, name: Arc<str>, mark: LogMark) -> Effect {
        if self.has_reached(&mark) {
            return Effect::Nothing;
        }
        self.went_back = true;
        Effect::WentBack(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AbortReason, RecordState, ReplicaId};

    /// A log with its state, and the mark after each entry.
    #[derive(Clone, Default)]
    struct Log {
        state: Decisions,
        index: u64,
        marks: Vec<LogMark>,
    }

    impl Log {
        fn of(cluster: u128) -> Self {
            let mut log = Self::default();
            log.append(Record::Found(ClusterId(cluster)));
            log
        }

        fn append(&mut self, record: Record) -> Effect {
            self.index += 1;
            let effect = self.state.apply(self.index, record);
            self.marks.extend(self.state.mark());
            effect
        }

        /// Raft writes an empty entry before each activation.
        fn activate(&mut self, nonce: u64) {
            let replica = ReplicaId(1);
            self.index += 1;
            self.append(Record::Activate { replica, nonce });
        }

        /// Appends five entries. The bits of `plan` say which are activations.
        fn grow(&mut self, plan: u64, nonces: u64) -> Vec<Self> {
            let step = |bit| {
                match plan >> bit & 1 {
                    1 => self.activate(nonces + bit),
                    _ => drop(self.append(Record::FeatureLevel(0))),
                }
                self.clone()
            };
            (0..5).map(step).collect()
        }

        fn compare(&mut self, mark: LogMark) -> Effect {
            let name = "orders".into();
            self.append(Record::Compare { name, mark })
        }
    }

    #[test]
    fn a_log_that_went_back_has_exactly_the_marks_from_before_its_copy() {
        for (plan, later) in (0..32).flat_map(|plan| (0..32).map(move |later| (plan, later))) {
            let mut whole = Log::of(7);
            for mut copy in whole.grow(plan, 100) {
                let kept = copy.marks.len();
                copy.activate(200);
                for grown in copy.grow(later, 300) {
                    for (place, mark) in whole.marks.iter().enumerate() {
                        assert!(whole.state.has_reached(mark));
                        assert_eq!(grown.state.has_reached(mark), place < kept, "{mark:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn the_first_id_stays_and_another_cluster_has_none_of_its_marks() {
        let mut log = Log::of(7);
        log.append(Record::Found(ClusterId(8)));
        assert_eq!(log.state.cluster(), Some(ClusterId(7)));
        assert!(!Log::of(8).state.has_reached(&log.marks[0]));
        assert!(!Log::default().state.has_reached(&log.marks[0]));
    }

    #[test]
    fn a_participant_that_was_down_for_very_many_leaders_comes_back() {
        let mut log = Log::of(7);
        (1..=2 * Lineage::STRETCHES_MAX as u64).for_each(|nonce| log.activate(nonce));
        assert!(log.marks.iter().all(|mark| log.state.has_reached(mark)));
    }

    #[test]
    fn a_restore_of_a_log_that_went_back_keeps_its_id_and_drops_its_aborts() {
        let mut whole = Log::of(7);
        let mut copy = whole.clone();
        whole.grow(0, 0);
        let (seen, txn) = (whole.marks[5], TxnId::from_u128(1));
        assert_eq!(whole.compare(seen), Effect::Nothing);
        copy.activate(1);
        let (digest, reason) = (None, AbortReason::Requested);
        copy.append(Record::Abort {
            txn,
            digest,
            reason,
        });
        assert_eq!(copy.compare(seen), Effect::WentBack("orders".into()));
        copy.state.restore_after_loss(Horizon(TxnId::from_u128(9)));
        assert_eq!(copy.state.record_state(txn), RecordState::Forgotten);
        assert!(copy.state.has_reached(&seen) && copy.state.mark().unwrap().follows(&seen));
        assert_eq!(copy.state.cluster(), Some(ClusterId(7)));
    }
}
