//! Whether this replica follows or leads, and the state of one leadership.

use triumvir_protocol::{Caller, Coordinator, CoordinatorTimer, Epoch, TxnId};

use super::timers::Timers;

/// The role of this replica.
pub(super) enum Role {
    /// Another replica leads, or no replica does.
    Following,
    /// Raft has elected this replica, and its activation record is not applied yet.
    Activating {
        /// Raft's term.
        term: u64,
        /// Identifies the activation record.
        nonce: u64,
    },
    /// This replica leads: the latest applied activation record is its own.
    Leading(Box<Leading>),
}

/// The state of one leadership.
pub(super) struct Leading {
    pub(super) term: u64,
    pub(super) coordinator: Coordinator,
    pub(super) timers: Timers,
}

impl Role {
    /// The epoch under which this replica leads, or `None`.
    pub(super) fn epoch(&self) -> Option<Epoch> {
        self.coordinator().map(Coordinator::epoch)
    }

    /// The coordinator, if this replica leads.
    pub(super) fn coordinator(&self) -> Option<&Coordinator> {
        match self {
            Self::Leading(leading) => Some(&leading.coordinator),
            Self::Following | Self::Activating { .. } => None,
        }
    }

    /// Waits for the next timer to expire. Never returns unless this replica leads.
    pub(super) async fn next_timer(&mut self) -> (TxnId, CoordinatorTimer) {
        match self {
            Self::Leading(leading) => leading.timers.next().await,
            Self::Following | Self::Activating { .. } => std::future::pending().await,
        }
    }

    /// Tells the coordinator that the caller no longer waits.
    pub(super) fn leave(&mut self, caller: Caller, txn: TxnId) {
        if let Self::Leading(leading) = self {
            leading.coordinator.leave(caller, txn);
        }
    }

    pub(super) fn term(&self) -> Option<u64> {
        match self {
            Self::Following => None,
            Self::Activating { term, .. } => Some(*term),
            Self::Leading(leading) => Some(leading.term),
        }
    }
}
