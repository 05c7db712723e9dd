//! The requests to the owner task about outside resources. Only the leader answers them.

use std::sync::Arc;

use tokio::sync::oneshot;
use triumvir_protocol::{Claim, OutsideRecord, Terms, TxnId, Verdict};
use triumvir_transport::Origin;
use triumvir_wire::{Failure, v1};

use super::input::Answered;
use super::trace_parent::TraceParent;

/// One call. Its content is checked already.
#[derive(Debug)]
pub(crate) enum OutsideCall {
    Claim(ClaimCall),
    /// Confirm or Forget. The reply says how many commits the resource owed before.
    Record {
        name: Arc<str>,
        record: OutsideRecord,
        reply: oneshot::Sender<Result<usize, Failure>>,
    },
    /// Whether this limited client may report heuristic outcomes of these transactions at the resource.
    MayReport {
        name: Arc<str>,
        txns: Arc<[TxnId]>,
        origin: Origin,
        reply: oneshot::Sender<Result<(), Failure>>,
    },
    Resolve {
        name: Arc<str>,
        txns: Arc<[TxnId]>,
        scan: Option<v1::OutsideScan>,
        /// A transaction whose votes are being collected has [`Verdict::Wait`].
        reply: oneshot::Sender<Vec<Verdict>>,
    },
    Owed {
        name: Arc<str>,
        after: Option<TxnId>,
        limit: usize,
        reply: oneshot::Sender<Vec<TxnId>>,
    },
    Introduce {
        introduction: v1::OutsideIntroduction,
        reply: oneshot::Sender<()>,
    },
    Attend {
        request: v1::AttendRequest,
        reply: oneshot::Sender<v1::AttendResponse>,
    },
    List {
        reply: oneshot::Sender<Vec<v1::OutsideStatus>>,
    },
}

/// The first step of a commit that names outside resources.
#[derive(Debug)]
pub(crate) struct ClaimCall {
    pub(crate) txn: TxnId,
    pub(crate) claim: Claim,
    /// `None` if the transaction has no participants.
    pub(crate) terms: Option<Terms>,
    /// The caller's span, if it is sampled.
    pub(crate) trace: Option<TraceParent>,
    /// `Ok(None)`: the participants may be asked now.
    pub(crate) reply: oneshot::Sender<Result<Option<Answered>, Failure>>,
}
