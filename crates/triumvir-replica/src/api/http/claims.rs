//! The workers of sagas over HTTP. Their attempts end in `transactions.rs`.

use std::num::NonZeroU32;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use triumvir_transport::Origin;
use triumvir_wire::sagas::AttemptView;
use triumvir_wire::{Code, ids, v1};

use super::answers::Json;
use super::problem::Problem;
use super::requests::{self, Fields};
use super::sagas::{Segments, Wait, named, parameters, required, waiting};
use super::steps::Passed;
use super::transactions::Api;

/// How long a claim waits, unless it says otherwise.
const CLAIM_WAIT: Duration = Duration::from_secs(20);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Claim {
    /// Only a claim inside a commit needs it.
    kind: Option<String>,
    steps: Vec<Fields<Step>>,
    within_millis: Option<u64>,
    version: Option<u32>,
    worker: Option<String>,
    claim: Option<String>,
    lease_millis: Option<u64>,
    history: Option<String>,
    #[serde(default)]
    ahead: bool,
    at_once: Option<NonZeroU32>,
    per_second: Option<NonZeroU32>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Step {
    name: String,
    kind: StepKind,
    undo: bool,
    pivot: bool,
    retired: bool,
    timeout_millis: Option<u64>,
    within_millis: Option<u64>,
    #[serde(deserialize_with = "even_null")]
    otherwise: Option<Box<RawValue>>,
    attempts: Option<u32>,
    deadline_millis: Option<u64>,
    pause_millis: Option<u64>,
    pause_max_millis: Option<u64>,
    signals: Vec<String>,
    children: bool,
    at_once: Option<NonZeroU32>,
    per_second: Option<NonZeroU32>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum StepKind {
    #[default]
    Step,
    Local,
    Call,
    Wait,
    Elsewhere,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Renewal {
    attempts: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Heartbeat {
    attempt: String,
    #[serde(default)]
    number: u64,
    #[serde(default, deserialize_with = "even_null")]
    progress: Option<Box<RawValue>>,
    passed: Option<Passed>,
}

#[derive(Serialize)]
pub(super) struct Beaten {
    lost: bool,
    cancelled: Option<String>,
    timeout_millis: u64,
    /// Whether the answering replica leads.
    leader: bool,
}

#[derive(Serialize)]
pub(super) struct Claimed {
    #[serde(flatten)]
    attempt: Option<AttemptView>,
    #[serde(skip_serializing_if = "String::is_empty")]
    notice: String,
    /// Whether the answering replica leads.
    leader: bool,
}

#[derive(Serialize)]
pub(super) struct Renewed {
    lost: Vec<String>,
    /// Whether the answering replica leads.
    leader: bool,
}

impl From<Claim> for v1::ClaimRequest {
    fn from(asked: Claim) -> Self {
        Self {
            kind: asked.kind.unwrap_or_default(),
            plan: Some(v1::SagaPlan {
                steps: asked.steps.into_iter().map(step).collect(),
                within_millis: asked.within_millis,
                version: asked.version.unwrap_or_default(),
                history: asked.history,
                limit: Some(limit(asked.at_once, asked.per_second)),
            }),
            worker: asked.worker.unwrap_or_default(),
            claim: asked.claim.unwrap_or_default(),
            lease_millis: asked.lease_millis.unwrap_or_default(),
            ahead: asked.ahead,
            ..Self::default()
        }
    }
}

pub(super) async fn claim(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    query: Result<Query<Wait>, QueryRejection>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Claimed>, Problem> {
    let Fields::<Claim>(asked) = required(&api.body(&headers, body).await?)?;
    let (call, wait_millis) = waiting(&api, origin, parameters(query)?.wait.unwrap_or(CLAIM_WAIT));
    let kind = named(path)?.kind;
    if asked.kind.as_ref().is_some_and(|own| *own != kind) {
        return Err(Problem::malformed("`kind` is not the kind in the path"));
    }
    let request = v1::ClaimRequest {
        kind,
        wait_millis,
        ..asked.into()
    };
    let answer = api.service.claim(call, request).await?;
    let claimed = Claimed {
        attempt: answer.attempt.map(Into::into),
        notice: answer.notice,
        leader: api.leads(),
    };
    Ok(Json(StatusCode::OK, claimed))
}

pub(super) async fn renew(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Renewed>, Problem> {
    let Fields::<Renewal>(asked) = required(&api.body(&headers, body).await?)?;
    let txns = asked
        .attempts
        .iter()
        .map(|id| requests::txn("attempts", id).map(ids::txn_bytes));
    let request = v1::RenewRequest {
        kind: named(path)?.kind,
        txns: txns.collect::<Result<_, _>>()?,
    };
    let call = api.call(origin, Code::NoAnswer);
    let lost = api.service.renew_leases(call, request).await?.lost;
    let lost = lost.iter().filter_map(|txn| ids::txn("lost", txn).ok());
    let renewed = Renewed {
        lost: lost.map(|txn| txn.to_string()).collect(),
        leader: api.leads(),
    };
    Ok(Json(StatusCode::OK, renewed))
}

pub(super) async fn heartbeat(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Beaten>, Problem> {
    let Fields::<Heartbeat>(asked) = required(&api.body(&headers, body).await?)?;
    let request = v1::HeartbeatRequest {
        kind: named(path)?.kind,
        txn: ids::txn_bytes(requests::txn("attempt", &asked.attempt)?),
        number: asked.number,
        progress: asked.progress.map(|json| json.get().into()),
        passed: asked.passed.map(Into::into),
    };
    let answer = api
        .service
        .beat(api.call(origin, Code::NoAnswer), request)
        .await?;
    let beaten = Beaten {
        lost: answer.lost,
        cancelled: answer.cancelled,
        timeout_millis: answer.timeout_millis,
        leader: api.leads(),
    };
    Ok(Json(StatusCode::OK, beaten))
}

fn limit(at_once: Option<NonZeroU32>, per_second: Option<NonZeroU32>) -> v1::SagaLimit {
    v1::SagaLimit {
        at_once: at_once.map_or(0, NonZeroU32::get),
        per_second: per_second.map_or(0, NonZeroU32::get),
    }
}

fn step(Fields(step): Fields<Step>) -> v1::SagaStep {
    let kind = match step.kind {
        StepKind::Step => v1::saga_step::Kind::Step,
        StepKind::Local => v1::saga_step::Kind::Local,
        StepKind::Call => v1::saga_step::Kind::Call,
        StepKind::Wait => v1::saga_step::Kind::Wait,
        StepKind::Elsewhere => v1::saga_step::Kind::Elsewhere,
    };
    v1::SagaStep {
        name: step.name,
        kind: kind.into(),
        undo: step.undo,
        pivot: step.pivot,
        within_millis: step.within_millis,
        otherwise: step.otherwise.map(|value| value.get().into()),
        timeout_millis: step.timeout_millis.unwrap_or_default(),
        retired: step.retired,
        signals: step.signals,
        children: step.children,
        limit: Some(limit(step.at_once, step.per_second)),
        retry: Some(v1::RetryPolicy {
            attempts: step.attempts,
            deadline_millis: step.deadline_millis,
            pause_millis: step.pause_millis,
            pause_max_millis: step.pause_max_millis,
        }),
    }
}

/// `null` is a value, too.
pub(super) fn even_null<'a, D: Deserializer<'a>>(
    json: D,
) -> Result<Option<Box<RawValue>>, D::Error> {
    Deserialize::deserialize(json).map(Some)
}
