//! Operators drain participants. The log has their last word, and each participant gets it with the directory, also if
//! it was away.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::sync::oneshot;
use triumvir_protocol::{Decisions, ParticipantId, Record};

use super::audit;
use crate::owner::context::Context;
use crate::owner::sessions::Sessions;
use crate::state::input::DrainCall;

/// Callers that wait for a record of this kind, by the participant's name.
#[derive(Default)]
pub(crate) struct Drains {
    waiting: HashMap<Arc<str>, Vec<oneshot::Sender<Option<()>>>>,
}

impl Drains {
    /// Records that the participant `name` shall refuse new transactions, or accept them again. Replies once that
    /// is recorded, or with `None` if there is no such participant.
    pub(crate) fn on_call(&mut self, cx: &mut Context<'_>, call: DrainCall) {
        let DrainCall {
            name,
            drained,
            by,
            reply,
        } = call;
        // A dropped `reply` tells the caller that this replica does not lead.
        if !cx.leads() {
            return;
        }
        if cx.decisions.participant(&name).is_none() {
            let _ = reply.send(None);
            return;
        }
        let verb = if drained { "drain" } else { "resume" };
        let action = format!("at {name}: {verb}");
        if !audit::is_repeated(cx, &by, &action) {
            audit::record_action(cx, &by, &action);
        }
        self.waiting.entry(name.clone()).or_default().push(reply);
        cx.proposals.extend([Record::Drain { name, drained }]);
    }

    /// The record was applied.
    pub(crate) fn on_applied(&mut self, name: &str) {
        for reply in self.waiting.remove(name).unwrap_or_default() {
            let _ = reply.send(Some(()));
        }
    }

    /// This replica no longer leads.
    pub(crate) fn drop_calls(&mut self) {
        self.waiting.clear();
    }
}

/// Whether the participant `name` refuses new transactions, or will do so when it is back.
pub(crate) fn is_drained(
    decisions: &Decisions,
    sessions: &Sessions,
    participant: ParticipantId,
    name: &str,
) -> bool {
    let order = decisions.drains().get(name);
    sessions.is_drained(participant)
        || !sessions.is_up(participant) && order.is_some_and(|order| order.drained)
}
