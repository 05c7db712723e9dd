//! Why a transaction was aborted.

use std::fmt;

use triumvir_protocol::NoReason;
use triumvir_wire::document::prepared::NOT_PREPARED;
use triumvir_wire::{Applied, v1};

/// Why a transaction was aborted. Nothing that was prepared for it is or will be applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AbortCause {
    /// A participant voted NO.
    No {
        /// The participant.
        participant: String,
        /// The reason.
        reason: NoReason,
    },
    /// A participant did not vote in time.
    VoteTimeout {
        /// The participant. If several did not vote, the first of them.
        participant: String,
    },
    /// A client called `abort`.
    Requested,
    /// A client asked to decide the transaction when the cluster had no record of it.
    Decided,
    /// A participant reported the abort. The leader no longer knows the cause.
    Reported {
        /// The participant.
        participant: String,
    },
    /// The participants, or a new leader with their answers, decided to abort the transaction.
    Fenced,
    /// A participant was removed from the cluster before all participants had voted.
    Removed {
        /// The participant.
        participant: String,
        /// Whether another participant has its name now, because the data folder was lost.
        replaced: bool,
    },
    /// The cluster reported no cause, or a cause that this version does not know.
    Unexplained {
        /// The text from the cluster.
        text: String,
    },
}

impl AbortCause {
    /// Whether the same work may succeed in a new transaction. True after a lock conflict, a late
    /// vote, a late commit request, or a change of the leader or of a participant. False if a participant refused the
    /// work itself, or if a client asked for the abort.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::No { reason, .. } => reason.is_retryable(),
            Self::VoteTimeout { .. } | Self::Reported { .. } | Self::Fenced | Self::Decided => true,
            Self::Removed { replaced, .. } => *replaced,
            Self::Requested | Self::Unexplained { .. } => false,
        }
    }

    /// Whether the work is applied. This is unknown if an application has prepared nothing: it may have committed its
    /// rows instead.
    pub fn applied(&self) -> Applied {
        match self.word() {
            NOT_PREPARED => Applied::Unknown,
            _ => Applied::NotApplied,
        }
    }

    /// The participant that caused the abort.
    pub fn participant(&self) -> Option<&str> {
        match self {
            Self::No { participant, .. }
            | Self::VoteTimeout { participant }
            | Self::Reported { participant }
            | Self::Removed { participant, .. } => Some(participant),
            _ => None,
        }
    }

    /// A stable word for the cause. After a NO vote, the participant's resource has chosen the
    /// word, such as `minimum` or `conflict`.
    pub fn word(&self) -> &str {
        match self {
            Self::No { reason, .. } => reason.code(),
            Self::VoteTimeout { .. } => "vote-timeout",
            Self::Requested => "requested",
            Self::Decided => "decided",
            Self::Reported { .. } => "reported",
            Self::Fenced => "fenced",
            Self::Removed { .. } => "removed",
            Self::Unexplained { .. } => "unexplained",
        }
    }

    pub(crate) fn from_wire(wire: Option<v1::AbortCause>) -> Self {
        use v1::abort_cause::Kind;
        let Some(wire) = wire else {
            return Self::Unexplained {
                text: String::new(),
            };
        };
        let kind = wire.kind();
        let v1::AbortCause {
            participant,
            no,
            text,
            retryable: replaced,
            ..
        } = wire;
        match (kind, no.map(NoReason::try_from)) {
            (Kind::No, Some(Ok(reason))) => Self::No {
                participant,
                reason,
            },
            (Kind::VoteTimeout, _) => Self::VoteTimeout { participant },
            (Kind::Requested, _) => Self::Requested,
            (Kind::Decided, _) => Self::Decided,
            (Kind::Reported, _) => Self::Reported { participant },
            (Kind::Fenced, _) => Self::Fenced,
            (Kind::Removed, _) => Self::Removed {
                participant,
                replaced,
            },
            (Kind::Unspecified | Kind::No, _) => Self::Unexplained { text },
        }
    }
}

impl fmt::Display for AbortCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::No {
                participant,
                reason: NoReason::Resource { code, detail, .. },
            } => {
                write!(f, "{participant} voted no: {detail} ({code})")
            }
            Self::No {
                participant,
                reason,
            } => write!(f, "{participant} voted no: {}", reason.code()),
            Self::VoteTimeout { participant } => write!(f, "{participant} did not vote in time"),
            Self::Requested => f.write_str("a client asked to abort it"),
            Self::Decided => f.write_str(
                "no commit request came in time, or its start or signal of a saga came too late",
            ),
            Self::Reported { participant } => write!(f, "{participant} reported the abort"),
            Self::Fenced => f.write_str("the participants decided to abort it"),
            Self::Removed {
                participant,
                replaced: true,
            } => write!(
                f,
                "{participant} was replaced, because its data directory was lost"
            ),
            Self::Removed { participant, .. } => {
                write!(f, "{participant} was removed from the cluster")
            }
            Self::Unexplained { text } if text.is_empty() => f.write_str("the cause is unknown"),
            Self::Unexplained { text } => f.write_str(text),
        }
    }
}
