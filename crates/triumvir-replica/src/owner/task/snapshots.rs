//! Writes the snapshots of the replicated state. With each, the waiting sagas and the sealed outcomes go to the shelf, and
//! then leave the memory.

use tokio::sync::oneshot;
use triumvir_protocol::sagas::Parking;
use triumvir_replication::{NewSnapshot, Shelf};
use triumvir_wire::stored::encode_decisions;

use super::Owner;
use crate::shelf::{self, SagaShelf, SegmentRows};

/// The feature levels since which waiting sagas and sealed outcomes are on the shelf. A replica can take a snapshot while it
/// replays entries of lower levels.
const PARKING_LEVEL: u32 = 9;
const SEGMENT_LEVEL: u32 = 13;
/// So many sagas are dropped from memory between two other pieces of work.
const PARKED_AT_ONCE: usize = 1000;
/// So many outcomes or commits are in a segment at most. With one digest for all, its row nearly fills a page of 16 KiB.
const SEGMENT_MAX: u64 = 900;

/// The sagas of the last snapshot that are still in memory.
#[derive(Default)]
pub(super) struct Shelving {
    parking: Parking,
    /// It is there until the shelf has them.
    shelved: Option<oneshot::Receiver<()>>,
}

impl Owner {
    /// Copies the state and encodes the copy on another thread.
    pub(super) fn snapshot(&mut self, reply: oneshot::Sender<NewSnapshot>, shelf: Shelf) {
        self.park(usize::MAX);
        let (shelved, written) = oneshot::channel();
        shelf::attach(&mut self.decisions, &shelf);
        if self.decisions.feature_level() >= SEGMENT_LEVEL {
            self.decisions.plan_segments();
        }
        let parks = self.decisions.feature_level() >= PARKING_LEVEL;
        let sagas = self.decisions.sagas_mut();
        let parking = if parks {
            sagas.plan_parking()
        } else {
            Parking::new()
        };
        self.shelving = Shelving {
            parking: parking.clone(),
            shelved: Some(written),
        };
        let indexes_starts =
            sagas.parked() + parking.len() > 0 && self.decisions.saga_rules().deploys;
        let (state, shelved) = (self.decisions.clone(), Some(shelved));
        triumvir_storage::spawn_blocking(move || {
            let sagas = SagaShelf(shelf.clone()).changes(&parking, indexes_starts);
            let segments = SegmentRows::new(shelf).changes(&state);
            match sagas.and_then(|sagas| Ok(segments?.into_iter().chain(sagas).collect())) {
                Ok(changes) => {
                    let state = encode_decisions(&state).into();
                    let _ = reply.send(NewSnapshot {
                        state,
                        changes,
                        shelved,
                    });
                }
                // Without a reply, replication stops.
                Err(error) => tracing::error!(%error, "cannot read the shelf"),
            }
        });
    }

    /// The state is that of another snapshot now.
    pub(super) fn on_installed(&mut self, shelf: &Shelf) {
        self.shelving = Shelving::default();
        shelf::attach(&mut self.decisions, shelf);
        self.seal();
    }

    /// Puts older outcomes into segments, which a snapshot need not copy. Where snapshots are frequent and outcomes are few,
    /// the segments are smaller.
    pub(super) fn seal(&mut self) {
        let entries = self.config.raft.snapshot_every_entries;
        let size = (entries / 10).max(self.decisions.ended().len() as u64 / 1000);
        self.decisions.seal(size.clamp(1, SEGMENT_MAX) as usize);
    }

    /// The log still has the data of an erased saga, and would hand it to a new replica.
    pub(super) fn purge_erased(&mut self) {
        if let Some(log) = &self.log
            && let Some(index) = self.erased.take()
        {
            log.purge_soon(index);
        }
    }

    pub(super) fn park_some(&mut self) {
        self.park(PARKED_AT_ONCE);
    }

    fn park(&mut self, count: usize) {
        let Shelving { parking, shelved } = &mut self.shelving;
        if shelved
            .take_if(|shelved| shelved.try_recv().is_ok())
            .is_some()
        {
            self.decisions.on_segments_written();
        }
        if shelved.is_none() && !parking.is_empty() {
            let last = parking.split_off(parking.len().saturating_sub(count));
            self.decisions.sagas_mut().park(last);
        }
    }
}
