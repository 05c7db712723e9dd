//! Holds over HTTP: a moment without commits, for snapshots that show the same transactions.

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use serde::{Deserialize, Serialize};
use triumvir_transport::Origin;
use triumvir_wire::{Code, ids, v1};
use uuid::Uuid;

use super::answers::Json;
use super::problem::Problem;
use super::transactions::Api;

/// The body of `POST /v1/holds`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Asked {
    participants: Vec<String>,
    at_most_millis: Option<u64>,
}

/// A hold that stands, or stood until its end.
#[derive(Serialize)]
struct Held {
    id: String,
}

pub(super) async fn hold(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    headers: HeaderMap,
    body: Body,
) -> Result<impl IntoResponse, Problem> {
    let body = api.body(&headers, body).await?;
    let asked: Asked = serde_json::from_slice(&body)?;
    if asked.at_most_millis == Some(0) {
        return Err(Problem::malformed("`at_most_millis` must be at least 1"));
    }
    let id = uuid::Builder::from_random_bytes(rand::random()).into_uuid();
    let request = v1::HoldRequest {
        hold: ids::number_bytes(id.as_u128()),
        participants: asked.participants,
        at_most_millis: asked.at_most_millis.unwrap_or_default(),
    };
    let call = api.call(origin, Code::NoAnswer);
    api.service.hold(call, request).await?;
    Ok(Json(StatusCode::OK, Held { id: id.to_string() }))
}

pub(super) async fn end(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    Path(id): Path<String>,
) -> Result<impl IntoResponse, Problem> {
    let Ok(id) = Uuid::parse_str(&id) else {
        let detail = format!("`id` is not the id of a hold: {id:?}. POST /v1/holds returns one");
        return Err(Problem::malformed(detail));
    };
    let request = v1::EndHoldRequest {
        hold: ids::number_bytes(id.as_u128()),
    };
    let call = api.call(origin, Code::NoAnswer);
    api.service.end_hold(call, request).await?;
    Ok(Json(StatusCode::OK, Held { id: id.to_string() }))
}
