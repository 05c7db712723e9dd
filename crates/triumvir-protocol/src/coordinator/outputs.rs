//! The coordinator's inputs and outputs.

use std::collections::BTreeMap;

use crate::{
    AbortReason, Decision, Digest, Ended, NoReason, ParticipantId, Payload, Record, Request, Terms,
    TxnId,
};

/// A caller that waits for an answer. The driver assigns the number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Caller(pub u64);

/// A client's request to commit.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Submission {
    /// The transaction.
    pub txn: TxnId,
    /// The participants, the mode and the digest, computed from `payloads`.
    pub terms: Terms,
    /// Every participant's part.
    pub payloads: BTreeMap<ParticipantId, Payload>,
    /// The id of the first attempt at the same work. It is the transaction's age for wait-die.
    pub age: TxnId,
}

/// Limits on the leader's load. When one is reached, new transactions are refused.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Limits {
    /// Maximum number of undecided transactions.
    pub inflight_max: usize,
    /// Maximum number of open records, which are records that have not ended.
    pub open_max: usize,
}

/// Why a transaction is aborted.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum AbortCause {
    /// This participant voted NO.
    No(ParticipantId, NoReason),
    /// The log has recorded the abort, with this reason.
    Recorded(AbortReason),
    /// The log has recorded the abort without a reason.
    Unexplained,
}

impl AbortCause {
    /// Whether the same work may succeed as a new transaction. This is true after a lock conflict,
    /// a late vote or an abort caused by a change of leader. It is false if a resource refused the
    /// work for good, an operator removed a participant, or a client asked for the abort.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::No(_, reason) => reason.is_retryable(),
            Self::Recorded(reason) => match reason {
                // `Decided`: a client asked for the outcome before any commit request arrived, and
                // this aborted the id. The work itself was not refused.
                AbortReason::VoteTimeout(_)
                | AbortReason::Reported(_)
                | AbortReason::Fenced
                | AbortReason::Decided => true,
                AbortReason::Requested | AbortReason::Removed(_) => false,
            },
            Self::Unexplained => false,
        }
    }
}

/// An answer to a caller.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Reply {
    /// Committed. Every participant has applied its changes or will apply them.
    Committed {
        /// By participant, what its operations returned. After a change of leader some results may
        /// be missing.
        results: BTreeMap<ParticipantId, Payload>,
    },
    /// Aborted. No participant applies any change.
    Aborted(AbortCause),
    /// The id belongs to a transaction with other content. The content of this request never
    /// commits.
    IdInUse,
    /// The transaction is over: its id is at or below the horizon, and its outcome is forgotten.
    Expired,
    /// A limit is reached. This request started nothing.
    Busy,
    /// The leader is working on another content with this id, and no record has decided to which of
    /// the two contents the id belongs. This request started nothing. But an earlier request for
    /// the same content may have started its transaction.
    Contested,
    /// There is no record. The transaction may still commit or abort.
    NoRecord,
}

impl Reply {
    pub(crate) fn aborted(reason: Option<AbortReason>) -> Self {
        Self::Aborted(reason.map_or(AbortCause::Unexplained, AbortCause::Recorded))
    }

    pub(crate) fn ended(ended: Ended) -> Self {
        match ended.outcome {
            Decision::Commit => Self::Committed {
                results: BTreeMap::new(),
            },
            Decision::Abort => Self::aborted(ended.reason),
        }
    }
}

/// The coordinator's timers. The driver reports each one that fires.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum CoordinatorTimer {
    /// [`on_vote_timeout`](crate::Coordinator::on_vote_timeout).
    Vote,
    /// [`on_resend`](crate::Coordinator::on_resend). The coordinator starts it again each time while it
    /// is needed. The driver chooses the delay, so it can increase the delay each time.
    Resend,
}

/// How far a transaction has come, as its leader sees it.
///
/// Several types describe the state of a transaction, because several parties hold it:
///
/// | type | held by | kept until |
/// |---|---|---|
/// | [`RecordState`](crate::RecordState) | every replica, from the log | the transaction is over |
/// | `Phase`, a summary of `InFlightState` | the leader, in memory | the transaction or the leadership ends |
/// | [`BranchState`](crate::BranchState) | one participant, on its disk | the transaction is over |
/// | [`Milestone`] | nobody: an event for metrics and timelines | |
///
/// Clients see a summary of `RecordState` and `Phase`: the enum `State` in `transactions.proto`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Phase {
    /// The leader is collecting votes.
    Voting,
    /// A record is proposed and not yet applied. The outcome is open.
    Proposed,
    /// The coordinator has accepted a decision that is not yet certain.
    Recorded,
    /// Committed. Some YES voters may not have confirmed it yet.
    Committed,
    /// Aborted. Some participants may not have confirmed it yet.
    Aborted,
}

/// An event in the life of a transaction, for metrics and timelines. No decision depends on it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Milestone {
    /// The leader has started to work on the transaction.
    Begun,
    /// This participant voted: YES, READ (true) or NO (false).
    Voted(ParticipantId, bool),
    /// All participants voted YES or READ, and the PreCommit record was proposed.
    Prepared,
    /// A PreCommit or Accept record was applied.
    Recorded,
    /// The outcome is certain.
    Decided(Decision, Option<AbortCause>),
    /// The End or Abort record was applied.
    Ended,
}

/// The effects of one call. Each list is in the order in which its entries were caused.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CoordinatorOutputs {
    /// Records to propose, in order.
    pub propose: Vec<Record>,
    /// Requests to participants.
    pub send: Vec<(ParticipantId, TxnId, Digest, Request)>,
    /// Replies to callers.
    pub replies: Vec<(Caller, TxnId, Reply)>,
    /// Timers to start.
    pub timers: Vec<(TxnId, CoordinatorTimer)>,
    /// Events for metrics and timelines.
    pub milestones: Vec<(TxnId, Milestone)>,
}

impl CoordinatorOutputs {
    pub(crate) fn send(&mut self, to: ParticipantId, txn: TxnId, digest: Digest, request: Request) {
        self.send.push((to, txn, digest, request));
    }

    pub(crate) fn reply(&mut self, caller: Caller, txn: TxnId, reply: Reply) {
        self.replies.push((caller, txn, reply));
    }

    pub(crate) fn timer(&mut self, txn: TxnId, timer: CoordinatorTimer) {
        self.timers.push((txn, timer));
    }

    pub(crate) fn milestone(&mut self, txn: TxnId, milestone: Milestone) {
        self.milestones.push((txn, milestone));
    }
}
