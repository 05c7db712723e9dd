//! Records in the replicated log what operators ask for, before it is carried out.

use std::collections::HashMap;
use std::time::Duration;

use tokio::sync::oneshot;
use triumvir_protocol::{AuditEntry, Record};

use crate::owner::context::Context;
use crate::state::input::AuditedCall;

/// Calls of operators that are recorded before they are carried out. Each is answered when its entry is
/// applied.
#[derive(Default)]
pub(crate) struct Audit {
    waiting: HashMap<AuditEntry, Vec<oneshot::Sender<()>>>,
}

impl Audit {
    /// Records an action. The caller may carry it out when it gets its reply.
    pub(crate) fn on_call(
        &mut self,
        cx: &mut Context<'_>,
        by: &str,
        action: &str,
        reply: oneshot::Sender<()>,
    ) {
        // A dropped `reply` tells the caller that this replica does not lead.
        if !cx.leads() {
            return;
        }
        if is_repeated(cx, by, action) {
            let _ = reply.send(());
            return;
        }
        let entry = record_action(cx, by, action);
        self.waiting.entry(entry).or_default().push(reply);
    }

    /// Proposes the record of a call, and records its action. Replies when both are applied.
    pub(crate) fn on_record(&mut self, cx: &mut Context<'_>, call: AuditedCall) {
        if cx.leads() {
            cx.proposals.extend([call.record]);
            let entry = record_action(cx, &call.by, &call.action);
            self.waiting.entry(entry).or_default().push(call.reply);
        }
    }

    /// Records an action. The receiver tells when it is applied, and so all that was proposed before.
    pub(super) fn record_and_notify(
        &mut self,
        cx: &mut Context<'_>,
        by: &str,
        action: &str,
    ) -> oneshot::Receiver<()> {
        let entry = record_action(cx, by, action);
        let (recorded, applied) = oneshot::channel();
        self.waiting.entry(entry).or_default().push(recorded);
        applied
    }

    /// The record of an action was applied.
    pub(crate) fn on_applied(&mut self, entry: &AuditEntry) {
        for reply in self.waiting.remove(entry).unwrap_or_default() {
            let _ = reply.send(());
        }
    }

    /// This replica no longer leads.
    pub(crate) fn drop_calls(&mut self) {
        self.waiting.clear();
    }
}

/// Whether the last entry is about the same call. Clients and replicas repeat calls while the leader changes.
pub(super) fn is_repeated(cx: &Context<'_>, by: &str, action: &str) -> bool {
    let again = AuditEntry::new(cx.clock.millis(), by, action);
    cx.decisions.audit().back().is_some_and(|last| {
        let after = Duration::from_millis(again.at_millis.saturating_sub(last.at_millis));
        last.by == again.by && last.action == again.action && after < cx.config.call_timeout
    })
}

/// Proposes the record of an action. The records that are proposed after it are also applied after it.
pub(super) fn record_action(cx: &mut Context<'_>, by: &str, action: &str) -> AuditEntry {
    let entry = AuditEntry::new(cx.clock.millis(), by, action);
    cx.proposals.extend([Record::Audit(entry.clone())]);
    entry
}
