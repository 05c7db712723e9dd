//! Outside resources over HTTP. Each call is the gRPC call of the same name, in JSON.

use std::collections::BTreeMap;

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use triumvir_transport::Origin;
use triumvir_wire::outside::OutsideView;
use triumvir_wire::{ApiError, Code, ids, v1};

use super::answers::Json;
use super::problem::Problem;
use super::requests;
use super::transactions::Api;

type Name = Result<Path<String>, PathRejection>;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Confirm {
    ids: Vec<String>,
    absent: bool,
    otherwise: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Resolve {
    ids: Vec<String>,
    decide: bool,
    scan: Option<Scan>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Scan {
    instance: String,
    error: Option<String>,
    stuck: Vec<Stuck>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Stuck {
    id: String,
    commit: String,
    rollback: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Owed {
    after: Option<String>,
    limit: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Introduction {
    application: String,
    server: String,
    identity: Option<String>,
    delay_millis: u64,
}

pub(super) async fn introduce(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Name,
    headers: HeaderMap,
    body: Body,
) -> Result<impl IntoResponse, Problem> {
    let said: Introduction = requests::optional(&api.body(&headers, body).await?)?;
    let request = v1::OutsideIntroduction {
        name: name(path)?,
        application: said.application,
        server: said.server,
        identity: said.identity.unwrap_or_default(),
        delay_millis: said.delay_millis,
    };
    let call = api.call(origin, Code::NoAnswer);
    api.service.introduce(call, request).await?;
    Ok(Json(StatusCode::OK, json!({})))
}

pub(super) async fn confirm(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Name,
    headers: HeaderMap,
    body: Body,
) -> Result<impl IntoResponse, Problem> {
    let asked: Confirm = requests::optional(&api.body(&headers, body).await?)?;
    let request = v1::ConfirmRequest {
        name: name(path)?,
        txns: txns(&asked.ids)?,
        absent: asked.absent,
        otherwise: asked.otherwise.unwrap_or_default(),
    };
    let call = api.call(origin, Code::OutcomeUnknown);
    api.service.confirm(call, request).await?;
    Ok(Json(StatusCode::OK, json!({})))
}

pub(super) async fn resolve(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Name,
    headers: HeaderMap,
    body: Body,
) -> Result<impl IntoResponse, Problem> {
    let asked: Resolve = requests::optional(&api.body(&headers, body).await?)?;
    let request = v1::ResolveRequest {
        name: name(path)?,
        txns: txns(&asked.ids)?,
        decide: asked.decide,
        scan: asked.scan.map(scan).transpose()?,
    };
    let call = api.call(origin, Code::OutcomeUnknown);
    let resolved = api.service.resolve(call, request).await?;
    let words = resolved.verdicts().map(|verdict| match verdict {
        v1::OutsideVerdict::Commit => "commit",
        v1::OutsideVerdict::Rollback => "rollback",
        v1::OutsideVerdict::Wait | v1::OutsideVerdict::Unspecified => "wait",
        v1::OutsideVerdict::Confirmed => "confirmed",
        v1::OutsideVerdict::Lost => "lost",
    });
    let verdicts: BTreeMap<_, _> = asked.ids.into_iter().zip(words).collect();
    Ok(Json(StatusCode::OK, json!({ "verdicts": verdicts })))
}

pub(super) async fn owed(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Name,
    query: Result<Query<Owed>, QueryRejection>,
) -> Result<impl IntoResponse, Problem> {
    let Query(asked) = query.map_err(|error| Problem::malformed(error.body_text()))?;
    if asked
        .limit
        .is_some_and(|limit| !(1..=1000).contains(&limit))
    {
        return Err(Problem::malformed("`limit` must be 1 to 1000"));
    }
    let after = asked.after.map(|after| txn("after", &after));
    let request = v1::OwedRequest {
        name: name(path)?,
        after: after.transpose()?.unwrap_or_default(),
        limit: asked.limit.unwrap_or_default(),
    };
    let call = api.call(origin, Code::NoAnswer);
    let owed = api.service.owed(call, request).await?;
    let id = |txn: &Bytes| Ok(ids::txn("txn", txn)?.to_string());
    let listed: Result<Vec<_>, ApiError> = owed.txns.iter().map(id).collect();
    let answer = json!({ "ids": listed?, "more": owed.more });
    Ok(Json(StatusCode::OK, answer))
}

pub(super) async fn list(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
) -> Result<impl IntoResponse, Problem> {
    let call = api.call(origin, Code::NoAnswer);
    let resources = api.service.list_outside(call).await?.resources;
    let resources: Vec<_> = resources.into_iter().map(OutsideView::from).collect();
    Ok(Json(StatusCode::OK, json!({ "resources": resources })))
}

pub(super) async fn forget(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Name,
) -> Result<impl IntoResponse, Problem> {
    let request = v1::ForgetRequest { name: name(path)? };
    let call = api.call(origin, Code::OutcomeUnknown);
    let forgotten = api.service.forget(call, request).await?;
    Ok(Json(StatusCode::OK, json!({ "owed": forgotten.owed })))
}

fn name(path: Name) -> Result<String, Problem> {
    let Path(name) = path.map_err(|error| Problem::malformed(error.body_text()))?;
    Ok(name)
}

fn txn(field: &str, id: &str) -> Result<Bytes, Problem> {
    requests::txn(field, id).map(ids::txn_bytes)
}

fn txns(ids: &[String]) -> Result<Vec<Bytes>, Problem> {
    ids.iter().map(|id| txn("ids", id)).collect()
}

fn scan(scan: Scan) -> Result<v1::OutsideScan, Problem> {
    let stuck = |one: Stuck| {
        Ok(v1::StuckBranch {
            txn: txn("stuck", &one.id)?,
            commit: one.commit,
            rollback: one.rollback,
        })
    };
    let stuck: Result<_, Problem> = scan.stuck.into_iter().map(stuck).collect();
    Ok(v1::OutsideScan {
        instance: scan.instance,
        error: scan.error.unwrap_or_default(),
        stuck: stuck?,
    })
}
