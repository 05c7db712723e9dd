//! The worker's side of sagas: claims an attempt, and ends it.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use triumvir_wire::sagas::WAIT_MAX;
use triumvir_wire::v1::saga_release::Why;
use triumvir_wire::{Applied, Code, Failure, ids, v1};

use super::{SagaPlan, Sagas, Stub, millis};
use crate::call::CallError;
use crate::stub::unreadable;
use crate::{Attempt, Client, CommitError, Committed, Outcome, OutcomeReport, commit};

/// How long a claim of [`Sagas::work`] waits.
const CLAIM_WAIT: Duration = Duration::from_secs(20);

/// One attempt at a saga's step. It is also an [`Attempt`], which collects the parts. A call has none.
#[derive(Clone, Debug)]
pub struct StepAttempt {
    client: Client,
    attempt: Attempt,
    /// The saga's name.
    pub saga: String,
    /// The step's name.
    pub step: String,
    /// Whether its compensation is due.
    pub undo: bool,
    /// The saga's input.
    pub input: Value,
    /// The results of the steps that were done.
    pub results: BTreeMap<String, Value>,
    /// The idempotency key for a call: the same for all attempts.
    pub key: String,
    /// The cluster takes the attempt back after this time.
    pub timeout: Duration,
}

/// Why a step does not commit. `?` makes every error a [`StepError::Failed`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StepError {
    /// The business says no: the saga is undone.
    Refused(String),
    /// The step is retried.
    Failed(String),
    /// Work may have been committed outside the transaction: an operator must look.
    Stuck(String),
}

impl<E: Display> From<E> for StepError {
    fn from(error: E) -> Self {
        Self::Failed(format!("{error:#}"))
    }
}

impl Sagas<'_> {
    /// Runs one attempt after the other, and commits each with the result of `work`. Spawn as many workers as you need.
    /// It outlasts outages, and returns only if the cluster refuses the plan or the certificate. You may drop it at any time.
    pub async fn work<F>(self, plan: &SagaPlan, mut work: impl FnMut(StepAttempt) -> F) -> Failure
    where
        F: Future<Output = Result<Value, StepError>>,
    {
        loop {
            match self.claim(plan, CLAIM_WAIT).await {
                Ok(Some(step)) => {
                    let failed = match work(step.clone()).await {
                        Ok(result) => step
                            .commit(result)
                            .await
                            .err()
                            .map(|error| error.to_string()),
                        Err(why) => step.abort(why).await.err().map(|error| error.to_string()),
                    };
                    if let Some(error) = failed {
                        tracing::info!(
                            step.saga,
                            step.step,
                            error,
                            "the attempt has not ended as asked"
                        );
                    }
                }
                Ok(None) => {}
                Err(failure) if failure.is_retryable() => {
                    tracing::warn!(%failure, "cannot claim a step")
                }
                Err(failure) => return failure,
            }
        }
    }

    /// Waits for an attempt at a step of `plan`, a minute at most.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or refused the plan.
    pub async fn claim(
        self,
        plan: &SagaPlan,
        wait: Duration,
    ) -> Result<Option<StepAttempt>, Failure> {
        let wait = wait.min(WAIT_MAX);
        let request = v1::ClaimRequest {
            kind: plan.kind.clone(),
            plan: Some(plan.wire.clone()),
            wait_millis: millis(wait),
            nonce: 0,
        };
        let send = |mut stub: Stub, request| async move { stub.claim(request).await };
        let claimed = self.call(request, wait, Code::NoAnswer, send).await;
        let Some(wire) = claimed.map_err(CallError::into_read_failure)?.attempt else {
            return Ok(None);
        };
        let txn = ids::txn("txn", &wire.txn).map_err(|error| unreadable(&error))?;
        let json = |text: &str| {
            serde_json::from_str(text)
                .map_err(|error| Failure::new(Code::Internal, format!("{}: {error}", wire.saga)))
        };
        let results = wire
            .results
            .into_iter()
            .map(|one| Ok((one.name, json(&one.value)?)));
        Ok(Some(StepAttempt {
            client: self.0.clone(),
            attempt: Attempt::new(
                txn,
                wire.failures.saturating_add(1),
                Arc::new(self.0.still_down().await),
            ),
            input: json(&wire.input)?,
            results: results.collect::<Result<_, Failure>>()?,
            saga: wire.saga,
            step: wire.step,
            undo: wire.undo,
            key: wire.key,
            timeout: Duration::from_millis(wire.timeout_millis),
        }))
    }
}

