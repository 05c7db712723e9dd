//! The invariants of docs/internals/protocol.md, "Invariants": one function for each, which checks a view of
//! the whole system. The model checker and the tests use the same functions.
//!
//! The functions depend only on what participants and replicas have made durable or sent.

mod abort_evidence;
mod agreement;
mod client_truth;
mod closure;
mod durability;
mod forget;
mod forget_in_doubt;
mod history;
mod isolation;
mod one_value;
#[cfg(test)]
mod pair;
mod requests;
mod resurrection;
mod stability;
mod validity;
mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub use history::{History, Vote};

use crate::{
    Answer, Branch, Decision, Decisions, Digest, Horizon, ParticipantId, Reply, Request, TxnId,
};

/// The observable state of the whole system at one moment.
#[derive(Clone, Debug, Default)]
pub struct View<'a> {
    /// The applied state of every replica.
    pub decisions: Vec<&'a Decisions>,
    /// For each participant, the data that it would have after a restart.
    pub participants: BTreeMap<ParticipantId, Stored<'a>>,
    /// Replies to clients since the last view.
    pub replies: Vec<ClientReply<'a>>,
    /// Answers that participants have sent since the last view.
    pub answers: Vec<SentAnswer<'a>>,
}

/// One participant's disk, and the lasting effects of its resource.
#[derive(Clone, Copy, Debug)]
pub struct Stored<'a> {
    /// The horizon on disk.
    pub horizon: Horizon,
    /// The branches on disk.
    pub branches: &'a BTreeMap<TxnId, Branch>,
    /// The outcome of every prepared branch that the resource has ever committed or aborted.
    pub effects: &'a BTreeMap<(TxnId, Digest), Decision>,
    /// The transactions that hold locks.
    pub locked: &'a BTreeSet<TxnId>,
}

/// A reply to a client.
#[derive(Clone, Copy, Debug)]
pub struct ClientReply<'a> {
    /// The transaction.
    pub txn: TxnId,
    /// The content that the client asked about. `None` if it asked by id alone.
    pub digest: Option<Digest>,
    /// The reply.
    pub reply: &'a Reply,
}

/// An answer that a participant sent about its own branch.
#[derive(Clone, Copy, Debug)]
pub struct SentAnswer<'a> {
    /// The sender.
    pub from: ParticipantId,
    /// The transaction.
    pub txn: TxnId,
    /// The content.
    pub digest: Digest,
    /// The answer.
    pub answer: &'a Answer,
}

/// A request or an inquiry, sent by a participant or a leader.
#[derive(Clone, Copy, Debug)]
pub struct SentRequest<'a> {
    /// The participant that sent it, or `None` for a leader.
    pub from: Option<ParticipantId>,
    /// The transaction.
    pub txn: TxnId,
    /// The content.
    pub digest: Digest,
    /// The request, or `None` for an inquiry.
    pub request: Option<&'a Request>,
    /// The replicated state that the sending replica has applied. `None` if a participant sent the
    /// request.
    pub applied: Option<&'a Decisions>,
    /// Set if a participant sent the request in response to a peer's answer. Contains the peer, the
    /// content to which the answer refers, and the answer.
    pub in_response_to: Option<(ParticipantId, Digest, &'a Answer)>,
}

/// An invariant that does not hold.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{property} does not hold: {detail}")]
pub struct Violation {
    /// The name in docs/internals/protocol.md, "Invariants".
    pub property: &'static str,
    /// The facts that violate the invariant.
    pub detail: String,
}

impl Violation {
    fn new(property: &'static str, detail: impl fmt::Display) -> Self {
        let detail = detail.to_string();
        Self { property, detail }
    }
}

type Verdict = Result<(), Violation>;

/// Checks one step of an execution. `history` contains everything before the step, and `view` is
/// the state after it. Adds `view` to `history`, and returns the first violation.
pub fn check(history: &mut History, view: &View<'_>) -> Result<(), Violation> {
    let mut all = violations(history, view).into_iter();
    all.next().map_or(Ok(()), Err)
}

/// Like [`check`], but returns all violations.
pub fn violations(history: &mut History, view: &View<'_>) -> Vec<Violation> {
    let step = [
        stability::check(history, view),
        resurrection::check(history, view),
    ];
    let forgotten = [
        forget::check_branches(history, view),
        forget_in_doubt::check(history, view),
    ];
    history.observe(view);
    let rest = [
        agreement::check(history),
        validity::check(history),
        client_truth::check(history),
        one_value::check(history),
        witness::check(history),
        abort_evidence::check(history),
        closure::check(history),
        forget::check(history),
        durability::check(history, view),
        isolation::check(view),
    ];
    let all = step.into_iter().chain(rest).chain(forgotten);
    all.filter_map(Result::err).collect()
}

/// Checks requests and inquiries that were sent in the state `view`. `history` must already contain
/// `view`. An outcome may be sent only if it is certain and the sender has evidence of it.
pub fn check_requests(
    history: &History,
    view: &View<'_>,
    requests: &[SentRequest<'_>],
) -> Result<(), Violation> {
    requests::check(history, view, requests)
}

fn opposite(value: Decision) -> Decision {
    match value {
        Decision::Commit => Decision::Abort,
        Decision::Abort => Decision::Commit,
    }
}
