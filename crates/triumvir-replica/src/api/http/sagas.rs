//! Sagas over HTTP. Each call is the gRPC call of the same name, in JSON. Workers call `claims.rs`.

use std::num::NonZeroU32;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use triumvir_transport::Origin;
use triumvir_wire::sagas::{self, AttemptView, KindView, SagaView};
use triumvir_wire::{Code, ids, v1};

use super::answers::Json;
use super::claims::Claim;
use super::problem::Problem;
use super::requests::{self, Fields};
use super::transactions::Api;
use crate::api::service::Call;

pub(super) type Segments = Result<Path<Named>, PathRejection>;
type Described = Result<Json<Saga>, Problem>;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Named {
    pub(super) kind: String,
    /// A schedule has a name in its place.
    #[serde(alias = "name")]
    key: String,
    signal: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Wait {
    #[serde(with = "humantime_serde")]
    pub(super) wait: Option<Duration>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Filter {
    kind: String,
    step: String,
    stuck: bool,
    failing: bool,
    unserved: bool,
    ended: bool,
    limit: Option<u32>,
    after: String,
    prefix: String,
    newest: bool,
    after_millis: u64,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Start {
    input: Box<RawValue>,
    transaction: Option<String>,
    claim: Option<Fields<Claim>>,
}

/// Unknown parameters of a signal or a cancel have always been ignored.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct RequestId {
    id: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Send {
    name: String,
    #[serde(default)]
    value: Box<RawValue>,
    id: Option<String>,
    start: Option<Fields<Input>>,
    transaction: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Input {
    input: Box<RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Empty {}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Reason {
    because: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Skip {
    step: String,
    #[serde(default)]
    undo: bool,
    #[serde(rename = "as")]
    counts_as: SkippedAs,
    #[serde(default)]
    result: Box<RawValue>,
    because: String,
    #[serde(default)]
    force: bool,
    visit: Option<NonZeroU32>,
    goto: Option<String>,
    #[serde(default)]
    end: bool,
}

#[derive(PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum SkippedAs {
    Done,
    Refused,
}

#[derive(Serialize)]
pub(super) struct Saga {
    #[serde(flatten)]
    saga: SagaView,
    /// The attempt that the claim in a start has got.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<AttemptView>,
    /// Whether the answering replica leads.
    leader: bool,
}

#[derive(Serialize)]
pub(super) struct Listed {
    sagas: Vec<SagaView>,
    more: bool,
    kinds: Vec<KindView>,
}

pub(super) async fn start(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    headers: HeaderMap,
    body: Body,
) -> Described {
    let Fields::<Start>(asked) = requests::optional(&api.body(&headers, body).await?)?;
    let txn = asked
        .transaction
        .map(|id| requests::txn("transaction", &id))
        .transpose()?;
    let request = v1::StartSagaRequest {
        name: named(path)?.saga(),
        input: asked.input.get().into(),
        txn: txn.map(ids::txn_bytes).unwrap_or_default(),
        traceparent: requests::traceparent(&headers),
    };
    let call = api.call(origin, Code::SagaUnanswered);
    let Some(Fields(claim)) = asked.claim else {
        return Ok(described(
            &api,
            api.service.start_saga(call, request).await?,
        ));
    };
    let (start, claim) = (Some(request), Some(claim.into()));
    let answer = api
        .service
        .start_and_claim(call, v1::StartAndClaimRequest { start, claim })
        .await?;
    let Json(status, saga) = described(&api, answer.saga.unwrap_or_default());
    let next = answer.next.map(Into::into);
    Ok(Json(status, Saga { next, ..saga }))
}

pub(super) async fn describe(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    query: Result<Query<Wait>, QueryRejection>,
) -> Described {
    let (call, wait_millis) = waiting(&api, origin, parameters(query)?.wait.unwrap_or_default());
    let request = v1::DescribeSagaRequest {
        name: named(path)?.saga(),
        wait_millis,
    };
    Ok(described(
        &api,
        api.service.describe_saga(call, request).await?,
    ))
}

pub(super) async fn list(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    query: Result<Query<Filter>, QueryRejection>,
) -> Result<Json<Listed>, Problem> {
    let asked = parameters(query)?;
    if asked
        .limit
        .is_some_and(|limit| !(1..=1000).contains(&limit))
    {
        return Err(Problem::malformed("`limit` must be 1 to 1000"));
    }
    let request = v1::ListSagasRequest {
        kind: asked.kind,
        step: asked.step,
        stuck: asked.stuck,
        failing: asked.failing,
        unserved: asked.unserved,
        ended: asked.ended,
        limit: asked.limit.unwrap_or_default(),
        after: asked.after,
        prefix: asked.prefix,
        newest: asked.newest,
        after_millis: asked.after_millis,
    };
    let found = api
        .service
        .list_sagas(api.call(origin, Code::NoAnswer), request)
        .await?;
    let listed = Listed {
        sagas: found.sagas.into_iter().map(Into::into).collect(),
        more: found.more,
        kinds: found.kinds.into_iter().map(Into::into).collect(),
    };
    Ok(Json(StatusCode::OK, listed))
}

pub(super) async fn signal(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    query: Result<Query<RequestId>, QueryRejection>,
    headers: HeaderMap,
    body: Body,
) -> Described {
    let value: Box<RawValue> = required(&api.body(&headers, body).await?)?;
    let named = named(path)?;
    let request = v1::SignalSagaRequest {
        name: named.saga(),
        signal: named.signal,
        value: value.get().into(),
        id: parameters(query)?.id,
    };
    let call = api.call(origin, Code::SagaUnanswered);
    Ok(described(
        &api,
        api.service.signal_saga(call, request).await?,
    ))
}

pub(super) async fn send(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    headers: HeaderMap,
    body: Body,
) -> Described {
    let Fields::<Send>(asked) = required(&api.body(&headers, body).await?)?;
    let txn = asked
        .transaction
        .map(|id| requests::txn("transaction", &id));
    let request = v1::SendSignalRequest {
        name: named(path)?.saga(),
        signal: asked.name,
        value: asked.value.get().into(),
        id: asked.id.unwrap_or_default(),
        txn: txn.transpose()?.map(ids::txn_bytes).unwrap_or_default(),
        traceparent: requests::traceparent(&headers),
        start: asked.start.map(|start| start.0.input.get().into()),
    };
    let call = api.call(origin, Code::SagaUnanswered);
    Ok(described(
        &api,
        api.service.send_signal(call, request).await?,
    ))
}

pub(super) async fn cancel(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    query: Result<Query<RequestId>, QueryRejection>,
    headers: HeaderMap,
    body: Body,
) -> Described {
    let Fields(Reason { because }) = required(&api.body(&headers, body).await?)?;
    let request = v1::CancelSagaRequest {
        id: parameters(query)?.id,
        name: named(path)?.saga(),
        because,
    };
    let call = api.call(origin, Code::SagaUnanswered);
    Ok(described(
        &api,
        api.service.cancel_saga(call, request).await?,
    ))
}

pub(super) async fn terminate(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    query: Result<Query<RequestId>, QueryRejection>,
    headers: HeaderMap,
    body: Body,
) -> Described {
    let Fields(Reason { because }) = required(&api.body(&headers, body).await?)?;
    let request = v1::TerminateSagaRequest {
        id: parameters(query)?.id,
        name: named(path)?.saga(),
        because,
    };
    let call = api.call(origin, Code::SagaUnanswered);
    Ok(described(
        &api,
        api.service.terminate_saga(call, request).await?,
    ))
}

pub(super) async fn move_on(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    headers: HeaderMap,
    body: Body,
) -> Described {
    let Fields(Reason { because }) = required(&api.body(&headers, body).await?)?;
    let request = v1::MoveSagaRequest {
        name: named(path)?.saga(),
        because,
    };
    let call = api.call(origin, Code::SagaUnanswered);
    Ok(described(&api, api.service.move_saga(call, request).await?))
}

pub(super) async fn erase(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    headers: HeaderMap,
    body: Body,
) -> Described {
    let Fields(Reason { because }) = required(&api.body(&headers, body).await?)?;
    let request = v1::EraseSagaRequest {
        name: named(path)?.saga(),
        because,
    };
    let call = api.call(origin, Code::SagaUnanswered);
    Ok(described(
        &api,
        api.service.erase_saga(call, request).await?,
    ))
}

pub(super) async fn retry(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    headers: HeaderMap,
    body: Body,
) -> Described {
    let Fields(Empty {}) = required(&api.body(&headers, body).await?)?;
    let request = v1::ResolveSagaRequest {
        name: named(path)?.saga(),
        skip: None,
    };
    let call = api.call(origin, Code::SagaUnanswered);
    Ok(described(
        &api,
        api.service.resolve_saga(call, request).await?,
    ))
}

pub(super) async fn skip(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    headers: HeaderMap,
    body: Body,
) -> Described {
    let Fields::<Skip>(asked) = required(&api.body(&headers, body).await?)?;
    let skip = Some(v1::SagaSkip {
        step: asked.step,
        undo: asked.undo,
        refused: asked.counts_as == SkippedAs::Refused,
        result: asked.result.get().into(),
        because: asked.because,
        force: asked.force,
        visit: asked.visit.map_or(0, NonZeroU32::get),
        choice: super::steps::choice(asked.goto, asked.end)?,
    });
    let request = v1::ResolveSagaRequest {
        name: named(path)?.saga(),
        skip,
    };
    let call = api.call(origin, Code::SagaUnanswered);
    Ok(described(
        &api,
        api.service.resolve_saga(call, request).await?,
    ))
}

/// A call that waits, and its milliseconds. It ends before the connection counts as idle.
pub(super) fn waiting(api: &Api, origin: Origin, wait: Duration) -> (Call, u64) {
    let most = sagas::WAIT_MAX.min(api.shared.config.http_idle_timeout / 3 * 2);
    let millis = wait.min(most).as_millis() as u64;
    (
        Call::within(api.service.time_with_wait(millis), Code::NoAnswer, origin),
        millis,
    )
}

impl Named {
    pub(super) fn saga(&self) -> String {
        format!("{}/{}", self.kind, self.key)
    }
}

pub(super) fn named(path: Segments) -> Result<Named, Problem> {
    let Path(named) = path.map_err(|error| Problem::malformed(error.body_text()))?;
    sagas::word("a saga's kind", &named.kind)?;
    Ok(named)
}

pub(super) fn parameters<T>(query: Result<Query<T>, QueryRejection>) -> Result<T, Problem> {
    let Query(asked) = query.map_err(|error| Problem::malformed(error.body_text()))?;
    Ok(asked)
}

/// Every POST needs a body. A saga's name can be guessed, and a browser lets any web site send a POST without one.
pub(super) fn required<T: for<'a> Deserialize<'a>>(body: &[u8]) -> Result<T, Problem> {
    if body.is_empty() {
        return Err(Problem::malformed(
            "the request needs a JSON body, at least {}",
        ));
    }
    serde_json::from_slice(body).map_err(Problem::from)
}

fn described(api: &Api, saga: v1::SagaDescription) -> Json<Saga> {
    let (saga, leader) = (saga.into(), api.leads());
    Json(
        StatusCode::OK,
        Saga {
            saga,
            next: None,
            leader,
        },
    )
}
