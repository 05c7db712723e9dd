//! Starts, reads and signals sagas. docs/use/sagas.md explains them.

mod ahead;
mod flow;
mod local;
mod operators;
mod plan;
mod schedules;
mod signal;
mod step;
mod work;

use std::fmt::Display;
use std::time::Duration;

use futures::future::BoxFuture;
use tonic::{Request, Response, Status};
use triumvir_protocol::TxnId;
use triumvir_transport::Link;
use triumvir_wire::sagas::WAIT_MAX;
use triumvir_wire::v1::sagas_client::SagasClient;
use triumvir_wire::v1::{self, SagaDescription};
use triumvir_wire::{ApiError, Code, Failure, ids, limits};

pub use self::operators::{ListSagasRequest, SagaSkip};
pub use self::plan::{SagaPlan, SagaStep};
pub use self::schedules::ScheduleOptions;
pub use self::signal::SagaSignal;
pub use self::step::{StepAttempt, StepError};
use crate::Client;
use crate::call::{CallError, call};
use crate::stub::timed;

type Stub = SagasClient<Link>;

/// The calls about sagas. A saga's name is `KIND/KEY`. Inputs, signals and results are JSON: a `serde_json::Value`, or its
/// text. Each call is idempotent, and is retried until the client's timeout.
///
/// ```no_run
/// use serde_json::json;
/// use triumvir_client::{SagaPlan, SagaStep, add};
///
/// # async fn example(client: triumvir_client::Client) -> Result<(), triumvir_client::Failure> {
/// client.sagas().start("order/42", json!({"item": "book"})).await?;
///
/// let plan = SagaPlan::new("order", [SagaStep::step("reserve").undo(), SagaStep::wait("paid")]);
/// let worker = client.sagas().work(&plan, |step| async move {
///     let item = step.input["item"].as_str().ok_or("no item")?;
///     step.at("stock", add(item, if step.undo { 1 } else { -1 }).min(0));
///     Ok(json!(null))
/// });
/// Err(worker.await)
/// # }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Sagas<'a> {
    client: &'a Client,
    trace_parent: &'a str,
}

impl Client {
    /// The calls about sagas.
    #[must_use]
    pub fn sagas(&self) -> Sagas<'_> {
        Sagas {
            client: self,
            trace_parent: "",
        }
    }
}

impl<'a> Sagas<'a> {
    /// Names the span of the caller, as a W3C `traceparent`. The sagas that it then starts, also with a signal, hand it to their
    /// steps as [`StepAttempt::trace_parent`]. It is ignored unless it is sampled.
    #[must_use]
    pub fn trace_parent(self, trace_parent: &'a str) -> Self {
        Self {
            trace_parent,
            ..self
        }
    }

    /// Starts a saga, or finds the one with this name and input.
    ///
    /// # Errors
    ///
    /// [`Code::SagaConflict`] if it has another input. [`Code::TooManySagas`] at a limit.
    pub async fn start(self, name: &str, input: impl Display) -> Result<SagaDescription, Failure> {
        Ok(self
            .start_with_reason(name, input.to_string(), None)
            .await?)
    }

    /// Like [`Sagas::start`], but the saga exists only if `txn` commits. Call this before its commit.
    ///
    /// # Errors
    ///
    /// As [`Sagas::start`]. Do not commit `txn` then.
    pub async fn start_in(
        self,
        txn: TxnId,
        name: &str,
        input: impl Display,
    ) -> Result<SagaDescription, Failure> {
        Ok(self
            .start_with_reason(name, input.to_string(), Some(txn))
            .await?)
    }

    /// Like [`Sagas::start`], or with `txn` like [`Sagas::start_in`].
    ///
    /// # Errors
    ///
    /// The error also has a [`Reason`](crate::Reason), such as `other-input`.
    pub async fn start_with_reason(
        self,
        name: &str,
        input: String,
        txn: Option<TxnId>,
    ) -> Result<SagaDescription, ApiError> {
        let request = v1::StartSagaRequest {
            name: name.into(),
            input,
            txn: txn.map(ids::txn_bytes).unwrap_or_default(),
            traceparent: self.trace_parent.into(),
        };
        self.change_with_reason(request, |mut stub, request| async move {
            stub.start(request).await
        })
        .await
    }

    /// Where a saga is.
    ///
    /// # Errors
    ///
    /// [`Code::UnknownSaga`], or the cluster did not answer.
    pub async fn describe(self, name: &str) -> Result<SagaDescription, Failure> {
        self.wait(name, Duration::ZERO).await
    }