impl Deref for StepAttempt {
    type Target = Attempt;

    fn deref(&self) -> &Attempt {
        &self.attempt
    }
}

impl StepAttempt {
    /// Commits the parts, and moves the saga. `result` is JSON.
    ///
    /// # Errors
    ///
    /// See [`CommitError`]. Never redo the work: the cluster hands out the next attempt if one is needed.
    pub async fn commit(&self, result: impl Display) -> Result<Committed, CommitError> {
        let result = result.to_string();
        let committed = self.send_commit(result).await;
        let why = match &committed {
            Err(CommitError::Aborted { cause, .. }) if cause.applied() == Applied::Unknown => {
                StepError::Stuck(cause.to_string())
            }
            Err(CommitError::Aborted { cause, .. }) => cause.into(),
            Err(CommitError::Refused(failure)) => {
                if failure.code == Code::ParticipantAway {
                    self.client
                        .replicas()
                        .suspects
                        .lock()
                        .extend(self.participants());
                }
                (&failure.detail).into()
            }
            _ => return committed,
        };
        // If this fails, the cluster takes the attempt back after its timeout.
        let _ = self.abort(why).await;
        committed
    }

    async fn send_commit(&self, result: String) -> Result<Committed, CommitError> {
        if let Some(down) = self.blocked() {
            return Err(down.into());
        }
        let (txn, parts) = (self.txn(), self.parts());
        let mut request = v1::CommitRequest::default();
        if !parts.is_empty() {
            let add = |all: crate::Transaction, (participant, part)| all.at(participant, part);
            request = parts
                .into_iter()
                .fold(self.client.transaction(), add)
                .into_request()?;
        }
        request.txn = ids::txn_bytes(txn);
        let request = v1::CommitStepRequest {
            request: Some(request),
            outside: Vec::new(),
            result,
        };
        let send = |mut stub: Stub, request| async move { stub.commit(request).await };
        let answer = self
            .client
            .sagas()
            .call(request, Duration::ZERO, Code::OutcomeUnknown, send)
            .await;
        let response = answer.map_err(|error| match error.maybe_applied {
            true => CommitError::unknown(txn, error.last),
            false => CommitError::Refused(error.last),
        })?;
        let ended =
            commit::read(response, txn).map_err(|last| CommitError::Unknown { txn, last })?;
        let attempts = self.number();
        match ended.outcome {
            _ if !ended.otherwise.is_empty() => Err(CommitError::EndedOtherwise {
                txn,
                parts: ended.otherwise,
            }),
            Outcome::Committed => Ok(Committed {
                txn,
                attempts,
                results: ended.results,
                applying: ended.applying,
            }),
            Outcome::Aborted(cause) => Err(CommitError::Aborted {
                txn,
                cause,
                attempts,
            }),
        }
    }

    /// Gives the attempt up, unless it has committed. Its participants roll back what is prepared.
    ///
    /// # Errors
    ///
    /// The cluster did not answer. It takes the attempt back after its timeout.
    pub async fn abort(&self, why: StepError) -> Result<OutcomeReport, Failure> {
        let why = Some(match why {
            StepError::Refused(why) => Why::Refused(why),
            StepError::Failed(why) => Why::Error(why),
            StepError::Stuck(why) => Why::Stuck(why),
        });
        let request = v1::AbortStepRequest {
            request: Some(v1::AbortRequest {
                txn: ids::txn_bytes(self.txn()),
                participants: self.participants(),
            }),
            release: Some(v1::SagaRelease { why }),
        };
        let send = |mut stub: Stub, request| async move { stub.abort(request).await };
        let answer = self
            .client
            .sagas()
            .call(request, Duration::ZERO, Code::OutcomeUnknown, send)
            .await;
        OutcomeReport::from_wire(answer.map_err(CallError::into_open_question)?)
            .map_err(|error| unreadable(&error))
    }
}
