//! What the driver does differently if the journal is in tables. Most ended branches are not in memory, and a former
//! holder may have committed without a record.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use futures::future::try_join_all;
use triumvir_protocol::{
    Answer, BranchState, Decision, Force, Horizon, HorizonNotice, Message, ParticipantOutputs,
    Request, TxnId,
};
use triumvir_storage::StorageError;
use triumvir_wire::ids;

use super::Driver;
use crate::Write;
use crate::driver::erased::AnyResource;
use crate::journal::{Contents, JournalEntry};
use crate::members::context::Input;
use crate::resource::ResourceError;
use crate::tables::{self, RECENT_MAX, Rows, Wanted};

/// A vote does not raise the journal's number, so that does not show this loss.
const LOST_VOTE: &str = "the journal lacks the vote for a transaction whose commit is recorded: the database was restored, or \
    a failover has lost writes";

/// The time in which this process holds the database's lock.
#[derive(Debug)]
pub(crate) struct HolderTerm {
    rows: Arc<Rows>,
    /// A transaction at or below this may have a row although its branch is not in memory.
    floor: TxnId,
    /// The ended branches in memory, in the order in which they came there.
    ended: VecDeque<TxnId>,
    /// What [`Resource::has_committed`](crate::Resource::has_committed) has said, unless that was *no*.
    fates: BTreeMap<TxnId, Option<bool>>,
    /// The last notice in the present batch.
    notice: Option<HorizonNotice>,
}

impl HolderTerm {
    /// Asks the resource about every branch that the journal has as prepared.
    pub(crate) async fn begin(
        rows: Arc<Rows>,
        contents: &Contents,
        resource: &dyn AnyResource,
    ) -> Result<Self, ResourceError> {
        let asks = resource.holds_journal() && follows("copy::ask-fate");
        let prepared = contents
            .branches
            .iter()
            .filter(|(_, branch)| asks && matches!(branch.state, BranchState::Prepared { .. }));
        let ask = async |txn: TxnId| Ok((txn, resource.has_committed(txn).await?));
        let mut fates = try_join_all(prepared.map(|(txn, _)| ask(*txn))).await?;
        fates.retain(|(_, fate)| *fate != Some(false));
        Ok(Self {
            rows,
            floor: contents.highest,
            ended: VecDeque::new(),
            fates: fates.into_iter().collect(),
            notice: None,
        })
    }

    /// Notes a change that goes into the journal.
    pub(super) fn recorded(&mut self, force: &Force) {
        if let Force::Branch(txn, branch) = force
            && !branch.is_live()
        {
            self.fates.remove(txn);
            self.ended.push_back(*txn);
        }
    }

    /// Notes what is over.
    pub(super) fn notified(&mut self, notice: HorizonNotice) {
        self.notice = Some(notice);
    }
}

/// Whether the rule with this failpoint is followed. Only the simulator breaks one.
fn follows(rule: &str) -> bool {
    #[cfg(feature = "failpoints")]
    if !crate::failpoint::reach(rule) {
        return false;
    }
    let _ = rule;
    true
}

impl Driver {
    /// Goes on with the commits that a former holder has begun.
    pub(super) fn begin_term(&mut self, out: &mut ParticipantOutputs) {
        for (&txn, fate) in self.term.iter().flat_map(|term| &term.fates) {
            match fate {
                Some(_) => self.participant.on_found_committed(txn, out),
                None => {
                    tracing::error!(%txn, "the database does not show whether this transaction was committed")
                }
            }
        }
    }

    /// Ends the term if the journal lacks a transaction on which it has `voted`. It would refuse that, while others commit it.
    pub(super) async fn check_votes(&mut self, mut voted: Vec<TxnId>) {
        // Only above the horizon does a missing row prove anything, because older ones are deleted.
        voted.retain(|txn| self.term.is_some() && *txn > self.participant.horizon().0);
        self.load_rows(voted.clone()).await;
        let branches = self.participant.branches();
        if let Some(txn) = voted.iter().find(|txn| !branches.contains_key(txn)) {
            tracing::error!(%txn, "{LOST_VOTE}");
            let damage = Write::of(JournalEntry::Damage(LOST_VOTE));
            // The writer's failure ends the term.
            let _ = self.submitter.writes().force(damage).await;
        }
    }

