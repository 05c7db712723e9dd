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
use super::sagas::{Empty, Segments, named, required};
use super::transactions::Api;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Definition {
    cron: String,
    zone: Option<String>,
    #[serde(default)]
    input: Box<RawValue>,
    overlap: Option<Overlap>,
    catch_up_millis: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Overlap {
    Allow,
    Skip,
    Wait,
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
        overlap: i32::from(match asked.overlap {
            None => v1::saga_schedule::Overlap::Unspecified,
            Some(Overlap::Allow) => v1::saga_schedule::Overlap::Allow,
            Some(Overlap::Skip) => v1::saga_schedule::Overlap::Skip,
            Some(Overlap::Wait) => v1::saga_schedule::Overlap::Wait,
        }),
        catch_up_millis: asked.catch_up_millis,
        ..v1::SagaSchedule::default()
    };
    let call = api.call(origin, Code::SagaUnanswered);
    Ok(listed(&api, api.service.set_schedule(call, request).await?))
}

pub(super) async fn pause<const PAUSED: bool>(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    path: Segments,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Listed>, Problem> {
    let Fields(Empty {}) = required(&api.body(&headers, body).await?)?;
    let request = v1::PauseScheduleRequest {
        name: named(path)?.saga(),
        paused: PAUSED,
    };
    let call = api.call(origin, Code::SagaUnanswered);
    Ok(listed(&api, api.service.set_pause(call, request).await?))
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
