//! Parses the JSON requests of the HTTP API. Unknown fields are refused.

use std::fmt;
use std::marker::PhantomData;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use bytes::Bytes;
use serde::de::value::MapAccessDeserializer;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use triumvir_protocol::TxnId;
use triumvir_wire::document::Object;
use triumvir_wire::{ApiError, Code, ids, v1};
use uuid::Uuid;

use super::problem::{Problem, Retry};
use super::steps::{Release, Step};

/// The body of `POST /v1/transactions`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Begin {
    pub(super) participants: Vec<String>,
    /// An id that the caller has already.
    pub(super) id: Option<String>,
    /// Whether the commit request will follow the last statements at once.
    pub(super) commit_follows: bool,
}

/// Its query parameters.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Abilities {
    /// Whether the application can carry votes.
    pub(super) carries: bool,
}

/// The body of an abort.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Abort {
    pub(super) participants: Vec<String>,
    pub(super) step: Option<Release>,
    pub(super) traceback: Option<String>,
    pub(super) passed: Option<super::steps::Passed>,
}

/// The query parameters for a list of transactions.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct List {
    pub(super) ended: bool,
    pub(super) failed: bool,
    pub(super) limit: Option<u32>,
    pub(super) after: Option<String>,
}

/// The query parameters for the stream of ended transactions.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Watch {
    pub(super) after: Option<String>,
}

/// The body of a commit: the same document as for `triumvir commit --file`, without the id, which is in the
/// path.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Commit<'a> {
    mode: Option<Mode>,
    wait: Option<Wait>,
    first_attempt: Option<String>,
    #[serde(borrow)]
    parts: Option<Vec<Object<'a>>>,
    #[serde(default)]
    outside: Vec<String>,
    step: Option<Fields<Step>>,
    carried: Option<Fields<v1::CarriedVotes>>,
    #[serde(default)]
    not_carried: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Mode {
    ThreePhase,
    TwoPhase,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Wait {
    Applied,
    Decided,
    Recorded,
}

/// A struct that must be a JSON object. serde alone would also fill it from an array.
#[derive(Default)]
pub(super) struct Fields<T>(pub(super) T);

impl<'a, T: Deserialize<'a>> Deserialize<'a> for Fields<T> {
    fn deserialize<D: Deserializer<'a>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_map(Fields(PhantomData)).map(Self)
    }
}

impl<'a, T: Deserialize<'a>> Visitor<'a> for Fields<PhantomData<T>> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, fields: A) -> Result<T, A::Error> {
        T::deserialize(MapAccessDeserializer::new(fields))
    }
}

/// Reads a body of at most `max` bytes. Its content type must be JSON, because browsers do not let other
/// web sites send JSON without permission (CORS).
pub(super) async fn body(headers: &HeaderMap, body: Body, max: usize) -> Result<Bytes, Problem> {
    let body = axum::body::to_bytes(body, max).await.map_err(|_| {
        let detail = format!("the body has more than {max} bytes or is incomplete");
        Problem::from(ApiError::new(Code::RequestTooLarge, detail))
    })?;
    let kind = headers.get(header::CONTENT_TYPE);
    let kind = kind.and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let kind = kind.split(';').next().unwrap_or_default().trim();
    if !body.is_empty() && !kind.eq_ignore_ascii_case("application/json") {
        let detail = "the header Content-Type must be application/json";
        let failure = ApiError::new(Code::Malformed, detail);
        let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        return Err(Problem::new(status, &failure, Retry::No));
    }
    Ok(body)
}

/// Parses an optional body.
pub(super) fn optional<T: Default + for<'a> Deserialize<'a>>(body: &[u8]) -> Result<T, Problem> {
    if body.is_empty() {
        return Ok(T::default());
    }
    serde_json::from_slice(body).map_err(Problem::from)
}

/// Parses the transaction id in a path or a field.
pub(super) fn txn(field: &str, text: &str) -> Result<TxnId, Problem> {
    match Uuid::parse_str(text) {
        Ok(id) if id.get_version_num() == 7 => Ok(TxnId::from_u128(id.as_u128())),
        _ => Err(Problem::malformed(format!(
            "`{field}` is not a transaction id: {text:?}. Get one with POST /v1/transactions"
        ))),
    }
}

/// Parses the id of an event: a transaction id, or zero for the time before the first commit.
pub(super) fn event_id(text: &str) -> Result<TxnId, Problem> {
    match Uuid::parse_str(text) {
        Ok(id) if id.is_nil() => Ok(TxnId::default()),
        _ => txn("Last-Event-ID", text),
    }
}