    /// Whether the branch of `txn` may have accepted commit, although its record does not say so.
    pub(super) fn is_unsure(&self, txn: TxnId) -> bool {
        let fate = self.term.as_ref().and_then(|term| term.fates.get(&txn));
        fate == Some(&None)
    }

    /// Whether to ignore `request`, because an answer could help to abort what is committed.
    pub(super) fn must_not_answer(&self, txn: TxnId, request: &Request) -> bool {
        let aborts = matches!(
            request,
            Request::Fence { .. }
                | Request::Accept {
                    value: Decision::Abort,
                    ..
                }
        );
        aborts && self.is_unsure(txn)
    }

    /// Sends the acknowledgement in `out` at once. The commit itself is the record that it needs.
    pub(super) fn acknowledge_now(&self, out: &mut ParticipantOutputs) {
        let acks = out.send.extract_if(.., |(.., message)| {
            matches!(message, Message::Answer(Answer::Ack { .. }))
        });
        for (target, txn, digest, ack) in acks {
            self.submitter.send_now(target, (txn, digest, ack));
        }
    }

    /// Reads the rows that `input` is about, if they are not in memory. Nothing else happens meanwhile.
    pub(super) async fn load_for(&mut self, input: &Input) {
        let txns = match input {
            _ if self.term.is_none() => return,
            Input::Coordinator { requests, .. } => requests.iter().map(|(txn, ..)| *txn).collect(),
            Input::Peer { messages, .. } => messages.iter().map(|(txn, ..)| *txn).collect(),
            Input::Lost(asked) => {
                let polled = asked.question.poll.iter();
                polled
                    .filter_map(|poll| ids::txn("txn", &poll.txn).ok())
                    .collect()
            }
            _ => return,
        };
        self.load_rows(txns).await;
    }

    /// The same for the rows of `txns`.
    pub(super) async fn load_rows(&mut self, mut txns: Vec<TxnId>) {
        let Some(term) = &self.term else { return };
        txns.retain(|txn| *txn <= term.floor && !self.participant.branches().contains_key(txn));
        if !txns.is_empty() {
            txns.sort_unstable();
            txns.dedup();
            self.load_or_stop(Wanted::These(txns)).await;
        }
    }

    /// The same for the rows that keep this participant from joining a cluster that was restored with `bound`.
    pub(super) async fn load_above(&mut self, bound: Horizon) {
        let has_rows = self.term.as_ref().is_some_and(|term| bound.0 < term.floor);
        if has_rows && bound > self.joined.bound {
            self.load_or_stop(Wanted::Above(bound.0)).await;
        }
    }

    async fn load_or_stop(&mut self, wanted: Wanted) {
        if follows("copy::read-ended")
            && let Err(error) = Box::pin(self.load(wanted)).await
        {
            // Without the rows, any answer could be wrong.
            self.submitter.fail(error);
            std::future::pending().await
        }
    }

    async fn load(&mut self, wanted: Wanted) -> Result<(), StorageError> {
        // A branch may have left memory before its row was written.
        self.submit();
        self.submitter.wait_until_durable().await?;
        let Some(term) = &mut self.term else {
            return Ok(());
        };
        let rows = term.rows.read(wanted).await?;
        for row in rows.iter().filter(|row| row.ended.is_some()) {
            self.participant.load(row.txn, tables::decode(row)?);
            term.ended.push_back(row.txn);
        }
        Ok(())
    }

    /// Called after a batch was submitted, and never between [`load_for`](Self::load_for) and its input. Drops the
    /// oldest ended branches from memory.
    pub(super) fn trim(&mut self) {
        let Some(term) = &mut self.term else {
            return;
        };
        if let Some(notice) = term.notice.take() {
            term.rows.set_over(notice);
        }
        for txn in term
            .ended
            .drain(..term.ended.len().saturating_sub(RECENT_MAX))
        {
            self.participant.unload(txn);
            self.memory.release(txn);
            term.floor = term.floor.max(txn);
        }
    }
}
