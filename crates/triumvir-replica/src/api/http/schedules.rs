//! The schedules of sagas over HTTP.

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use triumvir_transport::Origin;
use triumvir_wire::sagas::ScheduleView;
use triumvir_wire::{Code, v1};

use super::answers::Json;
use super::problem::Problem;
use super::requests::Fields;
use super::sagas::{Segments, named, required};
use super::transactions::Api;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Definition {
    cron: String,
    zone: Option<String>,
    #[serde(default)]
    input: Box<RawValue>,
}

#[derive(Serialize)]
pub(super) struct Listed {
    schedules: Vec<ScheduleView>,
    /// Whether the answering replica leads.
    leader: bool,
}

pub(super) async fn set(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Listed>, Problem> {
    let Fields::<Definition>(asked) = required(&api.body(&headers, body).await?)?;
    let request = v1::SagaSchedule {
        name: named(path)?.saga(),
        cron: asked.cron,
        zone: asked.zone.unwrap_or_default(),
        input: asked.input.get().into(),
        next_millis: None,
    };
    let call = api.call(origin, Code::SagaUnanswered);
    Ok(listed(&api, api.service.set_schedule(call, request).await?))
}

pub(super) async fn remove(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
) -> Result<Json<Listed>, Problem> {
    let request = v1::UnscheduleRequest {
        name: named(path)?.saga(),
    };
    let call = api.call(origin, Code::SagaUnanswered);
    Ok(listed(
        &api,
        api.service.remove_schedule(call, request).await?,
    ))
}

pub(super) async fn list(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
) -> Result<Json<Listed>, Problem> {
    let request = v1::SagaSchedulesRequest {
        kind: named(path)?.kind,
    };
    let call = api.call(origin, Code::NoAnswer);
    Ok(listed(
        &api,
        api.service.list_schedules(call, request).await?,
    ))
}

fn listed(api: &Api, found: v1::SagaSchedulesResponse) -> Json<Listed> {
    let schedules = found.schedules.into_iter().map(Into::into).collect();
    Json(
        StatusCode::OK,
        Listed {
            schedules,
            leader: api.leads(),
        },
    )
}
