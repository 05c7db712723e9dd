//! What the crate `triumvir` needs for local steps. docs/internals/local-steps.md has their rules.

use std::time::Duration;

use triumvir_protocol::sagas::DATA_MAX;
use triumvir_wire::v1::saga_step::Kind;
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

    /// The SQL for markers.
    #[doc(hidden)]
    pub async fn markers(&self) -> Result<v1::MarkersResponse, Failure> {
        let send = |mut stub: Stub, request| async move { stub.markers(request).await };
        let sagas = self.client.sagas();
        let answer = sagas.call(v1::MarkersRequest {}, Duration::ZERO, Code::NoAnswer, send);
        answer.await.map_err(CallError::into_read_failure)
    }

    /// False if the cluster would refuse `result` for its size, together with the saga's other data.
    #[doc(hidden)]
    #[must_use]
    pub fn has_room_for(&self, result: &str) -> bool {
        result == "null" || self.used_bytes + result.len() <= DATA_MAX
    }

    /// Makes the commit report what a marker holds, whatever this attempt has returned or chosen.
    #[doc(hidden)]
    pub fn adopt_marker(&self, result: String, then: v1::SagaThen) {
        let mut flow = self.flow();
        (flow.marked, flow.then) = (Some(result), then);
    }
}

/// The bytes of the input and of the other steps' results. Waits do not count, and a step that the worker lacks may be one.
pub(super) fn used_bytes(plan: &v1::SagaPlan, attempt: &v1::SagaAttempt) -> usize {
    let counts = |step: &&v1::SagaStep| {
        step.name != attempt.step && !matches!(step.kind(), Kind::Wait | Kind::Elsewhere)
    };
    let result = |step: &v1::SagaStep| attempt.results.iter().find(|one| one.name == step.name);
    let results = plan.steps.iter().filter(counts).filter_map(result);
    let all = results.map(|one| &one.value).chain([&attempt.input]);
    all.filter(|value| *value != "null").map(String::len).sum()
}
