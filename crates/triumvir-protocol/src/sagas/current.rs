//! What a saga knows about its current step, and forgets when it leaves that step.

use std::sync::Arc;

use crate::{Rules, TxnId};

/// The state of the step or compensation that a saga is at.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct CurrentStep {
    /// How many attempts at the current step have failed.
    pub failures: u32,
    /// The last of them, and its error.
    pub error: Option<(TxnId, Arc<str>)>,
    /// After a failure: when the step is due again.
    pub retry_at: Option<u64>,
    /// Since when the current step has been due.
    pub due: u64,
    /// When the current call or local step was first handed out.
    pub called: Option<u64>,
    /// From when the deadline of the current step counts.
    pub began: Option<u64>,
    /// How many attempts at the current step have lost their lease.
    pub lapses: u32,
    /// When the time of the last attempt is over that has lost its lease, or was overdue.
    pub quiet: Option<u64>,
    /// Why the current step is not to be retried.
    pub given_up: Option<Arc<str>>,
    /// When the current wait runs out, or another step begins, if a step has said so.
    pub wake: Option<u64>,
    /// The last attempt has asked for a later one.
    pub postponed: bool,
    /// What an attempt at the current visit has left for the next.
    pub progress: Option<Arc<str>>,
    /// The call or local step has done its work, although its commit request was refused.
    pub took_effect: bool,
    /// An attempt at the call has failed, so it may have done its work whatever a later attempt says.
    pub may_have_acted: bool,
    /// The local step may have the marker of a worker whose choice the saga must not follow.
    pub has_foreign_marker: bool,
    /// How many steps from this one on a run may have done without a report, or may still do. It is 0 without such a run.
    pub reach: u32,
}

impl CurrentStep {
    /// A step that is due from `now` on, and has had no attempt.
    pub(crate) fn new(now: u64) -> Self {
        Self {
            due: now,
            ..Self::default()
        }
    }

    pub(super) fn note_progress(&mut self, rules: Rules, progress: Option<Arc<str>>) {
        if progress.is_some() && !rules.progress_lost() {
            self.progress = progress;
        }
    }
}
