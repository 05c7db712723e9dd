//! All copies of a participant are one acceptor. Its disk is what the synchronous standby has: the tables, and the
//! commits of work.
//!
//! The judge sees a write when the holder learns that it is durable, or else when the next holder begins.

use std::collections::BTreeSet;

use triumvir_participant::OnDisk;
use triumvir_protocol::{Answer, Message, ParticipantId, Request, TxnId};

use super::{Content, Judge, differences};
use crate::network::NodeId;

/// Who speaks for a participant.
#[derive(Debug, Default)]
pub(super) struct Holders {
    pub(super) participant: Option<ParticipantId>,
    present: Option<NodeId>,
    former: BTreeSet<NodeId>,
    /// The transactions whose work is committed, and those of them that were so when the present holder began.
    committed: BTreeSet<TxnId>,
    inherited: BTreeSet<TxnId>,
}

impl Holders {
    /// Whether `node` says with `message` that it is in doubt about `txn`, although a former holder has committed it.
    pub(super) fn is_in_false_doubt(&self, node: NodeId, txn: TxnId, message: &Message) -> bool {
        let is_in_doubt = matches!(
            message,
            Message::Inquiry(_)
                | Message::Request(Request::Poll | Request::Fence { .. })
                | Message::Answer(
                    Answer::Prepared { .. } | Answer::Promise { .. } | Answer::Refuse { .. }
                )
        );
        is_in_doubt && self.present == Some(node) && self.inherited.contains(&txn)
    }

    /// Whether `node` is a former holder, and the journal may have moved on since `message` was true. It is like any
    /// message that arrives late.
    pub(super) fn is_late(&self, node: NodeId, message: &Message) -> bool {
        let is_final = matches!(
            message,
            Message::Request(_) | Message::Answer(Answer::No { .. })
        );
        self.former.contains(&node) && !is_final
    }
}

impl Judge {
    /// The copy `node` of the participant `name` has the lock, and former holders have left this `journal`.
    pub(crate) fn taken_over(
        &self,
        name: &str,
        node: NodeId,
        journal: Option<(ParticipantId, OnDisk)>,
    ) {
        let state = &mut *self.lock();
        let holders = state.holders.entry(name.to_owned()).or_default();
        holders.former.extend(holders.present.replace(node));
        holders.former.remove(&node);
        holders.inherited.clone_from(&holders.committed);
        let Some((id, disk)) = journal else {
            return;
        };
        holders.participant = Some(id);
        state.ids.insert(node, id);
        for txn in differences(&state.disks.entry(id).or_default().branches, &disk.branches) {
            state.judge(txn, |case| case.unanswered(id, disk.branches.get(&txn)));
        }
        state.written(id, disk, Vec::new());
    }

    /// Like [`watch`](Self::watch). `write` returns the journal if it has written a batch.
    pub(crate) fn watch_copy(
        &self,
        node: NodeId,
        write: impl FnOnce() -> Option<(ParticipantId, OnDisk)>,
    ) {
        let is_present = |holders: &Holders| holders.present == Some(node);
        if !self.lock().holders.values().any(is_present) {
            write();
            return;
        }
        self.lock().released = Some(Vec::new());
        let journal = write();
        let mut state = self.lock();
        let released = state.released.take().unwrap_or_default();
        if let Some((id, disk)) = journal {
            for holders in state.holders.values_mut().filter(|own| is_present(own)) {
                holders.participant = Some(id);
            }
            state.ids.insert(node, id);
            state.written(id, disk, released);
        }
    }

    /// The commit of the work of `txn` at the participant `name` is durable.
    pub(crate) fn committed(&self, name: &str, txn: TxnId) {
        let mut state = self.lock();
        state.follow(txn, |story| {
            story.stored(Content::Rival, name, "the holder")
        });
        let holders = state.holders.entry(name.to_owned()).or_default();
        holders.committed.insert(txn);
        if let Some(id) = holders.participant {
            state.judge(txn, |case| case.committed(id));
        }
    }
}
