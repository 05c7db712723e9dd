//! The clock of a test server over HTTP.

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use triumvir_wire::v1;

use super::answers::Json;
use super::problem::Problem;
use super::requests::Fields;
use super::sagas::required;
use super::transactions::Api;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Advance {
    advance_millis: u64,
    kinds: Option<Vec<String>>,
    wait_millis: u64,
}

pub(super) async fn advance(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Value>, Problem> {
    let Fields::<Advance>(asked) = required(&api.body(&headers, body).await?)?;
    let request = v1::AdvanceClockRequest {
        advance_millis: asked.advance_millis,
        only_kinds: asked.kinds.is_some(),
        kinds: asked.kinds.unwrap_or_default(),
        wait_millis: asked.wait_millis,
    };
    let now_millis = api.service.advance_clock(request).await?.now_millis;
    Ok(Json(StatusCode::OK, json!({"now_millis": now_millis})))
}
