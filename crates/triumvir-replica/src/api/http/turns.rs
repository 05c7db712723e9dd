//! Turns over HTTP.

use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use triumvir_transport::Origin;
use triumvir_wire::{Code, v1};

use super::answers::Json;
use super::problem::Problem;
use super::requests::Fields;
use super::sagas::{required, waiting};
use super::transactions::Api;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Turn {
    participants: Vec<String>,
    wait_millis: Option<u64>,
    blocked: Option<Fields<Blocked>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Blocked {
    entered: Vec<String>,
    in_turn: bool,
}

pub(super) async fn take(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Value>, Problem> {
    let Fields::<Turn>(asked) = required(&api.body(&headers, body).await?)?;
    let wait = asked
        .wait_millis
        .map_or(Duration::MAX, Duration::from_millis);
    let (call, wait_millis) = waiting(&api, origin, wait);
    let request = v1::TakeTurnRequest {
        turn: turn(&id)?,
        participants: asked.participants,
        wait_millis,
        blocked: asked
            .blocked
            .map(|Fields(Blocked { entered, in_turn })| v1::BlockedAttempt { entered, in_turn }),
    };
    let turn = api.service.take_turn(call, request).await?;
    Ok(Json(
        StatusCode::OK,
        json!({"granted": turn.granted, "queued": turn.queued, "jammed_millis": turn.jammed_millis, "leader": api.leads()}),
    ))
}

pub(super) async fn end(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    Path(id): Path<String>,
) -> Result<Json<Value>, Problem> {
    let request = v1::EndTurnRequest { turn: turn(&id)? };
    api.service
        .end_turn(api.call(origin, Code::NoAnswer), request)
        .await?;
    Ok(Json(StatusCode::OK, json!({"leader": api.leads()})))
}

fn turn(text: &str) -> Result<bytes::Bytes, Problem> {
    match uuid::Uuid::parse_str(text) {
        Ok(id) => Ok(id.as_bytes().to_vec().into()),
        Err(_) => Err(Problem::malformed(format!(
            "the id of a turn is a UUID: {text:?}"
        ))),
    }
}
