//! Writes the snapshots of the replicated state. With each, the waiting sagas go to the shelf, and then leave the memory.

use std::sync::Arc;

use tokio::sync::oneshot;
use triumvir_protocol::sagas::Parking;
use triumvir_replication::{NewSnapshot, Shelf};
use triumvir_wire::stored::encode_decisions;
use triumvir_wire::versions::FLOW_LEVEL;

use super::Owner;
use crate::shelf::SagaShelf;

/// So many sagas are dropped from memory between two other pieces of work.
const PARKED_AT_ONCE: usize = 1000;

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
        let (shelf, (shelved, written)) = (SagaShelf(shelf), oneshot::channel());
        // Below that level, an earlier version may still get this snapshot.
        let parks = self.decisions.feature_level() >= FLOW_LEVEL;
        let sagas = self.decisions.sagas_mut();
        sagas.use_shelf(Arc::new(shelf.clone()));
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
        triumvir_storage::spawn_blocking(move || match shelf.changes(&parking, indexes_starts) {
            Ok(changes) => {
                let state = encode_decisions(&state).into();
                let _ = reply.send(NewSnapshot {
                    state,
                    changes,
                    shelved,
                });
            }
            // Without a reply, replication stops.
            Err(error) => tracing::error!(%error, "cannot read the waiting sagas"),
        });
    }

    /// The state is that of another snapshot now.
    pub(super) fn on_installed(&mut self, shelf: Shelf) {
        self.shelving = Shelving::default();
        self.decisions
            .sagas_mut()
            .use_shelf(Arc::new(SagaShelf(shelf)));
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
        shelved.take_if(|shelved| shelved.try_recv().is_ok());
        if shelved.is_none() && !parking.is_empty() {
            let last = parking.split_off(parking.len().saturating_sub(count));
            self.decisions.sagas_mut().park(last);
        }
    }
}
