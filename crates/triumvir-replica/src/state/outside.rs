//! The requests to the owner task about outside resources. Only the leader answers them.

use std::sync::Arc;

use tokio::sync::oneshot;
use triumvir_protocol::{OutsideRecord, TxnId, Verdict};
use triumvir_transport::Origin;
use triumvir_wire::{ApiError, v1};

/// One call. Its content is checked already.
#[derive(Debug)]
pub(crate) enum OutsideCall {
    /// Confirm or Forget. The reply says how many commits the resource owed before.
    Record {
        name: Arc<str>,
        record: OutsideRecord,
        reply: oneshot::Sender<Result<usize, ApiError>>,
    },
    /// Whether this limited client may report heuristic outcomes of these transactions at the resource.
    MayReport {
        name: Arc<str>,
        txns: Arc<[TxnId]>,
        origin: Origin,
        reply: oneshot::Sender<Result<(), ApiError>>,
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
