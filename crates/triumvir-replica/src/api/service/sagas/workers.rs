//! What the workers of sagas ask: they claim attempts, renew them, and end them.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tonic::Response;
use triumvir_protocol::TxnId;
use triumvir_protocol::sagas::{Claimant, Progress};
use triumvir_wire::sagas::{self, Worker};
use triumvir_wire::{ApiError, Code, Reason, ids, v1};

use super::{end_of_wait, forward, millis_until};
use crate::api::service::Service;
use crate::api::service::forward::{Call, Leader};
use crate::state::commit::StepResult;
use crate::state::sagas::{Answer, ReleaseCall, SagaCall, Wanted, WorkerCall, permit};

/// For how long the answer to a commit waits for the next step, which is normally applied in the same round.
const NEXT_WAIT: Duration = Duration::from_secs(1);
const RENEWED_MAX: usize = 10_000;

/// A claim with valid content.
struct CheckedClaim {
    worker: Arc<Worker>,
    by: Claimant,
    nonce: u64,
}

impl CheckedClaim {
    fn call(&self, wants: Wanted, until: Instant, reply: Answer<v1::ClaimResponse>) -> WorkerCall {
        WorkerCall {
            worker: self.worker.clone(),
            by: self.by.clone(),
            nonce: self.nonce,
            wants,
            since: Instant::now(),
            until,
            reply,
        }
    }
}

impl Service {
    fn check_claim(call: &Call, request: &v1::ClaimRequest) -> Result<CheckedClaim, ApiError> {
        let (worker, by) = (Worker::try_from(request)?, sagas::claimant(request)?);
        permit(&call.origin, "worker", &worker.kind)?;
        if let Some(kind) = &worker.plan.history {
            permit(&call.origin, "saga", kind)?;
        }
        let nonce = match request.claim.as_str() {
            _ if call.is_forwarded() => request.nonce,
            "" => rand::random(),
            text => triumvir_protocol::sagas::hash(text) as u64,
        };
        let worker = worker.into();
        Ok(CheckedClaim { worker, by, nonce })
    }

    async fn claim_here(
        &self,
        claim: &CheckedClaim,
        wants: Wanted,
        until: Instant,
    ) -> Option<Result<v1::ClaimResponse, ApiError>> {
        self.ask_sagas(|reply| SagaCall::Claim(claim.call(wants, until, reply)))
            .await
    }

    pub(crate) async fn start_and_claim(
        &self,
        call: Call,
        mut request: v1::StartAndClaimRequest,
    ) -> Result<v1::StartAndClaimResponse, ApiError> {
        let start = request.start.clone().unwrap_or_default();
        let (change, asked) = (
            self.check_start(&call, &start)?,
            request.claim.get_or_insert_default(),
        );
        let claim = Self::check_claim(&call, asked)?;
        asked.nonce = claim.nonce;
        if *change.name.kind() != *claim.worker.kind {
            return Err(ApiError::new(
                Code::Malformed,
                "the claim is for another kind of sagas",
            ));
        }
        let local = || async {
            let (claimed, next) = tokio::sync::oneshot::channel();
            let claim = claim.call(Wanted::First, call.deadline(), claimed);
            let saga = match self
                .ask_sagas(|reply| SagaCall::StartAndClaim(change.clone(), reply, claim))
                .await?
            {
                Ok(saga) => Some(saga),
                Err(failure) => return Some(Err(failure)),
            };
            let next = tokio::time::timeout(NEXT_WAIT, next).await;
            let next = next.ok().and_then(|answer| answer.ok()?.ok()?.attempt);
            Some(Ok(v1::StartAndClaimResponse { saga, next }))
        };
        call.at_leader(
            &self.shared,
            local,
            forward!(start_and_claim, request.clone()),
        )
        .await
    }

    pub(crate) async fn claim(
        &self,
        call: Call,
        request: v1::ClaimRequest,
    ) -> Result<v1::ClaimResponse, ApiError> {
        let claim = Self::check_claim(&call, &request)?;
        let until = end_of_wait(&call, request.wait_millis);
        let local = || self.claim_here(&claim, Wanted::Any, until);
        let rest = || v1::ClaimRequest {
            nonce: claim.nonce,
            wait_millis: millis_until(until),
            ..request.clone()
        };
        let claimed = call.at_leader(&self.shared, local, forward!(claim, rest()));
        // A claim waits for long, and its answer has the data of a saga.
        tokio::select! {
            biased;
            failure = self.revoked(&call) => Err(failure),
            answer = self.unless_draining(claimed) => answer,
        }
    }

    /// Waits until an operator has revoked the caller.
    async fn revoked(&self, call: &Call) -> ApiError {
        let Some(caller) = call.origin.identity() else {
            return std::future::pending().await;
        };
        let (gate, certificate) = (self.shared.credentials.gate(), call.origin.certificate());
        let revoked = gate.revocations().revoked(&caller, certificate.as_ref());
        revoked.await.into()
    }

