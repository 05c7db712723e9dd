//! The JSON responses of the HTTP API.

use std::collections::BTreeMap;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde_json::value::RawValue;
use triumvir_protocol::TxnId;
use triumvir_wire::sagas::AttemptView;
use triumvir_wire::{ApiError, Code, ids, message, v1};

use super::problem::{Problem, Retry};

/// A JSON response.
pub(super) struct Json<T>(pub(super) StatusCode, pub(super) T);

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        let mut body = serde_json::to_vec(&self.1).expect("text and numbers are JSON");
        body.push(b'\n');
        let kind = [(header::CONTENT_TYPE, "application/json")];
        (self.0, kind, body).into_response()
    }
}

/// A committed transaction, or one that its application may commit now.
#[derive(Serialize)]
pub(super) struct Committed {
    id: String,
    outcome: &'static str,
    /// Participants that had not applied the commit yet.
    applying: Vec<String>,
    /// The results of each participant's part.
    results: BTreeMap<String, Option<Box<RawValue>>>,
    /// The next attempt of a saga's worker.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<AttemptView>,
    /// Whether the answering replica leads.
    leader: bool,
}

/// Why a transaction was aborted.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(super) struct Cause {
    /// The participant that caused the abort.
    pub(super) participant: Option<String>,
    /// The participant's stable error word, if it refused.
    pub(super) word: Option<String>,
    pub(super) text: String,
    pub(super) retryable: bool,
}

/// The description of one transaction.
#[derive(Serialize)]
pub(super) struct Transaction {
    id: String,
    state: &'static str,
    outcome: Option<&'static str>,
    cause: Option<Cause>,
    age_millis: u64,
    participants: Vec<Part>,
    events: Vec<Event>,
    /// Whether the application has carried the votes.
    carried: bool,
    /// Why it has not, if it has said that.
    not_carried: Option<String>,
}

#[derive(Serialize)]
struct Part {
    name: String,
    state: String,
    connected: bool,
    /// The transaction waits for this participant.
    awaited: bool,
    /// How the participant's part ended, if it did not end as decided.
    ended_otherwise: Option<String>,
}

/// Something that has happened to a transaction.
#[derive(Serialize)]
struct Event {
    /// Since the Unix epoch.
    at_micros: u64,
    kind: &'static str,
    participant: Option<String>,
    text: String,
}

#[derive(Serialize)]
pub(super) struct Listed {
    transactions: Vec<Summary>,
    /// Whether there are more transactions after the last one in this list.
    more: bool,
}

#[derive(Serialize)]
struct Summary {
    id: String,
    state: &'static str,
    outcome: Option<&'static str>,
    cause: Option<Cause>,
    age_millis: u64,
    participants: Vec<String>,
    waiting_for: Vec<String>,
}

/// How a transaction has ended: the response to a successful abort, and the data of an event.
#[derive(Serialize)]
pub(super) struct Ended {
    id: String,
    outcome: &'static str,
    cause: Option<Cause>,
}

impl Ended {
    pub(super) fn committed(txn: TxnId) -> Self {
        Self {
            id: txn.to_string(),
            outcome: "committed",
            cause: None,
        }
    }

    fn aborted(txn: &[u8], cause: Option<v1::AbortCause>) -> Self {
        Self {
            id: id(txn),
            outcome: "aborted",
            cause: Some(self::cause(cause)),
        }
    }

    pub(super) fn json(&self) -> String {
        serde_json::to_string(self).expect("text is JSON")
    }
}

/// The response to a commit.
pub(super) fn committed(
    response: v1::CommitResponse,
    next: Option<v1::SagaAttempt>,
    leader: bool,
) -> Result<Json<Committed>, Problem> {
    check_ended_as_decided(&response.ended_otherwise)?;
    let outcome = response.outcome.unwrap_or_default();
    match outcome.decision() {
        _ if response.recorded => {}
        v1::Decision::Commit => {}
        v1::Decision::Abort => return Err(Problem::aborted(cause(outcome.cause))),
        v1::Decision::Unspecified => return Err(ApiError::from(Code::OutcomeUnknown).into()),
    }
    let json = |part: v1::PartResult| {
        let text = String::from_utf8(part.results.into()).ok();
        let json = text.and_then(|text| RawValue::from_string(text).ok());
        (part.participant, json)
    };
    let status = match response.applying.is_empty() {
        true => StatusCode::OK,
        false => StatusCode::ACCEPTED,
    };
    let committed = Committed {
        id: id(&response.txn),
        outcome: if response.recorded {
            "recorded"
        } else {
            "committed"
        },
        applying: response.applying,
        results: response.results.into_iter().map(json).collect(),
        next: next.map(Into::into),
        leader,
    };
    Ok(Json(status, committed))
}

