//! The worker's side of sagas: claims an attempt, and ends it.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use serde_json::Value;
use triumvir_wire::sagas::WAIT_MAX;
use triumvir_wire::v1::saga_release::Why;
use triumvir_wire::v1::saga_step::Kind;
use triumvir_wire::{Applied, Code, Failure, Reason, ids, v1};

use super::ahead::Run;
use super::flow::Flow;
use super::{SagaPlan, Sagas, Stub, millis, random_id};
use crate::call::CallError;
use crate::stub::unreadable;
use crate::{Client, CommitError, Committed, OutcomeReport, Part, TxnId, commit};

/// One attempt at a saga's step. It collects the parts of its transaction. A call has none.
#[derive(Clone, Debug)]
pub struct StepAttempt {
    pub(super) client: Client,
    txn: TxnId,
    number: u32,
    pub(super) flow: Arc<Mutex<Flow>>,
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
    /// Of a compensation: the key that its step had.
    pub step_key: Option<String>,
    /// Of a compensation: its call was given up, so it has no result, and may or may not have had its effect.
    pub given_up: bool,
    /// How often the saga has come to this step, from 1.
    pub visit: u32,
    /// The cluster's time when the attempt began.
    pub now: SystemTime,
    /// What an earlier attempt at this visit has left.
    pub progress: Option<Value>,
    /// The saga that has started this one as its child.
    pub parent: Option<String>,
    /// The W3C `traceparent` with which the saga was started. Make it the parent of the step's span.
    pub trace_parent: Option<String>,
    /// Zero if the cluster has granted none.
    pub(super) lease: Duration,
    pub(super) local: Option<v1::LocalAttempt>,
    pub(super) run: Option<Arc<Run>>,
    /// The saga's other data has at least so many bytes.
    pub(super) used_bytes: usize,
    /// Whether the step has its effect before the commit request, as a call or a local step does.
    acts_alone: bool,
}

/// What the answer to a step's commit request says beside the outcome.
#[derive(Default)]
pub(super) struct Sequel {
    /// The attempt at the saga's next step.
    pub(super) next: Option<v1::SagaAttempt>,
    /// Why the request was refused.
    reason: Option<Reason>,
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
    /// Waits for an attempt at a step of `plan`, a minute at most. It has no lease, so a crash holds its saga until the
    /// attempt's timeout.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or refused the plan.
    pub async fn claim(
        self,
        plan: &SagaPlan,
        wait: Duration,
    ) -> Result<Option<StepAttempt>, Failure> {
        let claimed = self.send_claim(plan.claim(Duration::ZERO), wait).await?;
        match claimed.attempt {
            Some(wire) => self.read_attempt(plan, wire).await.map(Some),
            None => Ok(None),
        }
    }

    /// Commits a transaction that only starts or signals sagas, for the test fixture of the crate `triumvir`.
    #[doc(hidden)]
    pub async fn commit_without_parts(self, txn: TxnId) -> Result<Committed, CommitError> {
        let request = v1::CommitStepRequest {
            request: Some(v1::CommitRequest {
                txn: ids::txn_bytes(txn),
                ..v1::CommitRequest::default()
            }),
            ..v1::CommitStepRequest::default()
        };
        let send = |mut stub: Stub, request| async move { stub.commit(request).await };
        conclude(
            self.call(request, Duration::ZERO, Code::OutcomeUnknown, send)
                .await,
            txn,
            1,
        )
    }

    pub(super) async fn send_claim(
        self,
        mut request: v1::ClaimRequest,
        wait: Duration,
    ) -> Result<v1::ClaimResponse, Failure> {
        let wait = wait.min(WAIT_MAX);
        request.wait_millis = millis(wait);
        let send = |mut stub: Stub, request| async move { stub.claim(request).await };
        let claimed = self.call(request, wait, Code::NoAnswer, send).await;
        claimed.map_err(CallError::into_read_failure)
    }

