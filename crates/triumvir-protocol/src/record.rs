//! The records of the replicated log. Each record contains everything that is needed to apply it,
//! including timestamps, so that every replica computes the same state.

use std::sync::Arc;

use crate::sagas::SagaRecord;
use crate::{
    Ballot, ClusterId, Decision, Digest, DiskId, Horizon, Incarnation, LogMark, Loss,
    OutsideRecord, ParticipantId, ReplicaId, Terms, TxnId,
};

/// One change of the replicated state.
/// [`Decisions::apply`](crate::Decisions::apply) applies them.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Record {
    /// All participants voted YES or READ: the coordinator accepts commit at [`Ballot::ZERO`].
    PreCommit {
        /// The transaction.
        txn: TxnId,
        /// The participants, the mode and the digest.
        terms: Terms,
        /// The participants that voted YES, in ascending order. Each is listed in `terms`.
        voters: Arc<[ParticipantId]>,
    },
    /// The transaction is aborted for good.
    Abort {
        /// The transaction.
        txn: TxnId,
        /// Its digest, if known.
        digest: Option<Digest>,
        /// The reason that clients receive.
        reason: AbortReason,
    },
    /// The coordinator accepts `value` at `ballot`, provided that it last accepted at `expected`.
    Accept {
        /// The transaction.
        txn: TxnId,
        /// The new ballot.
        ballot: Ballot,
        /// Its value.
        value: Decision,
        /// The coordinator's last accepted ballot, as the proposer knew it.
        expected: Ballot,
    },
    /// The transaction has ended: every YES voter has applied the commit, or abort is certain.
    End {
        /// The transaction.
        txn: TxnId,
        /// How it ended.
        outcome: Decision,
    },
    /// Outcomes at or below this bound are forgotten, and a transaction at or below it that has no
    /// record can never get one. Records that have not ended stay.
    Horizon(Horizon),
    /// A leader is activated. The log index of this record becomes the leader's epoch.
    Activate {
        /// The leader.
        replica: ReplicaId,
        /// A random number by which the leader recognises its own activation.
        nonce: u64,
    },
    /// A participant's process has started and registers.
    Register(Register),
    /// An operator has declared that the participant will never come back.
    Remove {
        /// The participant's id. Not 0.
        participant: ParticipantId,
    },
    /// A branch ended differently from the decision. No rule depends on this record: it only
    /// informs clients and operators.
    EndedOtherwise {
        /// The transaction.
        txn: TxnId,
        /// The participant whose branch it is.
        participant: ParticipantId,
        /// How it ended, for people.
        how: Arc<str>,
    },
    /// All replicas support this feature level, and the cluster uses it from now on. No rule of the
    /// protocol depends on the feature level.
    FeatureLevel(u32),
    /// An operator asks for something. No rule depends on this record: it only informs operators.
    Audit(AuditEntry),
    /// A transaction has failed. No rule depends on this record: it only informs operators.
    Failed(Failed),
    /// An operator wants a participant to refuse new transactions, or to accept them again. No rule
    /// depends on this record: the participant carries it out.
    Drain {
        /// The participant's name. Whoever takes over the name is drained as well.
        name: Arc<str>,
        /// Whether it refuses new transactions.
        drained: bool,
    },
    /// A participant's store may have lost commits. No rule depends on this record: it only informs operators.
    Loss {
        /// The participant's name.
        name: Arc<str>,
        /// What it may have lost.
        loss: Loss,
    },
    /// An operator has dealt with the loss of the participant with this name.
    Acknowledge(Arc<str>),
    /// An operator decides a transaction from before the cluster was restored. It has no effect if the outcome is
    /// known, or if the transaction is newer.
    Decide {
        /// The transaction.
        txn: TxnId,
        /// Its content.
        digest: Digest,
        /// How it ends.
        outcome: Decision,
    },
    /// An operator declares that nothing waits any more for transactions from before the cluster was restored. They
    /// are over from now on.
    Close,
    /// The cluster gets its id. Only the first such record has an effect.
    Found(ClusterId),
    /// A participant has seen the log up to `mark`. If this log lacks that, the cluster has gone back.
    Compare {
        /// The participant's name.
        name: Arc<str>,
        /// What it has seen.
        mark: LogMark,
    },
    /// The journals of these participants, which are in databases, have reached these numbers. A journal with a lower
    /// one is an old copy.
    Confirmed(Arc<[(ParticipantId, u64)]>),
    /// A change at resources that the caller prepares and commits by itself.
    Outside(OutsideRecord),
    /// A change of sagas, with the cluster's time in milliseconds since the Unix epoch.
    Saga(u64, SagaRecord),
    /// An operator shuts out a caller or a certificate. No rule depends on this record: each process refuses the calls.
    #[doc(hidden)]
    Revoke(Box<crate::Revocation>),
    /// An operator takes that back.
    #[doc(hidden)]
    Allow(Box<crate::Revocation>),
    /// A person logs out of the console.
    #[doc(hidden)]
    LogOut(crate::Logout),
}

