//! Tells participants that were never asked to vote that a client has aborted a transaction.

use std::collections::HashMap;

use triumvir_protocol::{Decision, Digest, ParticipantId, RecordState, Request, TxnId};

use crate::owner::context::Context;

/// Participants to notify of an abort as soon as the log has a record of it.
#[derive(Default)]
pub(crate) struct AbortNotices {
    waiting: HashMap<TxnId, Vec<ParticipantId>>,
}

impl AbortNotices {
    /// A client aborts `txn`, and names the participants to notify.
    pub(crate) fn on_call(&mut self, cx: &mut Context<'_>, txn: TxnId, tell: Vec<ParticipantId>) {
        self.waiting.insert(txn, tell);
        self.send(cx, txn);
    }

    /// A record of `txn` was applied.
    pub(crate) fn on_applied(&mut self, cx: &mut Context<'_>, txn: TxnId) {
        if self.waiting.contains_key(&txn) {
            self.send(cx, txn);
        }
    }

    /// Sends the abort of `txn` to the participants that the client named, once the log has its record.
    /// These participants then undo the work that an application has prepared there, even if no one has
    /// asked to commit it.
    fn send(&mut self, cx: &mut Context<'_>, txn: TxnId) {
        let ended = match cx.decisions.record_state(txn) {
            RecordState::Absent | RecordState::Open(_) => return,
            RecordState::Ended(ended) => Some(ended),
            RecordState::Forgotten => None,
        };
        let tell = self.waiting.remove(&txn).unwrap_or_default();
        if let Some(ended) = ended.filter(|ended| ended.outcome == Decision::Abort) {
            let digest = ended.digest.unwrap_or(Digest([0; 32]));
            for participant in tell {
                cx.sessions
                    .send(participant, (txn, digest, Request::Abort).into());
            }
        }
    }

    /// This replica no longer leads.
    pub(crate) fn drop_calls(&mut self) {
        self.waiting.clear();
    }
}
