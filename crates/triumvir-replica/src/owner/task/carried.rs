//! The commit requests of applications that carry their votes. See docs/internals/carried-votes.md.

use triumvir_protocol::{ParticipantId, RecordState, Terms, TxnId};
use triumvir_wire::{ApiError, Code};

use super::Owner;
use crate::state::input::Answered;

impl Owner {
    /// Refuses votes for which no replica can have made an offer. Nobody would confirm their commit.
    pub(super) fn carried_refusal(&self, terms: &Terms) -> Option<Answered> {
        let decisions = &self.decisions;
        let takes_them = |id| {
            let known = decisions.participants().get(id);
            decisions.journals().contains_key(id)
                && known.is_some_and(|it| &*it.kind.name == "mariadb")
        };
        let is_possible = terms.participants.iter().all(takes_them);
        let detail = "`carried` names a participant whose votes cannot be carried";
        (!is_possible).then(|| Answered::Refused(ApiError::new(Code::Malformed, detail)))
    }

    /// Notes for `describe` which way `txn` has taken. The vote of `void` counts only in a record that exists already.
    pub(super) fn note_path(
        &mut self,
        txn: TxnId,
        is_proved: bool,
        void: Option<ParticipantId>,
        not_carried: Box<str>,
    ) {
        let Some(void) = void else {
            return self.history.set_path(txn, is_proved, not_carried);
        };
        if self.decisions.record_state(txn) == RecordState::Absent {
            let known = self.decisions.participants().get(&void);
            let name = known.map_or("", |it| &it.name);
            let why =
                format!("{name}: the connection has found a lock that its adapter no longer has");
            self.history.set_path(txn, false, why.into());
        }
    }

    /// Answers the callers that wait only for the record of `txn`, if it is applied. The coordinator has refused those
    /// with other content.
    pub(super) fn answer_recorded(&mut self, txn: TxnId) {
        if let RecordState::Open(_) = self.decisions.record_state(txn) {
            for caller in self.callers.recorded(txn) {
                self.role.leave(caller, txn);
            }
        }
    }
}
