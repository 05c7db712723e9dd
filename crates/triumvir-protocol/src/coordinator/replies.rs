//! Answers the callers of a transaction in flight.

use super::in_flight::{InFlight, InFlightState};
use super::outputs::{CoordinatorOutputs, CoordinatorTimer, Reply};
use crate::{ParticipantId, TxnId};

impl InFlight {
    pub(super) fn reply_all(&mut self, txn: TxnId, reply: &Reply, out: &mut CoordinatorOutputs) {
        for caller in std::mem::take(&mut self.callers) {
            out.reply(caller, txn, reply.clone());
        }
    }

    pub(super) fn answer_if_decided(&mut self, txn: TxnId, out: &mut CoordinatorOutputs) {
        match &self.state {
            InFlightState::Committed { .. } => self.answer_committed(txn, out),
            InFlightState::Aborted { cause, .. } => {
                let reply = Reply::Aborted(cause.clone());
                self.reply_all(txn, &reply, out);
            }
            InFlightState::Voting | InFlightState::Recorded { .. } => {}
        }
    }

    /// Answers the callers of a committed transaction. If only a former leader received some of the
    /// results, first requests them again. If results are still missing when the resend timer
    /// fires, [`on_resend`](Self::on_resend) answers without them.
    pub(super) fn answer_committed(&mut self, txn: TxnId, out: &mut CoordinatorOutputs) {
        if self.callers.is_empty() {
            return;
        }
        let missing = |id: &&ParticipantId| !self.results.contains_key(id);
        if self.terms.participants.iter().any(|id| missing(&id)) {
            for &participant in self.terms.participants.iter().filter(missing) {
                self.ask_vote(txn, participant, out);
            }
            out.timer(txn, CoordinatorTimer::Resend);
        } else {
            self.give_results(txn, out);
        }
    }

    /// Answers the callers of a committed transaction with the results received so far.
    pub(super) fn give_results(&mut self, txn: TxnId, out: &mut CoordinatorOutputs) {
        if matches!(self.state, InFlightState::Committed { .. }) && !self.callers.is_empty() {
            let reply = Reply::Committed {
                results: self.results.clone(),
            };
            self.reply_all(txn, &reply, out);
        }
    }
}
