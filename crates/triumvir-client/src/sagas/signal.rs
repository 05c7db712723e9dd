//! Signals for sagas.

use std::fmt::Display;

use triumvir_protocol::TxnId;
use triumvir_wire::v1::{self, SagaDescription};
use triumvir_wire::{ApiError, Failure, ids};

use super::{Sagas, random_id};

/// A signal for [`Sagas::send`].
#[derive(Clone, Debug)]
#[must_use]
pub struct SagaSignal(v1::SendSignalRequest);

impl SagaSignal {
    /// The signal `signal` for the saga `name`. `value` is JSON.
    pub fn new(name: &str, signal: &str, value: impl Display) -> Self {
        Self(v1::SendSignalRequest {
            name: name.into(),
            signal: signal.into(),
            value: value.to_string(),
            id: random_id(),
            ..v1::SendSignalRequest::default()
        })
    }

    /// The saga ignores it if it has had one with this name and id. Default: a random one.
    pub fn id(mut self, id: &str) -> Self {
        self.0.id = id.into();
        self
    }

    /// It arrives only if `txn` commits. Send it before that commit.
    pub fn within(mut self, txn: TxnId) -> Self {
        self.0.txn = ids::txn_bytes(txn);
        self
    }

    /// If the saga does not exist, it is first started with this input. A signal that queues also starts the successor of an ended one.
    pub fn or_start(mut self, input: impl Display) -> Self {
        self.0.start = Some(input.to_string());
        self
    }
}

impl Sagas<'_> {
    /// Gives a wait its result, even before the saga is there. At a plain wait, the first signal wins. Others queue.
    ///
    /// # Errors
    ///
    /// [`Code::SagaConflict`](crate::Code::SagaConflict) if the saga has no such wait, or if that is over.
    /// [`Code::TooManySagas`](crate::Code::TooManySagas) if its queue is full.
    pub async fn signal(
        self,
        name: &str,
        signal: &str,
        value: impl Display,
    ) -> Result<SagaDescription, Failure> {
        self.send(SagaSignal::new(name, signal, value)).await
    }

    /// Like [`Sagas::signal`], with options.
    ///
    /// # Errors
    ///
    /// As [`Sagas::signal`] and [`Sagas::start`]. Its transaction can go on without the signal if the error says that nothing was applied.
    pub async fn send(self, signal: SagaSignal) -> Result<SagaDescription, Failure> {
        Ok(self.send_with_reason(signal).await?)
    }

    /// Like [`Sagas::send`].
    ///
    /// # Errors
    ///
    /// The error also has a [`Reason`](crate::Reason), which tells a full queue from a full cluster, for example.
    pub async fn send_with_reason(
        self,
        SagaSignal(mut request): SagaSignal,
    ) -> Result<SagaDescription, ApiError> {
        request.traceparent = self.trace_parent.into();
        let send = |mut stub: super::Stub, request| async move { stub.send(request).await };
        self.change_with_reason(request, send).await
    }
}