/// The response to an abort.
pub(super) fn aborted(response: v1::OutcomeResponse) -> Result<Json<Ended>, Problem> {
    check_ended_as_decided(&response.ended_otherwise)?;
    if response.state() == v1::State::Expired {
        return Err(ApiError::from(Code::IdExpired).into());
    }
    let Some(outcome) = response.outcome else {
        return Err(ApiError::from(Code::OutcomeUnknown).into());
    };
    if outcome.decision() == v1::Decision::Commit {
        let failure = ApiError::from(Code::TooLateToAbort);
        return Err(Problem::new(StatusCode::CONFLICT, &failure, Retry::No));
    }
    let aborted = Ended::aborted(&response.txn, outcome.cause);
    Ok(Json(StatusCode::OK, aborted))
}

/// The abort in a live event, if it is one.
pub(super) fn aborted_live(event: v1::WatchEvent) -> Option<Ended> {
    let outcome = event.outcome?;
    let is_abort = outcome.decision() == v1::Decision::Abort;
    is_abort.then(|| Ended::aborted(&event.txn, outcome.cause))
}

/// Fails if a part did not end as decided: that must never look like success.
fn check_ended_as_decided(parts: &[v1::EndedOtherwise]) -> Result<(), Problem> {
    if parts.is_empty() {
        return Ok(());
    }
    let text = |part: &v1::EndedOtherwise| format!("{}: {}", part.participant, part.how);
    let detail = parts.iter().map(text).collect::<Vec<_>>().join("; ");
    Err(ApiError::new(Code::EndedOtherwise, detail).into())
}

pub(super) fn described(description: v1::TransactionDescription) -> Json<Transaction> {
    let part = |branch: v1::Branch| Part {
        name: branch.participant,
        state: branch.state,
        connected: branch.session,
        awaited: branch.awaited,
        ended_otherwise: Some(branch.ended_otherwise).filter(|how| !how.is_empty()),
    };
    let event = |event: v1::TimelineEvent| Event {
        at_micros: event.at_micros,
        kind: message::event_word(event.kind()),
        participant: Some(event.participant).filter(|name| !name.is_empty()),
        text: event.text,
    };
    let state = message::state_word(description.state());
    let participants: Vec<_> = description.branches.into_iter().map(part).collect();
    let otherwise = participants
        .iter()
        .any(|part| part.ended_otherwise.is_some());
    let (outcome, cause) = outcome(description.outcome, otherwise);
    let described = Transaction {
        id: id(&description.txn),
        state,
        outcome,
        cause,
        age_millis: description.age_millis,
        participants,
        events: description.timeline.into_iter().map(event).collect(),
        carried: description.carried,
        not_carried: Some(description.not_carried).filter(|why| !why.is_empty()),
    };
    Json(StatusCode::OK, described)
}

pub(super) fn listed(response: v1::ListResponse) -> Json<Listed> {
    let summary = |summary: v1::TransactionSummary| {
        let state = message::state_word(summary.state());
        let (outcome, cause) = outcome(summary.outcome, summary.ended_otherwise);
        Summary {
            id: id(&summary.txn),
            state,
            outcome,
            cause,
            age_millis: summary.age_millis,
            participants: summary.participants,
            waiting_for: summary.waiting_for,
        }
    };
    let listed = Listed {
        transactions: response.transactions.into_iter().map(summary).collect(),
        more: response.more,
    };
    Json(StatusCode::OK, listed)
}

fn outcome(outcome: Option<v1::Outcome>, otherwise: bool) -> (Option<&'static str>, Option<Cause>) {
    match outcome {
        _ if otherwise => (Some("ended-otherwise"), None),
        None => (None, None),
        Some(outcome) => match outcome.decision() {
            v1::Decision::Commit => (Some("committed"), None),
            v1::Decision::Abort => (Some("aborted"), Some(cause(outcome.cause))),
            v1::Decision::Unspecified => (None, None),
        },
    }
}

fn cause(cause: Option<v1::AbortCause>) -> Cause {
    let cause = cause.unwrap_or_default();
    let given = |text: String| Some(text).filter(|text| !text.is_empty());
    Cause {
        participant: given(cause.participant),
        word: cause.no.and_then(|no| given(no.code)),
        text: cause.text,
        retryable: cause.retryable,
    }
}

fn id(bytes: &[u8]) -> String {
    ids::txn("txn", bytes).map_or_else(|_| String::new(), |txn| txn.to_string())
}