    /// Like [`Sagas::describe`], as soon as the saga has ended, or when `at_most` has passed.
    ///
    /// # Errors
    ///
    /// As [`Sagas::describe`].
    pub async fn wait(self, name: &str, at_most: Duration) -> Result<SagaDescription, Failure> {
        let began = tokio::time::Instant::now();
        loop {
            let wait = at_most.saturating_sub(began.elapsed()).min(WAIT_MAX);
            let request = v1::DescribeSagaRequest {
                name: name.into(),
                wait_millis: millis(wait),
            };
            let send = |mut stub: Stub, request| async move { stub.describe(request).await };
            let saga = self
                .call(request, wait, Code::NoAnswer, send)
                .await
                .map_err(CallError::into_read_failure)?;
            if saga.ended_millis > 0 || began.elapsed() >= at_most {
                return Ok(saga);
            }
        }
    }

    /// One page of sagas, in the order of their names. An application must name a kind.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or refused the call.
    pub async fn list(self, request: ListSagasRequest) -> Result<v1::ListSagasResponse, Failure> {
        self.search(request.into()).await
    }

    /// The same with all that the cluster can be asked.
    #[doc(hidden)]
    pub async fn search(
        self,
        request: v1::ListSagasRequest,
    ) -> Result<v1::ListSagasResponse, Failure> {
        let send = |mut stub: Stub, request| async move { stub.list(request).await };
        self.call(request, Duration::ZERO, Code::NoAnswer, send)
            .await
            .map_err(CallError::into_read_failure)
    }

    /// The sagas of `kind` whose key begins with `prefix`, newest first, ended ones included. `limit` is 1,000 at most. For the
    /// next page, pass the last saga as `after`. The descriptions lack the data, which [`Sagas::describe`] has.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or the client may not read this kind.
    pub async fn find(
        self,
        kind: &str,
        prefix: &str,
        limit: u32,
        after: Option<&SagaDescription>,
    ) -> Result<Vec<SagaDescription>, Failure> {
        let request = v1::ListSagasRequest {
            kind: kind.into(),
            prefix: prefix.into(),
            newest: true,
            ended: true,
            limit,
            after: after.map(|saga| saga.name.clone()).unwrap_or_default(),
            after_millis: after.map_or(0, |saga| saga.started_millis),
            ..v1::ListSagasRequest::default()
        };
        Ok(self.search(request).await?.sagas)
    }

    /// Undoes a saga. The answer's `cancel()` says whether a step that has begun can still prevent that.
    ///
    /// # Errors
    ///
    /// [`Code::SagaConflict`] if it is too late.
    pub async fn cancel(self, name: &str) -> Result<SagaDescription, Failure> {
        self.cancel_because(name, "").await
    }

    /// Like [`Sagas::cancel`], with a reason for the audit log.
    ///
    /// # Errors
    ///
    /// As [`Sagas::cancel`].
    pub async fn cancel_because(
        self,
        name: &str,
        because: &str,
    ) -> Result<SagaDescription, Failure> {
        let (name, because) = (name.into(), because.into());
        self.change(
            v1::CancelSagaRequest {
                name,
                because,
                id: random_id(),
            },
            |mut stub, request| async move { stub.cancel(request).await },
        )
        .await
    }

    /// Ends a saga where it is, without any compensation. For operators.
    ///
    /// # Errors
    ///
    /// [`Code::SagaConflict`] if it has ended otherwise.
    pub async fn terminate(self, name: &str, because: &str) -> Result<SagaDescription, Failure> {
        let (name, because) = (name.into(), because.into());
        self.change(
            v1::TerminateSagaRequest {
                name,
                because,
                id: random_id(),
            },
            |mut stub, request| async move { stub.terminate(request).await },
        )
        .await
    }

