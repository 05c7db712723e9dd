//! Transactions whose votes the application carries. See docs/internals/carried-votes.md.
//!
//! A commit request without payloads proves all votes. With payloads, the leader asks the participants as usual.

use super::in_flight::{InFlight, InFlightState};
use super::outputs::CoordinatorOutputs;
use crate::{ParticipantId, Payload, TxnId};

impl InFlight {
    /// Whether only a request of the application can lead to a commit. It may have rolled back before it has sent one.
    pub(super) fn awaits_application(&self) -> bool {
        self.terms.digest.is_carried() && self.payloads.is_empty() && !self.checks_proof
    }

    /// Goes on after a commit request. If the record exists, the application has left the rest to the participants.
    pub(super) fn on_carried_request(
        &mut self,
        txn: TxnId,
        is_proved: bool,
        void: Option<ParticipantId>,
        out: &mut CoordinatorOutputs,
    ) {
        if void.is_some() && self.state == InFlightState::Voting {
            // Without payloads, a holder takes its branch over before it answers, even if it is drained.
            self.checks_proof = true;
            return self.ask_votes(txn, out);
        }
        let voters = self.terms.participants.clone();
        for &voter in voters.iter() {
            match &self.state {
                InFlightState::Voting if is_proved => {
                    self.on_vote(txn, voter, Payload::from([]), true, out);
                }
                InFlightState::Committed { unconfirmed, .. } if !unconfirmed.contains(&voter) => {}
                InFlightState::Recorded { .. } | InFlightState::Committed { .. } => {
                    self.remind(txn, voter, out);
                }
                InFlightState::Voting | InFlightState::Aborted { .. } => {}
            }
        }
    }
}
