//! An error as callers see it, and its conversion to and from a gRPC status.

use std::fmt;

use tonic::metadata::{MetadataMap, MetadataValue};

use super::{APPLIED_METADATA, ApiError, Applied, CODE_METADATA, Code, LEADER_METADATA, Reason};
use crate::{WireError, v1};

/// The maximum length of the detail in a status, in bytes. The rest is cut off, because a status is
/// sent as a header.
const DETAIL_BYTES_MAX: usize = 2 << 10;

/// An error as callers see it. Its text says what happened, whether anything was applied, and what
/// to do next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The kind of the error.
    pub code: Code,
    /// Details for people.
    pub detail: String,
    /// The address of the leader, if it is known.
    pub leader: Option<String>,
    /// Whether the transaction in the request was applied.
    pub applied: Applied,
}

impl Failure {
    /// A failure. `applied` is the default of the code.
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self {
            code,
            detail: detail.into(),
            leader: None,
            applied: code.applied(),
        }
    }

    /// Sets the address of the leader.
    #[must_use]
    pub fn with_leader(self, leader: Option<impl Into<String>>) -> Self {
        Self {
            leader: leader.map(Into::into),
            ..self
        }
    }

    /// Overrides whether the transaction was applied. [`Code::NoAnswer`] says that the call changes nothing, so
    /// [`Code::OutcomeUnknown`] takes its place if that is unknown.
    #[must_use]
    pub fn with_applied(mut self, applied: Applied) -> Self {
        if (self.code, applied) == (Code::NoAnswer, Applied::Unknown) {
            self.code = Code::OutcomeUnknown;
        }
        Self { applied, ..self }
    }

    /// Whether the same call may succeed after a pause: [`Code::is_retryable`].
    pub fn is_retryable(&self) -> bool {
        self.code.is_retryable()
    }

    /// The failure in a status. A status without our metadata comes from the transport or from a
    /// proxy. Then the outcome is unknown, unless the request was certainly not sent, or the server
    /// does not know the method.
    pub fn from_status(status: &tonic::Status) -> Self {
        let text = |key| {
            status
                .metadata()
                .get(key)
                .and_then(|value| value.to_str().ok())
        };
        let Some(found) = text(CODE_METADATA) else {
            return Self::foreign(status);
        };
        let applied = text(APPLIED_METADATA).unwrap_or_default();
        let leader = text(LEADER_METADATA).map(str::to_owned);
        Self::read(found, applied, status.message().to_owned()).with_leader(leader)
    }

    /// The failure of a connection that could not be opened. Nothing was sent.
    pub fn not_connected(error: &(dyn std::error::Error + 'static)) -> Self {
        let code = not_connected(error).unwrap_or(Code::Unreachable);
        let mut cause = error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        Self::new(code, cause.to_string())
    }

    pub(super) fn into_status(self) -> tonic::Status {
        let mut metadata = MetadataMap::new();
        metadata.insert(
            CODE_METADATA,
            MetadataValue::from_static(self.code.as_str()),
        );
        metadata.insert(
            APPLIED_METADATA,
            MetadataValue::from_static(self.applied.as_str()),
        );
        if let Some(leader) = self.leader.and_then(|leader| leader.parse().ok()) {
            metadata.insert(LEADER_METADATA, leader);
        }
        let mut detail = self.detail;
        if detail.len() > DETAIL_BYTES_MAX {
            let fits = (0..=DETAIL_BYTES_MAX)
                .rev()
                .find(|end| detail.is_char_boundary(*end));
            detail.truncate(fits.unwrap_or_default());
        }
        tonic::Status::with_metadata(self.code.grpc(), detail, metadata)
    }

    fn read(found: &str, applied: &str, detail: String) -> Self {
        let word = Applied::from_word(applied);
        let (code, detail, applied) = match Code::from_text(found) {
            Some(code) => (code, detail, word.unwrap_or(code.applied())),
            None => {
                let detail = format!("{detail} (the code {found} is unknown to this version)");
                (Code::Internal, detail, word.unwrap_or(Applied::Unknown))
            }
        };
        Self {
            code,
            detail,
            leader: None,
            applied,
        }
    }

    fn foreign(status: &tonic::Status) -> Self {
        let detail = if status.message().is_empty() {
            format!("{:?}", status.code())
        } else {
            status.message().to_owned()
        };
        if let Some(code) = not_connected(status) {
            return Self::new(code, detail);
        }
        match status.code() {
            tonic::Code::Unimplemented => Self::new(Code::UnsupportedVersion, detail),
            tonic::Code::DeadlineExceeded => Self::new(Code::OutcomeUnknown, detail),
            _ => Self::new(Code::Transport, detail),
        }
    }
}

