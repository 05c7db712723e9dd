//! What the crate `triumvir` needs for local steps. docs/internals/local-steps.md has their rules.

use std::time::Duration;

use triumvir_wire::versions::FIELDS_LEVEL;
use triumvir_wire::{Code, Failure, v1};

use super::{StepAttempt, Stub};
use crate::call::CallError;

impl StepAttempt {
    /// What the cluster says to an attempt at a local step.
    #[doc(hidden)]
    #[must_use]
    pub fn local(&self) -> Option<&v1::LocalAttempt> {
        self.local.as_ref()
    }

    /// The SQL for markers. Released clusters do not hand it out, and get the copy in this program.
    #[doc(hidden)]
    pub async fn markers(&self) -> Result<v1::MarkersResponse, Failure> {
        if self.level < FIELDS_LEVEL {
            return Ok(triumvir_wire::sagas::markers());
        }
        let send = |mut stub: Stub, request| async move { stub.markers(request).await };
        let sagas = self.client.sagas();
        let answer = sagas.call(v1::MarkersRequest {}, Duration::ZERO, Code::NoAnswer, send);
        answer.await.map_err(CallError::into_read_failure)
    }

    /// Makes the commit report what a marker holds, whatever this attempt has returned or chosen.
    #[doc(hidden)]
    pub fn adopt_marker(&self, result: String, then: v1::SagaThen) {
        let mut flow = self.flow();
        (flow.marked, flow.then) = (Some(result), then);
    }
}
