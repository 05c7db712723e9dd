//! Conversions of the messages of the commit protocol: requests, answers and inquiries, and the
//! envelopes that add the transaction id and the digest.
//!
//! The conversions also check what each sender may send. A replica never sends `Poll`, a question
//! between participants, and only uses ballots of the coordinator. A participant never asks another
//! one to vote, and only proposes abort, with a ballot of a participant. Whoever receives this
//! proposal must check that the ballot belongs to the sender.

use crate::v1;

mod answer;
mod envelope;
mod horizon;
mod mark;
mod request;
mod terms;

pub(crate) use answer::{acceptor_state, acceptor_state_wire};
pub use request::{inquiry, request};
pub(crate) use terms::terms_wire;
pub use terms::{
    accepted, ballot, decision, decision_wire, mode, mode_wire, payload, payload_bytes, terms,
};

/// The stable word for a kind of event.
pub fn event_word(kind: v1::EventKind) -> &'static str {
    match kind {
        v1::EventKind::Unspecified => "unspecified",
        v1::EventKind::Begun => "begun",
        v1::EventKind::VotedYes => "voted-yes",
        v1::EventKind::VotedRead => "voted-read",
        v1::EventKind::VotedNo => "voted-no",
        v1::EventKind::Prepared => "prepared",
        v1::EventKind::Recorded => "recorded",
        v1::EventKind::PreCommitted => "pre-committed",
        v1::EventKind::Committed => "committed",
        v1::EventKind::Aborted => "aborted",
        v1::EventKind::Applied => "applied",
        v1::EventKind::Undone => "undone",
        v1::EventKind::Ended => "ended",
    }
}

/// What the state of a participant's branch means, such as `yes`. It is for people.
pub fn branch_text(state: &str) -> &str {
    match state {
        "asked" => "was asked to vote",
        "yes" | "pre-committed" => "has voted yes, on its disk",
        "no" => "has voted no",
        "read" => "has only read",
        "committed" => "applied",
        "aborted" => "undone",
        "lost" => "may be lost",
        other => other,
    }
}

/// The stable word for a state.
pub fn state_word(state: v1::State) -> &'static str {
    match state {
        v1::State::Unspecified => "unspecified",
        v1::State::NoRecord => "no-record",
        v1::State::Voting => "voting",
        v1::State::Proposed => "proposed",
        v1::State::Recorded => "recorded",
        v1::State::Committed => "committed",
        v1::State::Aborted => "aborted",
        v1::State::Ended => "ended",
        v1::State::Expired => "expired",
    }
}
