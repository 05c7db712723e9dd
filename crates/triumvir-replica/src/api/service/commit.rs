//! The one way of every commit: with participants, outside resources, the result of a step, or all of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message as _;
use tonic::Response;
use tracing::Instrument as _;
use triumvir_protocol::Claim;
use triumvir_transport::Origin;
use triumvir_wire::{ApiError, Charge, Code, v1};

use super::checked::Checked;
use super::forward::{Call, Leader};
use super::limited::Limited;
use super::{Service, answer};
use crate::state::commit::{Commit, StepResult};
use crate::state::input::Input;

impl Service {
    pub(crate) async fn commit(
        &self,
        call: Call,
        request: v1::CommitRequest,
    ) -> Result<v1::CommitResponse, ApiError> {
        self.commit_with(call, request, &BTreeSet::new(), None)
            .await
    }

    /// Commits `request`, whose caller has also prepared the transaction at the resources in `outside`. An attempt
    /// of a saga has a `result`.
    pub(super) async fn commit_with(
        &self,
        call: Call,
        mut request: v1::CommitRequest,
        outside: &BTreeSet<Arc<str>>,
        result: Option<&StepResult>,
    ) -> Result<v1::CommitResponse, ApiError> {
        let shared = &*self.shared;
        let checked = Checked::new(&mut request, &shared.config, &shared.clock)?;
        if request.parts.is_empty() && outside.is_empty() && result.is_none() {
            return Err(ApiError::from(Code::NoParticipants));
        }
        if request.carried.is_some() {
            if !outside.is_empty() || result.is_some() {
                let detail = "`carried` goes with neither outside resources nor a step";
                return Err(ApiError::new(Code::Malformed, detail));
            }
            // Otherwise each participant checks this when it votes.
            if let Some(client) = call.origin.identity() {
                request
                    .parts
                    .iter()
                    .try_for_each(|part| client.check_use(&part.participant))?;
            }
        }
        let leads = shared.view.borrow().leading.is_some();
        if shared.shutdown.is_draining() && !leads && !call.is_forwarded() {
            return Err(ApiError::from(Code::Draining));
        }
        let charge = Arc::new(shared.memory.charge(request.encoded_len()));
        // The leader decides about this later: it must not refuse a transaction that is under way.
        if !leads && !shared.memory.has_room(0) {
            return Err(ApiError::from(Code::MemoryBudget));
        }
        let (request, checked, origin) = (&request, &checked, &call.origin);
        let commit = || self.commit_here(checked, outside, result, origin, &charge);
        let local = || self.if_permitted((checked.txn, origin), commit());
        let remote = |leader: Leader| async move {
            let request = request.clone();
            let answer = if let Some(StepResult {
                value,
                then,
                passed,
            }) = result
            {
                let forwarded = leader.request(v1::CommitStepRequest {
                    request: Some(request),
                    outside: outside.iter().map(ToString::to_string).collect(),
                    result: value.to_string(),
                    then: v1::SagaThen::of(then),
                    passed: passed.as_deref().map(Into::into),
                });
                super::sagas::client(&leader).commit(forwarded).await
            } else if outside.is_empty() {
                Self::client(&leader).commit(leader.request(request)).await
            } else {
                let forwarded = leader.request(v1::OutsideCommitRequest {
                    request: Some(request),
                    outside: outside.iter().map(ToString::to_string).collect(),
                });
                super::outside::client(&leader).commit(forwarded).await
            };
            answer.map(Response::into_inner)
        };
        let span = tracing::debug_span!("commit", txn = %checked.txn);
        let response = call.at_leader(shared, local, remote).instrument(span);
        Limited::filter(origin, response.await?)
    }

    /// `None` if this replica has stopped leading.
    async fn commit_here(
        &self,
        checked: &Checked,
        outside: &BTreeSet<Arc<str>>,
        result: Option<&StepResult>,
        origin: &Origin,
        charge: &Arc<Charge>,
    ) -> Option<Result<v1::CommitResponse, ApiError>> {
        let (txn, directory) = (checked.txn, self.shared.view().directory);
        let (mut submission, order) = match checked.resolve(&directory) {
            Ok(resolved) => resolved.map(|one| (one.submission, one.order)).unzip(),
            Err(failure) => return Some(Err(failure)),
        };
        let terms = submission.as_mut().map(|one| &mut one.terms);
        let claim = (!outside.is_empty()).then(|| Claim::new(outside.clone(), terms));
        let commit = |reply| {
            Input::Commit(Box::new(Commit {
                txn,
                result: result.cloned(),
                claim,
                submission,
                own_id: checked.own_id,
                applied: checked.applied,
                recorded: checked.recorded,
                locks: checked.locks.clone(),
                not_carried: checked.not_carried.clone(),
                trace: checked.trace,
                _charge: charge.clone(),
                origin: origin.clone(),
                reply,
            }))
        };
        let answered = self.shared.ask(commit).await?;
        let response = answer::commit(&directory, txn, &order.unwrap_or_default(), answered);
        Some(response.map_err(|failure| checked.in_use(&directory, failure)))
    }
}
