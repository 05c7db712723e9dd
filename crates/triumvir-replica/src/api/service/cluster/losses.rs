//! The calls `ReportLoss` and `AcknowledgeLoss`: commits that a participant's store may have lost.

use tonic::Response;
use triumvir_protocol::Record;
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::{ApiError, Code, WireError, v1};

use crate::api::service::cluster::check_name;
use crate::api::service::forward::{Call, Leader};
use crate::observe::heuristic;
use crate::state::handle::Shared;
use crate::state::input::{AuditedCall, Input};

/// Records a loss, if every replica can read the record.
///
/// # Errors
///
/// The report is invalid, or no leader answers in time. Retrying is safe.
pub(crate) async fn report(
    shared: &Shared,
    call: Call,
    request: v1::ReportLossRequest,
) -> Result<v1::ReportLossResponse, ApiError> {
    if request.cluster != shared.config.cluster {
        return Err(ApiError::from(Code::WrongCluster));
    }
    let loss = request.loss.as_ref();
    let (name, loss) = loss.ok_or(WireError::Missing { field: "loss" })?.read()?;
    check_name(&call.origin, &name)?;
    let action = format!("at {name}: report lost commits: {}", loss.why);
    let record = Record::Loss {
        name: name.clone(),
        loss,
    };
    record
        .check()
        .map_err(|error| ApiError::new(Code::Malformed, error.to_string()))?;
    let by = call.origin.uri().to_owned();
    let (request, name, record, by, action) = (&request, &name, &record, &by, &action);
    let local = || async move {
        if shared.view().directory.id(name).is_none() {
            return Some(Err(unknown(name)));
        }
        propose(shared, record.clone(), by, action).await?;
        Some(Ok(v1::ReportLossResponse { recorded: true }))
    };
    let remote = |leader: Leader| async move {
        let mut client = ClusterClient::new(leader.channel.clone());
        let answer = client.report_loss(leader.request(request.clone()));
        answer.await.map(Response::into_inner)
    };
    call.at_leader(shared, local, remote).await
}

/// Acknowledges the loss and the heuristic outcomes of a participant or outside resource. The answer has the loss, or
/// else the outcomes, under the name with which they were recorded.
///
/// # Errors
///
/// There is no such participant, or no leader answers in time. Retrying is safe.
pub(crate) async fn acknowledge(
    shared: &Shared,
    call: Call,
    request: v1::AcknowledgeLossRequest,
) -> Result<v1::AcknowledgeLossResponse, ApiError> {
    let by = call.origin.uri().to_owned();
    let (request, name, by) = (&request, request.participant.as_str(), &by);
    let local = || async move {
        let status = shared.ask(|reply| Input::Status { reply }).await?;
        let (key, because) = (heuristic::key(name), &request.because);
        let mut outcomes = status.facts.heuristic.into_iter();
        let outcomes =
            outcomes.find(|one| !name.is_empty() && heuristic::key(&one.participant) == key);
        let mut losses = status.losses.into_iter();
        let loss = losses.find(|loss| loss.participant == name);
        if loss.is_some() {
            let action = format!("at {name}: acknowledge lost commits: {because}");
            propose(shared, Record::Acknowledge(name.into()), by, &action).await?;
        }
        if outcomes.is_some() {
            let action = format!("at {name}: acknowledge heuristic outcomes: {because}");
            propose(shared, Record::Acknowledge(key.clone()), by, &action).await?;
        }
        let participant = key.to_string();
        let loss = loss.or(outcomes.map(|outcomes| v1::Loss {
            participant,
            ..outcomes
        }));
        if loss.is_none() && shared.view().directory.id(name).is_none() {
            return Some(Err(unknown(name)));
        }
        Some(Ok(v1::AcknowledgeLossResponse { loss }))
    };
    let remote = |leader: Leader| async move {
        let mut client = ClusterClient::new(leader.channel.clone());
        let answer = client.acknowledge_loss(leader.request(request.clone()));
        answer.await.map(Response::into_inner)
    };
    call.at_leader(shared, local, remote).await
}

/// Returns when `record` is applied. `None` if this replica does not lead.
pub(crate) async fn propose(shared: &Shared, record: Record, by: &str, action: &str) -> Option<()> {
    let call = |reply| AuditedCall {
        record,
        by: by.to_owned(),
        action: action.to_owned(),
        reply,
    };
    shared
        .ask(|reply| Input::Audited(Box::new(call(reply))))
        .await
}

fn unknown(name: &str) -> ApiError {
    ApiError::new(Code::UnknownParticipant, format!("{name:?}"))
}
