//! Records logouts from the console in the replicated log. They get no entry in the audit log, which a viewer could fill.

use tokio::sync::oneshot;
use triumvir_protocol::{Decisions, Logout, Record};

use crate::owner::context::Context;

/// The logouts that are proposed, and not applied yet.
#[derive(Default)]
pub(crate) struct Logouts {
    waiting: Vec<(Logout, oneshot::Sender<()>)>,
}

impl Logouts {
    /// Replies when the sessions are ended.
    pub(crate) fn on_call(
        &mut self,
        cx: &mut Context<'_>,
        logout: Logout,
        reply: oneshot::Sender<()>,
    ) {
        // A dropped `reply` tells the caller that this replica does not lead.
        if cx.decisions.revocations().covers(&logout) {
            let _ = reply.send(());
        } else if cx.leads() {
            cx.proposals.extend([Record::LogOut(logout.clone())]);
            self.waiting.push((logout, reply));
        }
    }

    /// The revocations have a new version.
    pub(crate) fn on_applied(&mut self, decisions: &Decisions) {
        let all = decisions.revocations();
        for (_, reply) in self
            .waiting
            .extract_if(.., |(logout, _)| all.covers(logout))
        {
            let _ = reply.send(());
        }
    }

    /// This replica no longer leads.
    pub(crate) fn drop_calls(&mut self) {
        self.waiting.clear();
    }
}
