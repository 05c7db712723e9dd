//! Errors of the HTTP API: `application/problem+json` (RFC 9457) with the stable error code, whether the
//! transaction was applied, and whether and how to retry.

use axum::http::{HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use triumvir_wire::document::prepared::NOT_PREPARED;
use triumvir_wire::{ApiError, Applied, Code, Reason};

/// How a client may retry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Retry {
    /// Not at all: the result would be the same.
    No,
    /// Send the same request again, to this or another replica. It is never applied twice.
    SameRequest,
    /// Do all the work again in a new transaction.
    NewTransaction,
}

/// The body of an error response.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(super) struct Problem(Box<Fields>);

#[derive(Clone, PartialEq, Debug, Serialize)]
struct Fields {
    #[serde(skip)]
    http: StatusCode,
    title: &'static str,
    status: u16,
    detail: String,
    code: &'static str,
    reason: Box<str>,
    /// The name or value that this version does not know.
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<Box<str>>,
    /// `not-applied`, `applied` or `unknown`.
    applied: &'static str,
    retry: Retry,
    /// What the client should do next.
    next: &'static str,
    /// Why the transaction was aborted, if it was.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<super::answers::Cause>,
}

impl Problem {
    pub(super) fn new(http: StatusCode, failure: &ApiError, retry: Retry) -> Self {
        Self(Box::new(Fields {
            http,
            title: failure.code.title(),
            status: http.as_u16(),
            detail: failure.detail.clone(),
            code: failure.code.as_str(),
            applied: failure.applied.as_str(),
            retry,
            next: failure.code.next(),
            cause: None,
            reason: failure.reason.as_str().into(),
            field: None,
        }))
    }

    /// An invalid request. `detail` names the field.
    pub(super) fn malformed(detail: impl Into<String>) -> Self {
        Self::from(ApiError::new(Code::Malformed, detail))
    }

    /// The transaction was aborted.
    pub(super) fn aborted(cause: super::answers::Cause) -> Self {
        let applied = match cause.word.as_deref() {
            Some(NOT_PREPARED) => Applied::Unknown,
            _ => Applied::NotApplied,
        };
        let failure = ApiError::new(Code::Aborted, cause.text.clone()).with_applied(applied);
        let retry = match cause.retryable {
            true => Retry::NewTransaction,
            false => Retry::No,
        };
        let mut problem = Self::new(StatusCode::CONFLICT, &failure, retry);
        problem.0.cause = Some(cause);
        problem
    }

    #[must_use]
    pub(super) fn next(mut self, next: &'static str) -> Self {
        self.0.next = next;
        self
    }
}

/// serde tells only in its text which name it does not know. A client needs that to recognise an older replica.
impl From<serde_json::Error> for Problem {
    fn from(error: serde_json::Error) -> Self {
        let text = error.to_string();
        let mut problem = Self::malformed(&text);
        let mut pieces = text.split('`');
        problem.0.reason = match pieces.next() {
            Some("unknown field ") => "unknown-field".into(),
            Some("unknown variant ") => "unknown-variant".into(),
            _ => return problem,
        };
        problem.0.field = pieces.next().map(Into::into);
        problem
    }
}

impl From<triumvir_wire::Failure> for Problem {
    fn from(failure: triumvir_wire::Failure) -> Self {
        ApiError::from(failure).into()
    }
}

/// Chooses the HTTP status and the advice about retries. The table in docs/use/http.md says the same:
/// change both.
impl From<ApiError> for Problem {
    fn from(failure: ApiError) -> Self {
        let (status, retry) = match failure.code {
            Code::IdExpired | Code::CommitsForgotten => (StatusCode::GONE, Retry::No),
            Code::EndedOtherwise => (StatusCode::INTERNAL_SERVER_ERROR, Retry::No),
            Code::HoldEnded => (StatusCode::CONFLICT, Retry::No),
            _ if failure.applied == Applied::Unknown => {
                (StatusCode::GATEWAY_TIMEOUT, Retry::SameRequest)
            }
            Code::Busy | Code::TooManyOpen | Code::MemoryBudget => {
                (StatusCode::TOO_MANY_REQUESTS, Retry::SameRequest)
            }
            Code::NotPermitted => (StatusCode::FORBIDDEN, Retry::No),
            Code::SagaConflict => (StatusCode::CONFLICT, Retry::No),
            Code::TooManySagas => (StatusCode::TOO_MANY_REQUESTS, Retry::No),
            Code::UnknownParticipant | Code::UnknownSaga => (StatusCode::NOT_FOUND, Retry::No),
            Code::PayloadTooLarge | Code::RequestTooLarge => {
                (StatusCode::PAYLOAD_TOO_LARGE, Retry::No)
            }
            Code::IdInUse | Code::IdAhead | Code::PreparedElsewhere => {
                (StatusCode::UNPROCESSABLE_ENTITY, Retry::No)
            }
            code if code.is_retryable() => (StatusCode::SERVICE_UNAVAILABLE, Retry::SameRequest),
            _ => (StatusCode::BAD_REQUEST, Retry::No),
        };
        Self::new(status, &failure, retry)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut body = serde_json::to_vec(&self).expect("text is JSON");
        body.push(b'\n');
        let kind = [(header::CONTENT_TYPE, "application/problem+json")];
        let mut response = (self.0.http, kind, body).into_response();
        if self.0.retry == Retry::SameRequest && self.0.http != StatusCode::GATEWAY_TIMEOUT {
            let second = HeaderValue::from_static("1");
            response.headers_mut().insert(header::RETRY_AFTER, second);
        }
        response
    }
}

pub(super) async fn not_found(uri: Uri) -> Problem {
    let failure = ApiError::new(Code::Malformed, format!("{} does not exist", uri.path()))
        .because(Reason::of("unknown-path"));
    Problem::new(StatusCode::NOT_FOUND, &failure, Retry::No)
        .next("see /v1/openapi.json for all paths and methods")
}

pub(super) async fn method_not_allowed(method: Method, uri: Uri) -> Problem {
    let detail = format!("{} does not support {method}", uri.path());
    let failure = ApiError::new(Code::Malformed, detail);
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, &failure, Retry::No)
        .next("see /v1/openapi.json for all paths and methods")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_that_may_be_committed_are_not_called_undone() {
        let applied = |word: &str| {
            let cause = super::super::answers::Cause {
                participant: None,
                word: Some(word.to_owned()),
                text: String::new(),
                retryable: false,
            };
            Problem::aborted(cause).0.applied
        };
        assert_eq!(applied("not-prepared"), "unknown");
        assert_eq!(applied("minimum"), "not-applied");
    }

    #[test]
    fn no_error_looks_like_success_and_an_unknown_outcome_never_asks_for_a_new_transaction() {
        for code in Code::all() {
            for applied in [Applied::NotApplied, Applied::Unknown] {
                let problem = Problem::from(ApiError::from(*code).with_applied(applied));
                assert!(problem.0.status >= 400, "{code}");
                assert_ne!(problem.0.retry, Retry::NewTransaction, "{code}");
                let settled = [
                    Code::IdExpired,
                    Code::EndedOtherwise,
                    Code::CommitsForgotten,
                    Code::HoldEnded,
                ];
                if applied == Applied::Unknown && !settled.contains(code) {
                    assert_eq!(
                        (problem.0.status, problem.0.retry),
                        (504, Retry::SameRequest)
                    );
                }
            }
        }
    }
}
