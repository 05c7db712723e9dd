//! The HTTP API for transactions, for applications in any language. Each call is the gRPC call of the same
//! name, in JSON.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use triumvir_transport::Origin;
use triumvir_wire::{Code, ids, v1};

use super::answers::{self, Json};
use super::problem::Problem;
use super::requests;
use crate::api::service::begin::Begun;
use crate::api::service::{Call, Service};
use crate::state::handle::Shared;

const PREPARE_NOTHING: &str = "prepare nothing; ask for an id again once the participant is back";

#[derive(Clone)]
pub(super) struct Api {
    pub(super) shared: Arc<Shared>,
    pub(super) service: Service,
}

impl Api {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self {
            service: Service::new(shared.clone()),
            shared,
        }
    }

    pub(super) fn call(&self, origin: Origin, unanswered: Code) -> Call {
        Call::within(self.shared.config.call_timeout, unanswered, origin)
    }

    pub(super) fn leads(&self) -> bool {
        self.shared.view.borrow().leading.is_some()
    }

    pub(super) async fn body(
        &self,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<bytes::Bytes, Problem> {
        requests::body(headers, body, self.shared.config.request_max_bytes).await
    }
}

/// Creates a transaction id. The cluster does not store it before the commit request.
pub(super) async fn begin(
    State(api): State<Api>,
    query: Result<Query<requests::Abilities>, QueryRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Begun>, Problem> {
    let body = api.body(&headers, body).await?;
    let Query(can) = query.map_err(|error| Problem::malformed(error.body_text()))?;
    let asked: requests::Begin = requests::optional(&body)?;
    let txn = asked
        .id
        .as_ref()
        .map(|id| requests::txn("id", id))
        .transpose()?;
    let begun = api
        .service
        .begin(txn, asked.participants, asked.commit_follows, can.carries)
        .await;
    let begun = begun.map_err(|failure| match failure.code {
        Code::ParticipantAway => Problem::from(failure).next(PREPARE_NOTHING),
        _ => failure.into(),
    })?;
    Ok(Json(StatusCode::OK, begun))
}

pub(super) async fn commit(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<impl IntoResponse, Problem> {
    let txn = requests::txn("id", &id)?;
    let body = api.body(&headers, body).await?;
    let (mut request, outside, step) = requests::commit(txn, &body)?;
    request.trace_parent = requests::traceparent(&headers);
    let call = api.call(origin, Code::OutcomeUnknown);
    let request = Some(request);
    let Some(step) = step else {
        let request = v1::OutsideCommitRequest { request, outside };
        let response = api.service.commit_outside(call, request).await?;
        return answers::committed(response, None, api.leads());
    };
    let (commit, next) = step.commit(request, outside)?;
    if next.is_none() {
        let response = api.service.commit_step(call, commit).await?;
        return answers::committed(response, None, api.leads());
    }
    let commit = Some(commit);
    let response = api
        .service
        .advance_saga(call, v1::AdvanceRequest { commit, next })
        .await?;
    answers::committed(
        response.commit.unwrap_or_default(),
        response.next,
        api.leads(),
    )
}

pub(super) async fn abort(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<impl IntoResponse, Problem> {
    let txn = requests::txn("id", &id)?;
    let body = api.body(&headers, body).await?;
    let asked: requests::Abort = requests::optional(&body)?;
    let request = v1::AbortRequest {
        txn: ids::txn_bytes(txn),
        participants: asked.participants,
    };
    let call = api.call(origin, Code::OutcomeUnknown);
    let Some(release) = asked.step else {
        return answers::aborted(api.service.abort(call, request).await?);
    };
    let request = v1::AbortStepRequest {
        request: Some(request),
        release: Some(release.into()),
        traceback: asked.traceback.unwrap_or_default(),
        passed: asked.passed.map(Into::into),
    };
    answers::aborted(api.service.abort_step(call, request).await?)
}

pub(super) async fn describe(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    Path(id): Path<String>,
) -> Result<impl IntoResponse, Problem> {
    let txn = ids::txn_bytes(requests::txn("id", &id)?);
    let call = api.call(origin, Code::NoAnswer);
    let request = v1::DescribeRequest { txn };
    Ok(answers::described(
        api.service.describe(call, request).await?,
    ))
}

pub(super) async fn list(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    query: Result<Query<requests::List>, QueryRejection>,
) -> Result<impl IntoResponse, Problem> {
    let Query(asked) = query.map_err(|error| Problem::malformed(error.body_text()))?;
    let limit = asked.limit.unwrap_or_default();
    if asked.limit == Some(0) || limit > 1000 {
        return Err(Problem::malformed("`limit` must be 1 to 1000"));
    }
    let after = asked.after.map(|after| requests::txn("after", &after));
    let request = v1::ListRequest {
        ended: asked.ended,
        failed: asked.failed,
        committed: false,
        limit,
        after: after.transpose()?.map(ids::txn_bytes).unwrap_or_default(),
    };
    let call = api.call(origin, Code::NoAnswer);
    Ok(answers::listed(api.service.list(call, request).await?))
}