    pub(crate) async fn renew_leases(
        &self,
        call: Call,
        request: v1::RenewRequest,
    ) -> Result<v1::RenewResponse, ApiError> {
        let kind = sagas::word("a saga's kind", &request.kind)?;
        permit(&call.origin, "worker", &kind)?;
        if request.txns.len() > RENEWED_MAX {
            let detail = format!("more than {RENEWED_MAX} attempts");
            return Err(ApiError::new(Code::Malformed, detail));
        }
        let txns = request.txns.iter().map(|txn| ids::txn("txns", txn));
        let txns = txns.collect::<Result<Vec<_>, _>>()?;
        let local = || async {
            let renew = |reply| SagaCall::Renew(kind.clone(), txns.clone(), reply);
            Some(self.ask_sagas(renew).await?.map(|lost| v1::RenewResponse {
                lost: lost.into_iter().map(ids::txn_bytes).collect(),
            }))
        };
        call.at_leader(&self.shared, local, forward!(renew, request.clone()))
            .await
    }

    pub(crate) async fn beat(
        &self,
        call: Call,
        request: v1::HeartbeatRequest,
    ) -> Result<v1::HeartbeatResponse, ApiError> {
        let (kind, txn) = (
            sagas::word("a saga's kind", &request.kind)?,
            ids::txn("txn", &request.txn)?,
        );
        permit(&call.origin, "worker", &kind)?;
        let progress = request
            .progress
            .as_deref()
            .map(|json| sagas::value("progress", json));
        let number = request.number;
        let progress = progress
            .transpose()?
            .map(|value| Progress { value, number });
        let passed = sagas::passed(request.passed.as_ref())?;
        let local = || {
            self.ask_sagas(|reply| match passed.clone() {
                Some(results) => SagaCall::Passed(kind.clone(), txn, results, reply),
                None => SagaCall::Heartbeat(kind.clone(), txn, progress.clone(), reply),
            })
        };
        call.at_leader(&self.shared, local, forward!(heartbeat, request.clone()))
            .await
    }

    pub(crate) async fn commit_step(
        &self,
        call: Call,
        request: v1::CommitStepRequest,
    ) -> Result<v1::CommitResponse, ApiError> {
        let value = sagas::value("result", &request.result)
            .map_err(|failure| ApiError::from(failure).because(Reason::BAD_RESULT))?;
        let (commit, outside) = self.check_outside(&call, request.request, &request.outside)?;
        let then = sagas::then(request.then.as_ref())?;
        for (child, _) in &then.children {
            permit(&call.origin, "saga", child.kind())?;
        }
        let passed = sagas::passed(request.passed.as_ref())?;
        self.commit_with(
            call,
            commit,
            &outside,
            Some(&StepResult {
                value,
                then,
                passed,
            }),
        )
        .await
    }

    pub(crate) async fn advance_saga(
        &self,
        call: Call,
        mut request: v1::AdvanceRequest,
    ) -> Result<v1::AdvanceResponse, ApiError> {
        let commit = request.commit.clone().unwrap_or_default();
        let next = request.next.get_or_insert_default();
        let claim = Self::check_claim(&call, next)?;
        next.nonce = claim.nonce;
        // The saga of outside resources moves only after their confirmations, which follow this answer.
        if !commit.outside.is_empty() {
            let commit = Some(self.commit_step(call, commit).await?);
            return Ok(v1::AdvanceResponse { commit, next: None });
        }
        let txn = self.txn(commit.request.as_ref().map_or(&[], |one| &one.txn))?;
        let local = || async { Some(self.advance_here(&call, txn, commit.clone(), &claim).await) };
        call.at_leader(&self.shared, local, forward!(advance, request.clone()))
            .await
    }

    async fn advance_here(
        &self,
        call: &Call,
        txn: TxnId,
        commit: v1::CommitStepRequest,
        claim: &CheckedClaim,
    ) -> Result<v1::AdvanceResponse, ApiError> {
        let next = async {
            let claimed = self.claim_here(claim, Wanted::After(txn), call.deadline());
            claimed.await?.ok()?.attempt
        };
        // The claim reaches the owner first. It is dropped if the attempt does not commit.
        let mut next = std::pin::pin!(futures::future::maybe_done(next));
        let _ = futures::poll!(next.as_mut());
        let commit = self.commit_step(call.clone(), commit).await?;
        let outcome = commit.outcome.as_ref().map(v1::Outcome::decision);
        if outcome == Some(v1::Decision::Commit) {
            let _ = tokio::time::timeout(NEXT_WAIT, next.as_mut()).await;
        }
        Ok(v1::AdvanceResponse {
            commit: Some(commit),
            next: next.take_output().flatten(),
        })
    }

    pub(crate) async fn abort_step(
        &self,
        call: Call,
        request: v1::AbortStepRequest,
    ) -> Result<v1::OutcomeResponse, ApiError> {
        let abort = &request.request.clone().unwrap_or_default();
        let (txn, how) = (
            self.txn(&abort.txn)?,
            &sagas::release(request.release.clone())?,
        );
        let passed = sagas::passed(request.passed.as_ref())?;
        let release = |reply| {
            SagaCall::Release(ReleaseCall {
                txn,
                how: how.clone(),
                traceback: sagas::traceback(&request.traceback),
                passed: passed.clone(),
                origin: call.origin.clone(),
                reply,
            })
        };
        let local = || async {
            match self.ask_sagas(&release).await? {
                Ok(()) => {
                    self.abort_here(txn, &call.origin, &abort.participants)
                        .await
                }
                Err(failure) => Some(Err(failure)),
            }
        };
        call.at_leader(&self.shared, local, forward!(abort, request.clone()))
            .await
    }
}
