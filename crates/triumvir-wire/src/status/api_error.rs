//! The error of a call, with its reason.

use std::ops::Deref;

use super::{Applied, Code, Failure, REASON_METADATA, Reason};
use crate::{WireError, v1};

/// A [`Failure`] with its [`Reason`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{failure}")]
#[non_exhaustive]
pub struct ApiError {
    /// The code, the details for people, and whether anything was applied.
    pub failure: Failure,
    /// What programs decide by.
    pub reason: Reason,
}

impl ApiError {
    /// An error whose reason is the name of its code.
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Failure::new(code, detail).into()
    }

    /// Sets the reason.
    #[must_use]
    pub fn because(self, reason: impl Into<Reason>) -> Self {
        let reason = reason.into();
        Self { reason, ..self }
    }

    /// See [`Failure::with_leader`].
    #[must_use]
    pub fn with_leader(self, leader: Option<impl Into<String>>) -> Self {
        let failure = self.failure.with_leader(leader);
        Self { failure, ..self }
    }

    /// See [`Failure::with_applied`].
    #[must_use]
    pub fn with_applied(self, applied: Applied) -> Self {
        let failure = self.failure.with_applied(applied);
        Self { failure, ..self }
    }

    /// See [`Failure::from_status`].
    pub fn from_status(status: &tonic::Status) -> Self {
        let failure = Failure::from_status(status);
        let word = status.metadata().get(REASON_METADATA);
        let reason = word.and_then(|word| Reason::received(word.to_str().ok()?));
        let reason = reason.unwrap_or_else(|| failure.code.into());
        Self { failure, reason }
    }
}

impl Deref for ApiError {
    type Target = Failure;

    fn deref(&self) -> &Failure {
        &self.failure
    }
}

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        let reason = failure.code.into();
        Self { failure, reason }
    }
}

impl From<Code> for ApiError {
    fn from(code: Code) -> Self {
        Failure::from(code).into()
    }
}

impl From<WireError> for ApiError {
    fn from(error: WireError) -> Self {
        Failure::from(error).into()
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        error.failure
    }
}

impl From<ApiError> for v1::Refusal {
    fn from(error: ApiError) -> Self {
        Self {
            reason: error.reason.to_string(),
            ..error.failure.into()
        }
    }
}

impl From<ApiError> for tonic::Status {
    fn from(error: ApiError) -> Self {
        let mut status = error.failure.into_status();
        if let Ok(word) = error.reason.as_str().parse() {
            status.metadata_mut().insert(REASON_METADATA, word);
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_of_a_later_version_is_passed_on() {
        let error = ApiError::from(Code::TooManySagas);
        assert_eq!(error.reason.as_str(), "too-many-sagas");
        let error = error.because(Reason::of("a-new-limit"));
        assert_eq!(ApiError::from_status(&error.clone().into()), error);
    }
}