/// A transaction that has failed, and why.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Failed {
    /// The transaction.
    pub txn: TxnId,
    /// The names of its participants.
    pub participants: Arc<[Arc<str>]>,
    /// The name of the participant that caused it. Empty if none did.
    pub by: Arc<str>,
    /// The participant's stable code, if it refused. Otherwise empty.
    pub code: Arc<str>,
    /// The cause, for people.
    pub text: Arc<str>,
    /// Whether the same work may succeed in a new transaction.
    pub retryable: bool,
}

/// What an operator has asked for.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct AuditEntry {
    /// The leader's clock, in milliseconds since the Unix epoch.
    pub at_millis: u64,
    /// Who: the identity in the caller's certificate. Empty if the caller had none.
    pub by: Arc<str>,
    /// What, for people.
    pub action: Arc<str>,
}

impl AuditEntry {
    /// An entry with valid texts: each is cut at [`Record::TEXT_MAX`].
    pub fn new(at_millis: u64, by: &str, action: &str) -> Self {
        Self {
            at_millis,
            by: Record::cut(by).into(),
            action: Record::cut(action).into(),
        }
    }
}

/// What applications need to know about a participant. The protocol does not use it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ParticipantKind {
    /// The kind of store, such as `kv` or `postgres`.
    pub name: Arc<str>,
    /// Whether a client that waits until its commit is applied also waits for this participant.
    pub awaited: bool,
    /// The statement with which an application itself prepares its transaction in the participant's
    /// database. `{txn}` stands for the transaction's id. Empty if the participant's work is always
    /// part of the commit request.
    pub prepare: Arc<str>,
}

/// A participant's registration.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Register {
    /// Its stable name.
    pub name: Arc<str>,
    /// Its data folder.
    pub disk: DiskId,
    /// The incarnation that is stored in its data folder, or 0 if there is none.
    pub previous: Incarnation,
    /// A random number that the participant stores for this start. If the registration is repeated,
    /// the number is the same.
    pub nonce: u128,
    /// The address at which peers reach it.
    pub address: Arc<str>,
    /// Whether the operator declares that the previous data folder with this name is lost.
    pub replace: bool,
    /// What applications need to know about it.
    pub kind: ParticipantKind,
    /// The leader's clock, in milliseconds since the Unix epoch.
    pub at_millis: u64,
    /// The id that is stored in its data folder. Set only in a restored cluster, which may not know the folder.
    pub id: Option<ParticipantId>,
}

/// Why the coordinator recorded an abort.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum AbortReason {
    /// This participant did not vote in time. If several votes are missing, it is the first in the
    /// list.
    VoteTimeout(ParticipantId),
    /// A client asked to abort.
    Requested,
    /// A client asked for the outcome of a transaction without a record, and asked to abort it in
    /// this case.
    Decided,
    /// This participant voted NO, or reported that the transaction is aborted.
    Reported(ParticipantId),
    /// There was a PreCommit record, but the participants had run a fence round, and the result was
    /// abort.
    Fenced,
    /// This participant was removed before all had voted.
    Removed(ParticipantId),
}

