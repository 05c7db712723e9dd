//! What happens when the timer of a branch expires.

use triumvir_protocol::{Accepted, BranchState, ParticipantOutputs, ParticipantTimer, TxnId};

use super::Driver;

/// An expired timer that can end its branch because of the branch's own record. A crash could still lose a record that
/// is not on disk. So the timer takes effect only when it is *confirmed*: all earlier records are durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Expired {
    /// With what the branch had accepted at that time.
    Fence(TxnId, Option<Accepted>),
    Finish(TxnId),
}

impl Driver {
    pub(super) fn on_timer(&mut self, txn: TxnId, timer: ParticipantTimer) {
        self.watch.expired(txn, timer);
        let mut out = ParticipantOutputs::default();
        match timer {
            ParticipantTimer::Work => self.participant.on_work_timeout(txn, &mut out),
            ParticipantTimer::Inquire => self.participant.on_inquire(txn, &mut out),
            ParticipantTimer::Fence if self.is_unsure(txn) => {}
            ParticipantTimer::Fence => self.batch.confirm(self.fence(txn)),
            ParticipantTimer::Finish => self.batch.confirm(Expired::Finish(txn)),
        }
        self.absorb(out, None);
    }

    pub(super) fn on_confirmed(&mut self, expired: Expired) {
        let mut out = ParticipantOutputs::default();
        match expired {
            // The branch has accepted abort while the timer waited, and that may not be durable yet.
            Expired::Fence(txn, _) if expired != self.fence(txn) => {
                self.batch.confirm(self.fence(txn));
            }
            Expired::Fence(txn, _) => self.participant.on_fence(txn, &mut out),
            Expired::Finish(txn) if self.awaited.contains_key(&txn) => {
                self.participant.on_pre_committed(txn, &mut out);
            }
            Expired::Finish(txn) => self.participant.on_finish(txn, &mut out),
        }
        self.absorb(out, None);
    }

    /// The fence timer of `txn`, if it expires now.
    fn fence(&self, txn: TxnId) -> Expired {
        match self.participant.branches().get(&txn).map(|own| &own.state) {
            Some(BranchState::Prepared { accepted, .. }) => Expired::Fence(txn, *accepted),
            _ => Expired::Fence(txn, None),
        }
    }
}
