//! A worker that runs one attempt after the other, and keeps their leases.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use futures::FutureExt as _;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::sleep;
use triumvir_protocol::TxnId;
use triumvir_wire::{Code, Failure, ids, v1};

use super::ahead::Run;
use super::step::Sequel;
use super::{SagaPlan, Sagas, StepAttempt, StepError, Stub};
use crate::Client;

/// How long a claim waits.
const CLAIM_WAIT: Duration = Duration::from_secs(20);
/// The pause after a token was refused.
const TOKEN_WAIT: Duration = Duration::from_secs(3);

impl Sagas<'_> {
    /// Runs one attempt after the other, and commits each with the result of `work`. Spawn as many workers as you need.
    /// It outlasts outages, and returns only if the cluster refuses the plan or the certificate. If its token is refused, it
    /// waits for a new one. You may drop it at any time. The future of `work` is dropped when the cluster has taken its attempt back.
    /// A panic in `work` fails only that attempt.
    pub async fn work<F>(self, plan: &SagaPlan, mut work: impl FnMut(StepAttempt) -> F) -> Failure
    where
        F: Future<Output = Result<Value, StepError>>,
    {
        let new_claim = || v1::ClaimRequest {
            ahead: true,
            ..plan.claim(plan.lease)
        };
        let (mut claim, mut notice) = (new_claim(), String::new());
        loop {
            let claimed = match self.send_claim(claim.clone(), CLAIM_WAIT).await {
                Ok(claimed) => claimed,
                Err(failure) if failure.is_retryable() => {
                    tracing::warn!(%failure, "cannot claim a step");
                    continue;
                }
                Err(failure) if self.waits_for_token(&failure).await => continue,
                Err(failure) => return failure,
            };
            if claimed.notice != notice && !claimed.notice.is_empty() {
                tracing::warn!(plan.kind, "{}", claimed.notice);
            }
            (claim, notice) = (new_claim(), claimed.notice);
            let (mut next, mut run) = (claimed.attempt, None);
            while let Some(wire) = next {
                run = Run::of(&wire, run);
                next = match self.read_attempt(plan, wire).await {
                    Ok(mut step) => {
                        step.run.clone_from(&run);
                        let begun = catch_unwind(AssertUnwindSafe(|| work(step.clone())));
                        self.perform(plan, &claim, &step, unless_panicked(begun))
                            .await
                    }
                    Err(failure) if self.waits_for_token(&failure).await => None,
                    Err(failure) => return failure,
                };
                // Otherwise a lost answer may have had an attempt, which only the same claim finds.
                if next.is_some() {
                    claim = new_claim();
                }
            }
        }
    }

    /// Pauses if a new token may end this failure.
    async fn waits_for_token(self, failure: &Failure) -> bool {
        let waits = failure.code == Code::NotPermitted && self.client.replicas().have_token();
        if waits {
            tracing::warn!(%failure, "cannot claim a step with this token");
            sleep(TOKEN_WAIT).await;
        }
        waits
    }

    /// Returns the attempt at the saga's next step, if this worker has got it.
    async fn perform(
        self,
        plan: &SagaPlan,
        claim: &v1::ClaimRequest,
        step: &StepAttempt,
        work: impl Future<Output = Result<Value, StepError>>,
    ) -> Option<v1::SagaAttempt> {
        let has_lease = !step.lease.is_zero();
        // It has a task of its own, because `work` may block this one.
        let mut renewing = JoinSet::new();
        if has_lease {
            renewing.spawn(renew(
                self.client.clone(),
                plan.kind.clone(),
                step.txn(),
                plan.lease / 4,
            ));
        }
        let mut reporting = JoinSet::new();
        if step.run.is_some() {
            reporting.spawn(step.clone().report_in_time(plan.kind.clone()));
        }
        let done = tokio::select! {
            biased;
            done = work => Some(done),
            () = step.overdue() => None,
            Some(_) = renewing.join_next() => None,
        };
        let done = done.unwrap_or_else(|| {
            tracing::warn!(
                step.saga,
                step.step,
                "the attempt's time or lease is over, so its work is dropped"
            );
            Err(StepError::Failed("the step did not end in time".to_owned()))
        });
        if let Some(next) = done.as_ref().ok().and_then(|_| step.go_ahead()) {
            return Some(next);
        }
        let mut sequel = Sequel::default();
        let failed = match done {
            Ok(result) => {
                let claim = has_lease.then(|| claim.clone());
                let committed = step.advance(result.to_string(), claim, &mut sequel).await;
                committed.err().map(|error| error.to_string())
            }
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
        sequel.next
    }
}

/// Awaits the work of a step, and makes a failure of its panic.
async fn unless_panicked(
    begun: std::thread::Result<impl Future<Output = Result<Value, StepError>>>,
) -> Result<Value, StepError> {
    let ended = async { AssertUnwindSafe(begun?).catch_unwind().await };
    ended.await.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or(panic.downcast_ref::<&str>().copied());
        Err(format!("the step panicked: {}", text.unwrap_or("without a message")).into())
    })
}

/// Returns when the attempt is lost.
async fn renew(client: Client, kind: String, txn: TxnId, every: Duration) {
    let txns = vec![ids::txn_bytes(txn)];
    let request = v1::RenewRequest { kind, txns };
    loop {
        sleep(every).await;
        let send = |mut stub: Stub, request| async move { stub.renew(request).await };
        let renewed = client
            .sagas()
            .call(request.clone(), Duration::ZERO, Code::NoAnswer, send);
        if renewed.await.is_ok_and(|answer| !answer.lost.is_empty()) {
            return;
        }
    }
}