/// Why a record is invalid. An invalid record must not be proposed or applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordError {
    /// A voter is not listed as a participant, or the voters are not in ascending order.
    #[error("the voters must be listed participants in ascending order")]
    Voters,
    /// The new ballot is not higher than the expected one.
    #[error("the new ballot must be higher than the expected one")]
    Ballot,
    /// The ballot belongs to a participant.
    #[error("the ballot belongs to a participant, not to the coordinator")]
    Proposer,
    /// The name or address of a participant is empty or too long.
    #[error("the participant's name or address is empty or longer than {0} bytes")]
    Name(usize),
    /// The participant id is 0.
    #[error("the participant has no id")]
    Participant,
    /// A text is too long.
    #[error("a text is longer than {0} bytes")]
    Text(usize),
}

impl Record {
    /// Maximum length of a participant's name or address, in bytes.
    pub const NAME_MAX: usize = 256;
    /// Maximum length of any other text in a record, in bytes.
    pub const TEXT_MAX: usize = 1024;

    /// The beginning of `text` that fits into a record.
    pub fn cut(text: &str) -> &str {
        let mut fits = text.len().min(Self::TEXT_MAX);
        while !text.is_char_boundary(fits) {
            fits -= 1;
        }
        &text[..fits]
    }

    /// Checks the conditions that [`Decisions::apply`](crate::Decisions::apply) relies on. Call
    /// it on every decoded record, and before proposing one.
    pub fn check(&self) -> Result<(), RecordError> {
        match self {
            Self::PreCommit { terms, voters, .. } => {
                let ascending = voters.windows(2).all(|pair| pair[0] < pair[1]);
                let listed = voters.iter().all(|voter| terms.lists(*voter));
                if ascending && listed {
                    Ok(())
                } else {
                    Err(RecordError::Voters)
                }
            }
            Self::Accept { ballot, .. } if ballot.is_peer() => Err(RecordError::Proposer),
            Self::Accept {
                ballot, expected, ..
            } if ballot <= expected => Err(RecordError::Ballot),
            Self::Register(Register {
                name,
                address,
                kind,
                ..
            }) => {
                let fits = |text: &str| !text.is_empty() && text.len() <= Self::NAME_MAX;
                if !fits(name) || !fits(address) {
                    Err(RecordError::Name(Self::NAME_MAX))
                } else if kind.name.len().max(kind.prepare.len()) > Self::TEXT_MAX {
                    Err(RecordError::Text(Self::TEXT_MAX))
                } else {
                    Ok(())
                }
            }
            Self::Remove { participant } | Self::EndedOtherwise { participant, .. }
                if participant.0 == 0 =>
            {
                Err(RecordError::Participant)
            }
            Self::EndedOtherwise { how, .. } if how.len() > Self::TEXT_MAX => {
                Err(RecordError::Text(Self::TEXT_MAX))
            }
            Self::Drain { name, .. } | Self::Compare { name, .. }
                if name.is_empty() || name.len() > Self::NAME_MAX =>
            {
                Err(RecordError::Name(Self::NAME_MAX))
            }
            Self::Loss { name, .. } | Self::Acknowledge(name)
                if name.is_empty() || name.len() > Self::NAME_MAX =>
            {
                Err(RecordError::Name(Self::NAME_MAX))
            }
            Self::Loss { loss, .. } if loss.why.len() > Self::TEXT_MAX => {
                Err(RecordError::Text(Self::TEXT_MAX))
            }
            Self::Audit(AuditEntry { by, action, .. })
                if by.len().max(action.len()) > Self::TEXT_MAX =>
            {
                Err(RecordError::Text(Self::TEXT_MAX))
            }
            Self::Failed(Failed { code, text, .. })
                if code.len().max(text.len()) > Self::TEXT_MAX =>
            {
                Err(RecordError::Text(Self::TEXT_MAX))
            }
            _ => Ok(()),
        }
    }
}
