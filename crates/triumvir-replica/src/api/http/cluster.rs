//! Tells an application which cluster it has reached.

use axum::extract::State;
use axum::http::StatusCode;
use serde::Serialize;
use triumvir_wire::copies::CopiesView;

use super::answers::Json;
use super::transactions::Api;
use crate::state::input::Input;

/// The answer to `GET /v1/cluster`.
#[derive(Debug, Serialize)]
pub(super) struct Cluster {
    name: String,
    id: Option<String>,
    time_millis: u64,
    copies: Vec<CopiesView>,
}

pub(super) async fn describe(State(api): State<Api>) -> Json<Cluster> {
    let id = api.shared.view.borrow().cluster;
    let copies = api.shared.ask(|reply| Input::Copies { reply }).await;
    let cluster = Cluster {
        name: api.shared.config.cluster.clone(),
        id: id.map(|id| id.to_string()),
        time_millis: api.shared.clock.millis(),
        copies: copies.into_iter().flatten().map(Into::into).collect(),
    };
    Json(StatusCode::OK, cluster)
}
