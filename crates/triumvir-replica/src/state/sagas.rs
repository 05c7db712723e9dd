//! The requests to the owner task about sagas. Only the leader answers them.

use std::sync::Arc;

use tokio::sync::oneshot;
use tokio::time::Instant;
use triumvir_protocol::sagas::{Release, SagaName, SagaRecord};
use triumvir_protocol::{Digest, TxnId};
use triumvir_transport::Origin;
use triumvir_wire::sagas::Worker;
use triumvir_wire::{Failure, v1};

use super::input::Answered;

pub(crate) type Answer<T> = oneshot::Sender<Result<T, Failure>>;

/// One call. Its content is checked already.
#[derive(Debug)]
pub(crate) enum SagaCall {
    /// Start, Signal, Cancel, Retry or Skip.
    Change(SagaName, SagaRecord, Answer<v1::SagaDescription>),
    /// Answered when the saga has ended, or at that time.
    Describe(SagaName, Instant, Answer<v1::SagaDescription>),
    List(v1::ListSagasRequest, Answer<v1::ListSagasResponse>),
    Claim(WorkerCall),
    Result(ResultCall),
    /// Answered when the record is applied, whatever it has done.
    Release(TxnId, Release, Origin, Answer<()>),
}

/// A worker that waits for an attempt.
#[derive(Debug)]
pub(crate) struct WorkerCall {
    pub(crate) worker: Arc<Worker>,
    /// The same when a replica retries the call.
    pub(crate) nonce: u64,
    pub(crate) until: Instant,
    pub(crate) reply: Answer<v1::ClaimResponse>,
}

/// The first step of an attempt's commit.
#[derive(Debug)]
pub(crate) struct ResultCall {
    pub(crate) txn: TxnId,
    /// `None` if the transaction has no parts.
    pub(crate) digest: Option<Digest>,
    pub(crate) value: Arc<str>,
    pub(crate) origin: Origin,
    /// `Ok(None)`: commit the parts now.
    pub(crate) reply: Answer<Option<Answered>>,
}

impl SagaCall {
    /// The transaction that the call names.
    pub(crate) fn txn(&self) -> Option<TxnId> {
        match self {
            Self::Change(_, SagaRecord::Start { txn, .. }, _) => *txn,
            Self::Result(ResultCall { txn, .. }) | Self::Release(txn, ..) => Some(*txn),
            _ => None,
        }
    }
}

/// Checks that a limited certificate lists `ROLE.KIND`. The role is `saga` or `worker`.
pub(crate) fn permit(origin: &Origin, role: &str, kind: &str) -> Result<(), Failure> {
    match origin.limited_client().and_then(|_| origin.identity()) {
        Some(caller) => caller.check_use(&format!("{role}.{kind}")),
        None => Ok(()),
    }
}