    /// Lets a saga go on at its current step, in the plan that new sagas get. For operators.
    ///
    /// # Errors
    ///
    /// [`Code::SagaConflict`] if that plan does not fit.
    pub async fn move_to_current_plan(
        self,
        name: &str,
        because: &str,
    ) -> Result<SagaDescription, Failure> {
        let (name, because) = (name.into(), because.into());
        let send = |mut stub: Stub, request| async move { stub.r#move(request).await };
        self.change(v1::MoveSagaRequest { name, because }, send)
            .await
    }

    /// Erases the data of an ended saga, its children and their histories. Their names and outcomes stay. For operators.
    ///
    /// # Errors
    ///
    /// [`Code::SagaConflict`] if it is open.
    pub async fn erase(self, name: &str, because: &str) -> Result<SagaDescription, Failure> {
        let (name, because) = (name.into(), because.into());
        let send = |mut stub: Stub, request| async move { stub.erase(request).await };
        self.change(v1::EraseSagaRequest { name, because }, send)
            .await
    }

    /// The plans that workers have declared for `kind`, or for all kinds if that is empty. `forget` first withdraws those
    /// of this kind whose workers are gone.
    #[doc(hidden)]
    pub async fn plans(self, kind: &str, forget: bool) -> Result<Vec<v1::DeclaredPlan>, Failure> {
        let request = v1::SagaPlansRequest {
            kind: kind.into(),
            forget,
        };
        let send = |mut stub: Stub, request| async move { stub.plans(request).await };
        if forget {
            return Ok(self.change(request, send).await?.plans);
        }
        let answer = self
            .call(request, Duration::ZERO, Code::NoAnswer, send)
            .await;
        Ok(answer.map_err(CallError::into_read_failure)?.plans)
    }

    /// Lets a stuck or failing saga go on now. For operators.
    ///
    /// # Errors
    ///
    /// [`Code::SagaConflict`] while a restore is not closed.
    pub async fn retry(self, name: &str) -> Result<SagaDescription, Failure> {
        self.resolve(name, None).await
    }

    /// Ends the current step without running it. For operators.
    ///
    /// # Errors
    ///
    /// [`Code::SagaConflict`] if the saga is at another step.
    pub async fn skip(self, name: &str, skip: SagaSkip) -> Result<SagaDescription, Failure> {
        self.resolve(name, Some(skip.into())).await
    }

    /// The same in a loop. `visit` counts from 1.
    ///
    /// # Errors
    ///
    /// [`Code::SagaConflict`] if the saga is at another step or visit.
    pub async fn skip_visit(
        self,
        name: &str,
        visit: u32,
        skip: SagaSkip,
    ) -> Result<SagaDescription, Failure> {
        self.resolve(
            name,
            Some(v1::SagaSkip {
                visit,
                ..skip.into()
            }),
        )
        .await
    }

    /// A skip with all that the cluster can be told, or a retry.
    #[doc(hidden)]
    pub async fn resolve(
        self,
        name: &str,
        skip: Option<v1::SagaSkip>,
    ) -> Result<SagaDescription, Failure> {
        let request = v1::ResolveSagaRequest {
            name: name.into(),
            skip,
        };
        self.change(request, |mut stub, request| async move {
            stub.resolve(request).await
        })
        .await
    }

    async fn change<M, T, F>(
        self,
        message: M,
        send: fn(Stub, Request<M>) -> F,
    ) -> Result<T, Failure>
    where
        M: Clone + Send + Sync + 'a,
        T: Send + 'a,
        F: Future<Output = Result<Response<T>, Status>> + Send + 'a,
    {
        Ok(self.change_with_reason(message, send).await?)
    }

    async fn change_with_reason<M, T, F>(
        self,
        message: M,
        send: fn(Stub, Request<M>) -> F,
    ) -> Result<T, ApiError>
    where
        M: Clone + Send + Sync + 'a,
        T: Send + 'a,
        F: Future<Output = Result<Response<T>, Status>> + Send + 'a,
    {
        let answer = self
            .call(message, Duration::ZERO, Code::SagaUnanswered, send)
            .await;
        answer.map_err(CallError::into_change_failure)
    }

    /// A call for which the cluster may `wait` beyond the client's timeout.
    fn call<M, T, F>(
        self,
        message: M,
        wait: Duration,
        on_timeout: Code,
        send: fn(Stub, Request<M>) -> F,
    ) -> BoxFuture<'a, Result<T, CallError>>
    where
        M: Clone + Send + Sync + 'a,
        T: Send + 'a,
        F: Future<Output = Result<Response<T>, Status>> + Send + 'a,
    {
        let send = move |channel, time| {
            let stub = Stub::new(channel).max_decoding_message_size(limits::RESPONSE_BYTES_MAX);
            send(stub, timed(message.clone(), time))
        };
        Box::pin(call(
            self.client.replicas(),
            self.client.deadline() + wait,
            on_timeout,
            send,
        ))
    }
}

/// By this id, the cluster recognizes the retries of a call.
fn random_id() -> String {
    rand::random::<u128>().to_string()
}

fn millis(time: Duration) -> u64 {
    time.as_micros()
        .div_ceil(1000)
        .try_into()
        .unwrap_or(u64::MAX)
}
