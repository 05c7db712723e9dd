//! An attempt that goes through several local steps, and reports once. docs/internals/local-steps.md has the rules.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until};
use triumvir_wire::{Code, Failure, ids, v1};

use super::{StepAttempt, Stub};

/// What the steps of a run share.
#[derive(Debug)]
pub(super) struct Run {
    /// No step begins after this time.
    until: Instant,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The attempt, as it is for the step that runs.
    wire: v1::SagaAttempt,
    passed: Vec<String>,
    is_reported: bool,
}

impl Run {
    /// The run that `wire` goes on with, or begins.
    pub(super) fn of(wire: &v1::SagaAttempt, before: Option<Arc<Self>>) -> Option<Arc<Self>> {
        before
            .filter(|run| run.state().wire.txn == wire.txn)
            .or_else(|| {
                let local = wire
                    .local
                    .as_ref()
                    .filter(|local| !local.ahead.is_empty())?;
                let state = State {
                    wire: wire.clone(),
                    passed: Vec::new(),
                    is_reported: false,
                };
                Some(Arc::new(Self {
                    until: Instant::now() + Duration::from_millis(local.ahead_millis),
                    state: state.into(),
                }))
            })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl StepAttempt {
    /// What its commit or abort says about the earlier steps of its run. No further step begins after this.
    pub(super) fn passed(&self) -> Result<Option<v1::SagaPassed>, Failure> {
        let Some(mut state) = self.run.as_deref().map(Run::state) else {
            return Ok(None);
        };
        if state.wire.step != self.step {
            return Err(Failure::new(
                Code::SagaConflict,
                format!("the step {} is done", self.step),
            ));
        }
        state.is_reported = true;
        Ok(Some(v1::SagaPassed {
            results: state.passed.clone(),
        }))
    }

    /// The next step of its run, if this one has a marker without a choice, and there is time.
    pub(super) fn go_ahead(&self) -> Option<v1::SagaAttempt> {
        let run = self
            .run
            .as_deref()
            .filter(|run| Instant::now() < run.until)?;
        let marked = self.flow().marked.clone();
        let result = marked.filter(|_| matches!(self.chosen(), Ok(None)))?;
        let State {
            wire,
            passed,
            is_reported,
        } = &mut *run.state();
        let local = wire
            .local
            .as_mut()
            .filter(|local| !*is_reported && !local.ahead.is_empty())?;
        let next = local.ahead.remove(0);
        local.refusal_undoes = next.refusal_undoes;
        wire.results.retain(|one| one.name != self.step);
        wire.results.push(v1::SagaValue {
            name: self.step.clone(),
            value: result.clone(),
        });
        (wire.step, wire.key, wire.visit, wire.progress) = (next.step, next.key, 1, None);
        passed.push(result);
        Some(wire.clone())
    }

    /// Says how far the run has come, once its time is over. The end of the step says that again.
    pub(super) async fn report_in_time(self, kind: String) -> Option<()> {
        sleep_until(self.run.as_ref()?.until).await;
        let request = v1::HeartbeatRequest {
            kind,
            txn: ids::txn_bytes(self.txn()),
            passed: self.passed().ok()?,
            ..v1::HeartbeatRequest::default()
        };
        let send = |mut stub: Stub, request| async move { stub.heartbeat(request).await };
        let sagas = self.client.sagas();
        sagas
            .call(request, Duration::ZERO, Code::NoAnswer, send)
            .await
            .ok()
            .map(drop)
    }
}
