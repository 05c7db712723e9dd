//! Describes outcomes and abort causes for clients and operators, and for log lines.

use triumvir_protocol::{AbortCause, AbortReason, Decision, NoReason, ParticipantId};
use triumvir_wire::document::publish::Blame;
use triumvir_wire::message::decision_wire;
use triumvir_wire::v1;

use crate::state::view::Directory;

/// The outcome of a transaction as the API reports it.
pub(crate) fn outcome(
    names: &Directory,
    outcome: Decision,
    cause: Option<&AbortCause>,
) -> v1::Outcome {
    let cause = match outcome {
        Decision::Commit => None,
        Decision::Abort => Some(abort_cause(
            names,
            cause.unwrap_or(&AbortCause::Unexplained),
        )),
    };
    v1::Outcome {
        decision: decision_wire(outcome),
        cause,
    }
}

fn abort_cause(names: &Directory, cause: &AbortCause) -> v1::AbortCause {
    use v1::abort_cause::Kind;
    let (kind, participant, no) = match cause {
        AbortCause::No(id, reason) => (Kind::No, Some(*id), Some(reason.clone().into())),
        AbortCause::Recorded(reason) => match reason {
            AbortReason::VoteTimeout(id) => (Kind::VoteTimeout, Some(*id), None),
            AbortReason::Requested => (Kind::Requested, None, None),
            AbortReason::Decided => (Kind::Decided, None, None),
            AbortReason::Reported(id) => (Kind::Reported, Some(*id), None),
            AbortReason::Fenced => (Kind::Fenced, None, None),
            AbortReason::Removed(id) => (Kind::Removed, Some(*id), None),
        },
        AbortCause::Unexplained => (Kind::Unspecified, None, None),
    };
    v1::AbortCause {
        kind: kind.into(),
        participant: participant.map(|id| names.name(id)).unwrap_or_default(),
        no,
        text: cause_text(names, cause),
        retryable: cause.is_retryable() || was_replaced(names, cause),
    }
}

/// Whether the transaction was aborted because a participant was removed whose name another one has now. So the
/// same work can succeed.
fn was_replaced(names: &Directory, cause: &AbortCause) -> bool {
    match cause {
        AbortCause::Recorded(AbortReason::Removed(id)) => names.id(&names.name(*id)) != Some(*id),
        _ => false,
    }
}

/// The cause of an abort as text.
pub(crate) fn cause_text(names: &Directory, cause: &AbortCause) -> String {
    let name = |id: &ParticipantId| names.name(*id);
    match cause {
        AbortCause::No(id, NoReason::Resource { code, detail, .. }) => {
            // The adapter of a broker tells the relay of an outbox in JSON which message it refuses.
            let blame = serde_json::from_str::<Blame>(detail).ok();
            match blame.filter(|_| matches!(&**code, "malformed" | "no-destination")) {
                Some(blame) => format!("{} refused: {code}: {blame}", name(id)),
                None => format!("{} refused: {code}: {detail}", name(id)),
            }
        }
        AbortCause::No(id, NoReason::Overtaken) => format!(
            "{} refused: an abort or a question about this transaction arrived before the request to \
             vote; use a new id",
            name(id)
        ),
        AbortCause::No(id, reason) => format!("{} refused: {}", name(id), reason.code()),
        AbortCause::Recorded(AbortReason::VoteTimeout(id)) => {
            format!("{} did not vote in time", name(id))
        }
        AbortCause::Recorded(AbortReason::Requested) => "a client asked to abort it".to_owned(),
        AbortCause::Recorded(AbortReason::Decided) => {
            "no commit request came in time, or its start or signal of a saga came too late"
                .to_owned()
        }
        AbortCause::Recorded(AbortReason::Reported(id)) => {
            format!("{} reported the abort", name(id))
        }
        AbortCause::Recorded(AbortReason::Fenced) => {
            "the participants decided to abort it".to_owned()
        }
        AbortCause::Recorded(AbortReason::Removed(id)) if was_replaced(names, cause) => {
            format!(
                "{} was replaced, because its data directory was lost",
                name(id)
            )
        }
        AbortCause::Recorded(AbortReason::Removed(id)) => {
            format!("{} was removed from the cluster", name(id))
        }
        AbortCause::Unexplained => "the cause is unknown".to_owned(),
    }
}
