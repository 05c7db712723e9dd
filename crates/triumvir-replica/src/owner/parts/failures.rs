//! The transactions that failed last, for operators. The leader records them in the log, so that every replica knows
//! them, also after a restart.

use triumvir_protocol::{
    AbortCause, AbortReason, Decision, Decisions, Failed, Record, RecordState, TxnId,
};
use triumvir_wire::{ids, v1};

use crate::observe::{causes, metrics, refusals};
use crate::owner::context::Context;
use crate::state::input::ListQuery;
use crate::time::clock::ClusterClock;

/// How many failures are recorded at once. If there are more, the others are only counted.
const RECORDED_MAX: usize = 100;

/// Failed transactions that are not recorded yet.
#[derive(Default)]
pub(crate) struct Failures {
    unrecorded: Vec<Record>,
}

impl Failures {
    /// Notes that `txn` was aborted for this cause. Lock conflicts are normal, and so are aborts that a client asks for.
    pub(crate) fn note(&mut self, cx: &Context<'_>, txn: TxnId, cause: Option<&AbortCause>) {
        let (is_listed, counted_as) = match cause {
            Some(AbortCause::No(_, reason)) if reason.is_retryable() => {
                let found = refusals::UNABLE
                    .into_iter()
                    .find(|code| *code == reason.code());
                (found.is_some(), found)
            }
            Some(AbortCause::No(_, reason)) => {
                let mut codes = triumvir_findings::OF_SETUP.into_iter();
                (true, codes.find(|code| *code == reason.code()))
            }
            Some(AbortCause::Recorded(AbortReason::Requested) | AbortCause::Unexplained) | None => {
                (false, None)
            }
            Some(recorded) => (true, Some(metrics::reason(recorded))),
        };
        if !is_listed {
            return;
        }
        // A request that a participant has refused leaves no record, so it runs again if it is resent.
        if cx.history.get(txn).is_some_and(|entry| entry.was_aborted)
            || cx.decisions.failed().iter().any(|failed| failed.txn == txn)
            || self
                .unrecorded
                .iter()
                .any(|one| matches!(one, Record::Failed(failed) if failed.txn == txn))
        {
            return;
        }
        counted_as.into_iter().for_each(metrics::failed);
        if self.unrecorded.len() >= RECORDED_MAX {
            return;
        }
        let outcome = causes::outcome(cx.directory, Decision::Abort, cause);
        let cause = outcome.cause.unwrap_or_default();
        let listed = cx.history.get(txn).map(|entry| entry.branches.keys());
        let names = listed
            .into_iter()
            .flatten()
            .map(|id| cx.directory.name(*id));
        self.unrecorded.push(Record::Failed(Failed {
            txn,
            participants: names.map(Into::into).collect(),
            by: cause.participant.into(),
            code: Record::cut(&cause.no.unwrap_or_default().code).into(),
            text: Record::cut(&cause.text).into(),
            retryable: cause.retryable,
        }));
    }

    /// Notes a commit request if it comes too late: the cluster has given up waiting for it, and has aborted `txn`.
    pub(crate) fn note_if_late(&mut self, cx: &Context<'_>, txn: TxnId) {
        if let RecordState::Ended(ended) = cx.decisions.record_state(txn)
            && ended.reason == Some(AbortReason::Decided)
            && cx.leads()
        {
            self.note(cx, txn, Some(&AbortCause::Recorded(AbortReason::Decided)));
        }
    }

    /// Records the failures since the last call.
    pub(crate) fn record(&mut self, cx: &mut Context<'_>) {
        if cx.leads() {
            cx.proposals.extend(self.unrecorded.drain(..));
        }
    }
}

/// The latest failures, oldest first.
pub(crate) fn list(
    decisions: &Decisions,
    clock: &ClusterClock,
    query: ListQuery,
) -> v1::ListResponse {
    let all = decisions.failed();
    let summary = |failed: &Failed| v1::TransactionSummary {
        txn: ids::txn_bytes(failed.txn),
        state: v1::State::Aborted.into(),
        outcome: Some(outcome(failed)),
        age_millis: clock.millis().saturating_sub(failed.txn.millis()),
        participants: failed
            .participants
            .iter()
            .map(ToString::to_string)
            .collect(),
        ..v1::TransactionSummary::default()
    };
    let earlier = all.len().saturating_sub(query.limit);
    v1::ListResponse {
        transactions: all.iter().skip(earlier).map(summary).collect(),
        more: earlier > 0 || all.len() == Decisions::FAILED_MAX,
        committed: false,
    }
}

fn outcome(failed: &Failed) -> v1::Outcome {
    let no = v1::NoVote {
        code: failed.code.to_string(),
        ..v1::NoVote::default()
    };
    v1::Outcome {
        decision: v1::Decision::Abort.into(),
        cause: Some(v1::AbortCause {
            participant: failed.by.to_string(),
            no: (!failed.code.is_empty()).then_some(no),
            text: failed.text.to_string(),
            retryable: failed.retryable,
            ..v1::AbortCause::default()
        }),
    }
}
