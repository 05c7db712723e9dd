//! Operators drain participants. The log has their last word, and each participant gets it with the directory, also if
//! it was away.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::sync::oneshot;
use triumvir_protocol::{ParticipantId, Record};
use triumvir_wire::versions::DRAIN_LEVEL;

use super::Owner;
use crate::state::input::DrainCall;

/// Callers that wait for a record of this kind, by the participant's name.
pub(super) type PendingDrains = HashMap<Arc<str>, Vec<oneshot::Sender<Option<bool>>>>;

impl Owner {
    /// Records that the participant `name` shall refuse new transactions, or accept them again. Replies whether that
    /// is recorded: not so below the feature level that has brought the record. `None` if there is no such participant.
    pub(super) fn on_drain_participant(&mut self, call: DrainCall) {
        let DrainCall {
            name,
            drained,
            by,
            reply,
        } = call;
        // A dropped `reply` tells the caller that this replica does not lead.
        if self.role.epoch().is_none() {
            return;
        }
        if self.decisions.participant(&name).is_none() {
            let _ = reply.send(None);
            return;
        }
        if self.decisions.feature_level() < DRAIN_LEVEL {
            let _ = reply.send(Some(false));
            return;
        }
        let verb = if drained { "drain" } else { "resume" };
        let action = format!("at {name}: {verb}");
        if !self.is_repeated(&by, &action) {
            self.record_action(&by, &action);
        }
        self.draining.entry(name.clone()).or_default().push(reply);
        self.proposals.extend([Record::Drain { name, drained }]);
    }

    /// The record was applied.
    pub(super) fn on_drain(&mut self, name: &str) {
        self.renew_directory();
        self.sessions.send_to_all();
        for reply in self.draining.remove(name).unwrap_or_default() {
            let _ = reply.send(Some(true));
        }
    }

    /// Whether the participant `name` refuses new transactions, or will do so when it is back.
    pub(super) fn is_drained(&self, participant: ParticipantId, name: &str) -> bool {
        let order = self.decisions.drains().get(name);
        self.sessions.is_drained(participant)
            || !self.sessions.is_up(participant) && order.is_some_and(|order| order.drained)
    }
}
