//! Tells an application which cluster it has reached, and what is wrong there.

use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use serde::Serialize;
use tokio::time::timeout;
use triumvir_findings::{FindingView, combine};
use triumvir_transport::Origin;
use triumvir_wire::copies::CopiesView;
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::v1::{StatusRequest, StatusResponse};

use super::answers::Json;
use super::transactions::Api;
use crate::observe::findings::status_for;
use crate::state::handle::Shared;

/// How long a follower waits for the leader's findings. After that, it tells its own.
const LEADER_MAX: Duration = Duration::from_millis(500);

/// The answer to `GET /v1/cluster`.
#[derive(Debug, Serialize)]
pub(super) struct Cluster {
    name: String,
    id: Option<String>,
    time_millis: u64,
    copies: Vec<CopiesView>,
    findings: Vec<FindingView>,
}

pub(super) async fn describe(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
) -> Json<Cluster> {
    let shared = &*api.shared;
    let (own, leader) = tokio::join!(status_for(shared, &origin), ask_leader(shared, &origin));
    let answers = own.iter().chain(&leader).map(|status| ("", Ok(status)));
    let findings = combine(&answers.collect::<Vec<_>>());
    let id = shared.view.borrow().cluster;
    let cluster = Cluster {
        name: shared.config.cluster.clone(),
        id: id.map(|id| id.to_string()),
        time_millis: shared.clock.new_txn().millis(),
        copies: own
            .into_iter()
            .flat_map(|own| own.copies)
            .map(Into::into)
            .collect(),
        findings: findings.into_iter().map(Into::into).collect(),
    };
    Json(StatusCode::OK, cluster)
}

/// The leader's status for the same caller, if another replica leads.
async fn ask_leader(shared: &Shared, origin: &Origin) -> Option<StatusResponse> {
    let has_leader = shared.health.borrow().no_leader().is_none();
    let address = shared.leader_address().filter(|_| has_leader)?;
    let mut client = ClusterClient::new(shared.peer_channels.to(&address).ok()?);
    let mut request = tonic::Request::new(StatusRequest {});
    origin.forward(request.metadata_mut());
    let answer = timeout(LEADER_MAX, client.status(request)).await;
    Some(answer.ok()?.ok()?.into_inner())
}
