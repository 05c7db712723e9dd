//! A commit request, as the owner task gets it.

use std::sync::Arc;

use tokio::sync::oneshot;
use triumvir_protocol::sagas::Then;
use triumvir_protocol::{Claim, Digest, Submission, TxnId};
use triumvir_transport::Origin;
use triumvir_wire::{ApiError, Charge};

use super::input::Answered;
use super::trace_parent::TraceParent;

/// It has up to three stages: `result`, `claim` and `submission`. The owner takes them in this order, and each can answer.
#[derive(Debug)]
pub(crate) struct Commit {
    pub(crate) txn: TxnId,
    /// What the attempt of a saga has returned.
    pub(crate) result: Option<StepResult>,
    /// The outside resources at which the caller has prepared work.
    pub(crate) claim: Option<Claim>,
    /// The parts for the participants.
    pub(crate) submission: Option<Submission>,
    /// The id was drawn for this call, so no other work can be prepared under it.
    pub(crate) own_id: bool,
    /// The caller waits until the participants have applied the commit.
    pub(crate) applied: bool,
    /// The caller carries the votes, and waits only for the PreCommit record.
    pub(crate) recorded: bool,
    /// The locks that it has seen after it has prepared.
    pub(crate) locks: Vec<i64>,
    /// Why it does not carry them. Empty if it has not said that.
    pub(crate) not_carried: Box<str>,
    /// The caller's span, if it is sampled.
    pub(crate) trace: Option<TraceParent>,
    /// The request counts against the memory budget while it waits here, even if its caller has gone.
    pub(crate) _charge: Arc<Charge>,
    pub(crate) origin: Origin,
    pub(crate) reply: oneshot::Sender<Answered>,
}

/// The results of the steps that a run has done before its last one. Other attempts have `None`.
pub(crate) type Passed = Option<Vec<Arc<str>>>;

/// The result of a step, and what follows that step.
#[derive(Clone, Debug)]
pub(crate) struct StepResult {
    pub(crate) value: Arc<str>,
    pub(crate) then: Then,
    pub(crate) passed: Passed,
}

impl Commit {
    /// `None` if the transaction has neither participants nor outside resources.
    pub(crate) fn digest(&self) -> Option<Digest> {
        let of_parts = self.submission.as_ref().map(|one| one.terms.digest);
        of_parts.or(self.claim.as_ref().map(|claim| claim.digest))
    }

    pub(crate) fn answer(self, answered: Answered) {
        let _ = self.reply.send(answered);
    }

    pub(crate) fn refuse(self, error: ApiError) {
        self.answer(Answered::Refused(error));
    }
}