/// An encrypted connection was not made, because one side does not accept the other. The text says why.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Untrusted(pub String);

/// The code if `error` means that the connection failed, so that nothing was sent.
fn not_connected(error: &(dyn std::error::Error + 'static)) -> Option<Code> {
    let mut code = None;
    let mut next = Some(error);
    while let Some(error) = next {
        if error.is::<Untrusted>() {
            return Some(Code::Untrusted);
        }
        if error.is::<tonic::ConnectError>() {
            code = Some(Code::Unreachable);
        }
        next = error.source();
    }
    code
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.code.title())?;
        if !self.detail.is_empty() && self.detail != self.code.title() {
            write!(f, " ({})", self.detail)?;
        }
        write!(f, "; {}; {}", self.applied.sentence(), self.code.next())
    }
}

impl std::error::Error for Failure {}

impl From<v1::Refusal> for Failure {
    fn from(refusal: v1::Refusal) -> Self {
        let leader = Some(refusal.leader).filter(|leader| !leader.is_empty());
        Self::read(&refusal.code, &refusal.applied, refusal.detail).with_leader(leader)
    }
}

impl From<Failure> for v1::Refusal {
    fn from(failure: Failure) -> Self {
        Self {
            code: failure.code.as_str().to_owned(),
            applied: failure.applied.as_str().to_owned(),
            detail: failure.detail,
            reason: Reason::from(failure.code).to_string(),
            leader: failure.leader.unwrap_or_default(),
        }
    }
}

/// A message that is not valid. Nothing was done.
impl From<WireError> for Failure {
    fn from(error: WireError) -> Self {
        Self::new(Code::Malformed, error.to_string())
    }
}

impl From<Code> for Failure {
    fn from(code: Code) -> Self {
        Self::new(code, code.title())
    }
}

impl From<Failure> for tonic::Status {
    fn from(failure: Failure) -> Self {
        ApiError::from(failure).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_read_back_from_its_status() {
        for code in Code::all() {
            let failure = Failure::new(*code, "what happened, in words")
                .with_leader(Some("10.0.0.1:7000"))
                .with_applied(Applied::Unknown);
            let status = tonic::Status::from(failure.clone());
            assert_eq!(status.code(), code.grpc());
            assert_eq!(Failure::from_status(&status), failure);
            assert_eq!(Failure::from(v1::Refusal::from(failure.clone())), failure);
        }
    }

    #[test]
    fn a_leader_that_is_not_ascii_is_left_out() {
        let failure = Failure::from(Code::NoLeader).with_leader(Some("h\u{f6}st\n"));
        let back = Failure::from_status(&failure.into());
        assert_eq!(back.leader, None);
    }

    #[test]
    fn a_status_without_our_code_leaves_the_outcome_unknown() {
        for code in (0..=16).map(tonic::Code::from) {
            let failure = Failure::from_status(&tonic::Status::new(code, "from a proxy"));
            let certain = code == tonic::Code::Unimplemented;
            assert_eq!(failure.applied == Applied::NotApplied, certain, "{code:?}");
        }
    }

    #[test]
    fn a_code_of_a_later_version_keeps_whether_it_was_applied() {
        let mut status = tonic::Status::from(Failure::from(Code::Busy));
        status
            .metadata_mut()
            .insert(CODE_METADATA, MetadataValue::from_static("TV7777"));
        let failure = Failure::from_status(&status);
        assert_eq!(
            (failure.code, failure.applied),
            (Code::Internal, Applied::NotApplied)
        );
        assert!(failure.detail.contains("TV7777"));
    }

    #[test]
    fn the_text_has_the_error_whether_it_was_applied_and_what_to_do() {
        let shown = Failure::new(Code::Busy, "256 in flight").to_string();
        assert!(shown.starts_with("TV0013: too many transactions are in flight (256 in flight); "));
        assert!(shown.contains("; nothing was applied; retry the call after a pause"));
    }
}
