//! Tells an application which cluster it has reached.

use axum::extract::State;
use axum::http::StatusCode;
use serde::Serialize;

use super::answers::Json;
use super::transactions::Api;

/// The answer to `GET /v1/cluster`.
#[derive(Debug, Serialize)]
pub(super) struct Cluster {
    name: String,
    id: Option<String>,
    time_millis: u64,
}

pub(super) async fn describe(State(api): State<Api>) -> Json<Cluster> {
    let id = api.shared.view.borrow().cluster;
    let cluster = Cluster {
        name: api.shared.config.cluster.clone(),
        id: id.map(|id| id.to_string()),
        time_millis: api.shared.clock.millis(),
    };
    Json(StatusCode::OK, cluster)
}
