//! What operators ask the owner task: to drain the participant, and which branches have not ended.

use std::collections::BTreeSet;

use tokio::sync::oneshot;

use super::Driver;
use crate::Write;
use crate::journal::JournalEntry;
use crate::resource::Unfinished;

impl Driver {
    /// Refuses new branches from now on, or accepts them again.
    pub(super) fn set_drained(
        &mut self,
        drained: bool,
        order: Option<u64>,
        reply: oneshot::Sender<Vec<Unfinished>>,
    ) {
        let changed = |old: &mut bool| std::mem::replace(old, drained) != drained;
        if self.drained.send_if_modified(changed) {
            match drained {
                true => tracing::warn!("drained by an operator: new transactions are refused"),
                false => tracing::warn!("resumed by an operator: new transactions are accepted"),
            }
            self.calls.drained(drained);
        }
        let write = Write::of(JournalEntry::Drained { drained, order });
        self.report_undecided(write, reply);
    }

    /// Replies with the branches that have not ended, and what each waits for, once `write` is durable.
    pub(super) fn report_undecided(
        &mut self,
        write: Write,
        reply: oneshot::Sender<Vec<Unfinished>>,
    ) {
        let (branches, called) = (self.participant.branches(), self.calls.called());
        let wait = |txn| Unfinished {
            txn: Some(txn),
            waits_for: match branches.contains_key(&txn) {
                _ if called.contains(&txn) => {
                    "this participant's store, whose last call has not ended"
                }
                true => "the cluster's decision",
                false => "this participant's vote",
            }
            .to_owned(),
            for_a_person: false,
        };
        let txns: BTreeSet<_> = self
            .memory
            .undecided()
            .chain(called.iter().copied())
            .collect();
        let undecided = txns.into_iter().map(wait).collect();
        // The operator may have stopped waiting.
        let write = write.on_durable(move || drop(reply.send(undecided)));
        self.batch.write(write);
    }
}
