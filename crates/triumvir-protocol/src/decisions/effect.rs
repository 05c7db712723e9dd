//! What applying a record has done.

use std::sync::Arc;

use super::{ClusterId, RegistrationRefused};
use crate::sagas::Refusal;
use crate::{AuditEntry, Epoch, Horizon, Incarnation, ParticipantId, ReplicaId, TxnId};

/// What the leader has to react to after a record was applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// A record of this transaction was applied. It may have changed nothing. Read its new state
    /// with [`record_state`](crate::Decisions::record_state).
    Transaction(TxnId),
    /// The horizon moved.
    Horizon(Horizon),
    /// A leader was activated.
    Activated {
        /// Its epoch.
        epoch: Epoch,
        /// The leader.
        replica: ReplicaId,
        /// The random number that identifies this activation.
        nonce: u64,
    },
    /// A registration was accepted or refused.
    Registered {
        /// The random number that identifies the participant's start.
        nonce: u128,
        /// The participant's id and incarnation, or why it was refused.
        result: Result<(ParticipantId, Incarnation), RegistrationRefused>,
    },
    /// A participant was removed for good.
    Removed(ParticipantId),
    /// This participant reported that its branch ended differently from the decision.
    EndedOtherwise(TxnId, ParticipantId),
    /// The cluster uses a higher feature level.
    FeatureLevel(u32),
    /// An operator's action was recorded.
    Audited(AuditEntry),
    /// A participant must refuse new transactions, or accept them again.
    Drain(Arc<str>),
    /// The list of revocations has a new version.
    #[doc(hidden)]
    Revocations,
    /// The cluster has its id now.
    Founded(ClusterId),
    /// The log lacks what this participant has seen of it: the cluster has gone back, and must stop.
    WentBack(Arc<str>),
    /// A record about outside resources was applied. It has ended this transaction, if one is named.
    Outside(Option<TxnId>),
    /// A record about sagas was applied, or refused. It has ended this transaction, if one is named.
    Saga(Result<Option<TxnId>, Refusal>),
    /// The record changed nothing, and no caller waits for it.
    Nothing,
}