    pub(super) async fn read_attempt(
        self,
        plan: &SagaPlan,
        wire: v1::SagaAttempt,
    ) -> Result<StepAttempt, Failure> {
        let txn = ids::txn("txn", &wire.txn).map_err(|error| unreadable(&error))?;
        let is_call = |step: &v1::SagaStep| step.name == wire.step && step.kind() == Kind::Call;
        let acts_alone = wire.local.is_some() || plan.wire.steps.iter().any(is_call);
        let used_bytes = super::local::used_bytes(&plan.wire, &wire);
        let json = |text: &str| {
            serde_json::from_str(text)
                .map_err(|error| Failure::new(Code::Internal, format!("{}: {error}", wire.saga)))
        };
        let results = wire
            .results
            .into_iter()
            .map(|one| Ok((one.name, json(&one.value)?)));
        Ok(StepAttempt {
            client: self.client.clone(),
            txn,
            number: wire.failures.saturating_add(1),
            flow: Flow::new(Duration::from_millis(wire.timeout_millis)).into(),
            visit: wire.visit,
            now: SystemTime::UNIX_EPOCH + Duration::from_millis(wire.now_millis),
            progress: wire.progress.as_deref().map(json).transpose()?,
            parent: wire.parent,
            trace_parent: Some(wire.traceparent).filter(|text| !text.is_empty()),
            input: json(&wire.input)?,
            results: results.collect::<Result<_, Failure>>()?,
            saga: wire.saga,
            step: wire.step,
            undo: wire.undo,
            key: wire.key,
            timeout: Duration::from_millis(wire.timeout_millis),
            step_key: wire.undo.then_some(wire.step_key),
            given_up: wire.given_up,
            lease: Duration::from_millis(wire.lease_millis),
            local: wire.local,
            run: None,
            used_bytes,
            acts_alone,
        })
    }
}

impl SagaPlan {
    /// A new claim.
    pub(super) fn claim(&self, lease: Duration) -> v1::ClaimRequest {
        v1::ClaimRequest {
            kind: self.kind.clone(),
            plan: Some(self.wire.clone()),
            worker: self.worker.clone(),
            claim: random_id(),
            lease_millis: millis(lease),
            ..v1::ClaimRequest::default()
        }
    }
}

impl StepAttempt {
    /// The id of the transaction. Each attempt has a new one.
    #[must_use]
    pub fn txn(&self) -> TxnId {
        self.txn
    }

    /// The number of the attempt, from 1.
    #[must_use]
    pub fn number(&self) -> u32 {
        self.number
    }

    /// Adds work at a participant, such as key-value operations or SQL.
    pub fn at(&self, participant: &str, part: impl Into<Part>) {
        self.flow()
            .parts
            .push((participant.to_owned(), part.into()));
    }