/// Converts a commit to the gRPC request, the names of its outside resources, and what it says about its step.
pub(super) fn commit(
    txn: TxnId,
    body: &[u8],
) -> Result<(v1::CommitRequest, Vec<String>, Option<Step>), Problem> {
    let read: Commit<'_> = serde_json::from_slice(body)?;
    let first_attempt = read.first_attempt.as_deref();
    let first_attempt = first_attempt.map(|id| self::txn("first_attempt", id));
    if read.parts.is_none() && read.outside.is_empty() {
        return Err(Problem::malformed("missing field `parts`"));
    }
    let parts = read.parts.into_iter().flatten().enumerate();
    let parts = parts.map(|(at, object)| part(at, object));
    let mode = match read.mode {
        Some(Mode::TwoPhase) => v1::Mode::TwoPhase,
        Some(Mode::ThreePhase) | None => v1::Mode::ThreePhase,
    };
    let wait = match read.wait {
        Some(Wait::Decided) => v1::Wait::Decided,
        Some(Wait::Recorded) => v1::Wait::Recorded,
        Some(Wait::Applied) | None => v1::Wait::Applied,
    };
    let request = v1::CommitRequest {
        txn: ids::txn_bytes(txn),
        first_attempt: first_attempt
            .transpose()?
            .map(ids::txn_bytes)
            .unwrap_or_default(),
        mode: mode.into(),
        parts: parts.collect::<Result<_, _>>()?,
        wait: wait.into(),
        trace_parent: String::new(),
        own_id: false,
        carried: read.carried.map(|Fields(votes)| votes),
        not_carried: read.not_carried,
    };
    Ok((request, read.outside, read.step.map(|Fields(step)| step)))
}

/// Converts one part: `at` names the participant, the other fields are its payload. The payload is sent in
/// canonical form, because the transaction's digest covers it.
fn part(number: usize, mut object: Object<'_>) -> Result<v1::Part, Problem> {
    let at = object.0.remove("at");
    let at = at.and_then(|at| serde_json::from_str::<String>(at.get()).ok());
    let participant = at.filter(|at| !at.is_empty()).ok_or_else(|| {
        Problem::malformed(format!("`parts[{number}].at` must name a participant"))
    })?;
    if object.0.is_empty() {
        return Err(Problem::malformed(format!(
            "`parts[{number}]` does not say what to do at {participant}: add `prepared`, `sql`, \
             `request` or `operations`, for example"
        )));
    }
    let document = object.canonical();
    let document =
        document.map_err(|error| Problem::malformed(format!("`parts[{number}]`: {error}")))?;
    Ok(v1::Part {
        participant,
        payload: document.into(),
    })
}

/// The header `traceparent`, or nothing.
pub(super) fn traceparent(headers: &axum::http::HeaderMap) -> String {
    let value = headers
        .get("traceparent")
        .and_then(|value| value.to_str().ok());
    value.unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id() -> TxnId {
        txn("id", "0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21").unwrap()
    }

    #[test]
    fn equal_json_documents_give_equal_requests() {
        let one = r#"{"parts": [{"at": "a", "sql": [{"text": "q", "params": [1]}]}]}"#;
        let other = r#"{"mode":"three-phase","wait":"applied",
                        "parts":[{"sql":[{"params":[1],"text":"\u0071"}],"at":"a"}]}"#;
        let read = |text: &str| commit(id(), text.as_bytes()).unwrap();
        assert_eq!(read(one).0, read(other).0);
    }

    #[test]
    fn errors_name_the_invalid_field() {
        for (text, word) in [
            ("", "EOF"),
            ("{}", "parts"),
            (r#"{"parts":[],"mod":1}"#, "mod"),
            (r#"{"parts":[{"prepared":true}]}"#, "parts[0].at"),
            (r#"{"parts":[{"at":"orders"}]}"#, "orders"),
            (r#"{"parts":[{"at":"a","at":"b"}]}"#, "duplicate key"),
            (r#"{"parts":[],"wait":"ever"}"#, "ever"),
            (r#"{"parts":[],"first_attempt":"1"}"#, "first_attempt"),
        ] {
            let problem = commit(id(), text.as_bytes()).err().unwrap();
            let shown = serde_json::to_string(&problem).unwrap();
            assert!(shown.contains(word), "{text}: {shown}");
        }
    }
}
