//! Why a transaction has not committed.

use std::fmt::{Debug, Display};

use triumvir_client::{ApiError, Applied, Code, CommitError, Failure, Reason, TxnId};

use crate::one_phase::is_key;

/// The error of a transaction. Only after [`Unknown`](Self::Unknown) and [`Leaked`](Self::Leaked) may any of its work be
/// committed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Your function or its driver has returned this error. [`Error::downcast`] gives it back.
    #[error(transparent)]
    Work(anyhow::Error),
    /// The work has made a mistake, which the text names.
    #[error("the transaction is aborted: {0}")]
    NotPrepared(String),
    /// A transaction with the same [`once`](crate::Tx::once) has committed before.
    #[error("this message was handled before")]
    AlreadyDone,
    /// The cluster or a participant refuses. [`Error::word`] has a participant's word, and [`Error::reason`] the cluster's.
    #[error(transparent)]
    Refused(Box<Refusal>),
    /// The abort is transient, but the patience has ended.
    #[error("nothing is committed, and a retry can help: {0}")]
    Conflict(String),
    /// No replica answers, or a participant is down.
    #[error(transparent)]
    Unavailable(ApiError),
    /// The work may be committed. Do not repeat it before [`Triumvir::settle`](crate::Triumvir::settle) has told you.
    #[error("{}", unknown_text(.cause))]
    #[non_exhaustive]
    Unknown {
        /// The transaction. After a one-phase commit, it is a key that only the database in the error's text knows.
        txn: TxnId,
        /// Why its outcome is not known.
        cause: Box<CommitError>,
    },
    /// The work has ended its transaction in this database by a statement of its own.
    #[error(
        "{0}: the work has sent COMMIT or ROLLBACK, or dropped an inner BEGIN half way, so some of its statements there \
         may have committed by themselves. Return `Ok` or an error instead"
    )]
    Leaked(String),
    /// A setting cannot be used.
    #[error("{0}")]
    Settings(String),
}

/// What the cluster or a participant has refused.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
#[non_exhaustive]
pub struct Refusal {
    /// The error of the plain client.
    pub error: CommitError,
    /// See [`Error::reason`].
    pub reason: Reason,
}

impl Error {
    /// The error of your function or of its driver, if it has the type `E`.
    ///
    /// # Errors
    ///
    /// This error again, if it is any other.
    pub fn downcast<E: Display + Debug + Send + Sync + 'static>(self) -> Result<E, Self> {
        match self {
            Self::Work(error) => error.downcast().map_err(Self::Work),
            other => Err(other),
        }
    }

    /// The stable word with which a participant has refused, such as `sold-out`.
    #[must_use]
    pub fn word(&self) -> Option<&str> {
        let Self::Refused(refusal) = self else {
            return None;
        };
        match &refusal.error {
            CommitError::Aborted { cause, .. } => Some(cause.word()),
            _ => None,
        }
    }

    /// The stable word for why the cluster has refused or is unavailable, such as `queue-full`. Later versions add words.
    #[must_use]
    pub fn reason(&self) -> Option<&Reason> {
        match self {
            Self::Refused(refusal) => Some(&refusal.reason),
            Self::Unavailable(error) => Some(&error.reason),
            _ => None,
        }
    }

    /// An error of this crate comes out of the work as it went in.
    pub(crate) fn of_work(error: anyhow::Error) -> Self {
        error.downcast().unwrap_or_else(Self::Work)
    }

    pub(crate) fn of_commit(error: CommitError) -> Self {
        match error {
            CommitError::Unknown { txn, .. } | CommitError::EndedOtherwise { txn, .. } => {
                Self::Unknown {
                    txn,
                    cause: error.into(),
                }
            }
            CommitError::Refused(failure) => Self::of_call(failure),
            CommitError::Aborted { cause, .. } if cause.is_retryable() => {
                Self::Conflict(cause.to_string())
            }
            error @ CommitError::Aborted { .. } => {
                let reason = Code::Aborted.into();
                Self::Refused(Refusal { error, reason }.into())
            }
        }
    }

    /// For a call that has committed nothing.
    pub(crate) fn of_call(error: impl Into<ApiError>) -> Self {
        let error = error.into().with_applied(Applied::NotApplied);
        if error.is_retryable() {
            return Self::Unavailable(error);
        }
        let (reason, error) = (error.reason, error.failure.into());
        Self::Refused(Refusal { error, reason }.into())
    }

    pub(crate) fn mistake(participant: &str, what: impl Display) -> Self {
        Self::NotPrepared(format!("{participant}: {what}"))
    }

    pub(crate) fn unknown(txn: TxnId, why: impl Into<String>) -> Self {
        let last = Failure::new(Code::OutcomeUnknown, why);
        Self::of_commit(CommitError::Unknown { txn, last })
    }

    /// For a branch whose first statements have failed their assertion.
    pub(crate) fn wrong_start(database: &str) -> Self {
        Self::Conflict(format!(
            "{database}: the server has changed, or the connection had an open transaction"
        ))
    }

    /// For a question before the commit that has got no answer.
    pub(crate) fn silent(database: &str) -> Self {
        Self::Conflict(format!("{database} has not answered before the commit"))
    }
}

/// The plain client's text says to ask the cluster, which cannot know a one-phase commit.
fn unknown_text(cause: &CommitError) -> String {
    match cause {
        CommitError::Unknown { txn, last } if is_key(*txn) => {
            format!("transaction {txn}: {}", last.detail)
        }
        _ => cause.to_string(),
    }
}