    fn participants(&self) -> Vec<String> {
        self.flow()
            .parts
            .iter()
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Commits the parts, and moves the saga. `result` is JSON.
    ///
    /// # Errors
    ///
    /// See [`CommitError`]. Never redo the work: the cluster hands out the next attempt if one is needed.
    pub async fn commit(&self, result: impl Display) -> Result<Committed, CommitError> {
        self.advance(result.to_string(), None, &mut Sequel::default())
            .await
    }

    /// With a `claim`, `sequel` can get the attempt at the saga's next step.
    pub(super) async fn advance(
        &self,
        result: String,
        claim: Option<v1::ClaimRequest>,
        sequel: &mut Sequel,
    ) -> Result<Committed, CommitError> {
        let result = self.flow().marked.clone().unwrap_or(result);
        let committed = self.send_commit(result, claim, sequel).await;
        let why = match &committed {
            Err(CommitError::Aborted { cause, .. }) if cause.applied() == Applied::Unknown => {
                StepError::Stuck(cause.to_string())
            }
            Err(CommitError::Aborted { cause, .. }) => cause.into(),
            Err(CommitError::Refused(failure))
                if failure.code == Code::RequestTooLarge
                    || sequel.reason == Some(Reason::BAD_RESULT)
                    || failure.code == Code::Malformed && self.has_acted_and_chosen() =>
            {
                let why = match failure.detail.as_str() {
                    "" => failure.code.title(),
                    detail => detail,
                };
                let _ = self.fail_for_result(why).await;
                return committed;
            }
            Err(CommitError::Refused(failure)) => (&failure.detail).into(),
            _ => return committed,
        };
        // If this fails, the cluster takes the attempt back after its timeout.
        let _ = self.abort(why).await;
        committed
    }

    /// If the cluster cannot read the choice of such a step, a retry would only repeat its effect.
    fn has_acted_and_chosen(&self) -> bool {
        self.acts_alone && matches!(self.chosen(), Ok(Some(_)))
    }

    async fn send_commit(
        &self,
        result: String,
        claim: Option<v1::ClaimRequest>,
        sequel: &mut Sequel,
    ) -> Result<Committed, CommitError> {
        let (txn, parts) = (self.txn(), self.flow().parts.clone());
        let mut request = v1::CommitRequest::default();
        if !parts.is_empty() {
            let add = |all: crate::Transaction, (participant, part)| all.at(participant, part);
            request = parts
                .into_iter()
                .fold(self.client.transaction(), add)
                .into_request()?;
        }
        request.txn = ids::txn_bytes(txn);
        request.trace_parent = self.trace_parent.clone().unwrap_or_default();
        let request = v1::CommitStepRequest {
            request: Some(request),
            outside: Vec::new(),
            result,
            then: self.chosen().map_err(CommitError::Refused)?,
            passed: self.passed().map_err(CommitError::Refused)?,
        };
        let sagas = self.client.sagas();
        let answer = if claim.is_some() {
            let request = v1::AdvanceRequest {
                commit: Some(request),
                next: claim,
            };
            let send = |mut stub: Stub, request| async move { stub.advance(request).await };
            let answer = sagas
                .call(request, Duration::ZERO, Code::OutcomeUnknown, send)
                .await;
            answer.map(|advanced| {
                sequel.next = advanced.next;
                advanced.commit.unwrap_or_default()
            })
        } else {
            let send = |mut stub: Stub, request| async move { stub.commit(request).await };
            sagas
                .call(request, Duration::ZERO, Code::OutcomeUnknown, send)
                .await
        };
        sequel.reason = answer.as_ref().err().map(|error| error.reason.clone());
        conclude(answer, txn, self.number())
    }

    /// Gives the attempt up, unless it has committed. Its participants roll back what is prepared.
    ///
    /// # Errors
    ///
    /// The cluster did not answer. It takes the attempt back after its timeout.
    pub async fn abort(&self, why: StepError) -> Result<OutcomeReport, Failure> {
        self.release(match why {
            StepError::Refused(why) => self.refused(why),
            StepError::Failed(why) => self.failed(why),
            StepError::Stuck(why) => Why::Stuck(why),
        })
        .await
    }

    /// Like [`StepAttempt::abort`], for an error that no retry can cure. The saga is stuck until an operator decides, or
    /// until it is cancelled. What the step's function returns afterwards has no effect.
    ///
    /// # Errors
    ///
    /// As [`StepAttempt::abort`].
    pub async fn fail_for_good(&self, why: impl Display) -> Result<OutcomeReport, Failure> {
        self.release(Why::Fatal(why.to_string())).await
    }

    /// Like [`StepAttempt::fail_for_good`], after the function has returned a result that cannot be stored.
    #[doc(hidden)]
    pub async fn fail_for_result(&self, why: &str) -> Result<OutcomeReport, Failure> {
        match self.acts_alone {
            true => self.release(Why::TookEffect(why.into())).await,
            false => self.fail_for_good(why).await,
        }
    }

    async fn release(&self, why: Why) -> Result<OutcomeReport, Failure> {
        self.flush_progress().await;
        let request = v1::AbortStepRequest {
            request: Some(v1::AbortRequest {
                txn: ids::txn_bytes(self.txn()),
                participants: self.participants(),
            }),
            release: Some(v1::SagaRelease { why: Some(why) }),
            traceback: self.flow().traceback.clone(),
            passed: self.passed()?,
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

fn conclude(
    answer: Result<v1::CommitResponse, CallError>,
    txn: TxnId,
    attempts: u32,
) -> Result<Committed, CommitError> {
    let response = answer.map_err(|error| match error.maybe_applied {
        true => CommitError::unknown(txn, error.last),
        false => CommitError::Refused(error.last),
    })?;
    commit::conclude(response, txn, attempts)
}
