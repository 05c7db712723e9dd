//! The call `DrainParticipant`: the cluster records whether a participant shall refuse new transactions.

use tonic::Response;
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::{ApiError, Code, v1};

use crate::api::service::forward::{Call, Leader};
use crate::state::handle::Shared;
use crate::state::input::{DrainCall, Input};

/// Drains a participant, or resumes it.
///
/// # Errors
///
/// If there is no such participant, or no leader answers in time. Repeating the call is safe.
pub(crate) async fn drain_participant(
    shared: &Shared,
    call: Call,
    request: v1::DrainParticipantRequest,
) -> Result<v1::DrainParticipantResponse, ApiError> {
    let (request, by) = (&request, call.origin.clone());
    let by = &by;
    let local = || async move {
        let drain = |reply| {
            Input::DrainParticipant(DrainCall {
                name: request.name.as_str().into(),
                drained: request.drained,
                by: by.uri().into(),
                reply,
            })
        };
        let answered = shared.ask(drain).await?;
        let unknown = || ApiError::new(Code::UnknownParticipant, format!("{:?}", request.name));
        let response = |()| v1::DrainParticipantResponse { recorded: true };
        Some(answered.map(response).ok_or_else(unknown))
    };
    let remote = |leader: Leader| async move {
        let mut client = ClusterClient::new(leader.channel.clone());
        let answer = client.drain_participant(leader.request(request.clone()));
        answer.await.map(Response::into_inner)
    };
    call.at_leader(shared, local, remote).await
}
