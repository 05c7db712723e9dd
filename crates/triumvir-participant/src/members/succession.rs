//! Takes the place of a participant whose data directory is lost.
//!
//! The lost directory had votes, and transactions wait for the participant that gave them. Its id is removed from
//! the cluster as soon as the resource has recorded what that participant had prepared. Then the transactions
//! end without it, and the resource finishes the prepared work as the cluster has decided.

use triumvir_protocol::ParticipantId;
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::v1::remove_participant_request::Who;
use triumvir_wire::{Failure, v1};

use crate::driver::erased::AnyResource;
use crate::members::context::Context;
use crate::network::dial;

/// Removes the `former` participants of this name. Retries until the cluster has removed them.
pub(crate) async fn remove_former(
    context: &Context,
    resource: &dyn AnyResource,
    former: Vec<ParticipantId>,
) {
    if former.is_empty() {
        return;
    }
    tracing::info!("this data directory replaces a lost one; looking for what is prepared");
    resource.inherit().await;
    let network = &context.config.network;
    for id in former {
        let mut pauses = dial::pauses(network.reconnect_min, network.reconnect_max);
        loop {
            match remove(context, id).await {
                Ok(removed) => {
                    let waited = removed.records;
                    tracing::info!(%id, waited, "transactions no longer wait for the lost data directory");
                    break;
                }
                Err(failure) => {
                    tracing::warn!(%id, %failure, "the lost data directory is not removed yet");
                    let pause = pauses.next().unwrap_or(network.reconnect_max);
                    tokio::time::sleep(pause).await;
                }
            }
        }
    }
}

async fn remove(
    context: &Context,
    id: ParticipantId,
) -> Result<v1::RemoveParticipantResponse, Failure> {
    let request = v1::RemoveParticipantRequest {
        who: Some(Who::Participant(id.0)),
        force: true,
    };
    dial::call_a_replica(context, request, |channel, request| async move {
        ClusterClient::new(channel)
            .remove_participant(request)
            .await
    })
    .await
}
