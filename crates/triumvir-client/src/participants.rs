//! Calls that remove or drain a participant.

use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::v1::remove_participant_request::Who;
use triumvir_wire::{Failure, v1};

use crate::Client;

/// A participant, by name or by id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ParticipantRef {
    /// The participant that has this name now.
    Name(String),
    /// The participant with this id. Its name may belong to another participant now.
    Id(u32),
}

impl Client {
    /// Returns how many transactions wait for a participant. Changes nothing.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or there is no such participant.
    pub async fn removal(
        &self,
        participant: ParticipantRef,
    ) -> Result<v1::RemoveParticipantResponse, Failure> {
        let who = Some(match participant {
            ParticipantRef::Name(name) => Who::Name(name),
            ParticipantRef::Id(id) => Who::Participant(id),
        });
        let request = v1::RemoveParticipantRequest { who, force: false };
        let send = |link, request| async move {
            ClusterClient::new(link).remove_participant(request).await
        };
        self.read(request, send).await
    }

    /// Removes the participant `id` for good. Transactions no longer wait for it, its name is free,
    /// and its data folder can never be used again. Repeating the call is safe.
    ///
    /// Use this only for a participant that never comes back. Otherwise its prepared work may end
    /// contrary to the decision of the cluster.
    ///
    /// # Errors
    ///
    /// There is no such participant. If it is unknown whether it was removed, the failure says so.
    pub async fn remove_participant(
        &self,
        id: u32,
    ) -> Result<v1::RemoveParticipantResponse, Failure> {
        let request = v1::RemoveParticipantRequest {
            who: Some(Who::Participant(id)),
            force: true,
        };
        let send = |link, request| async move {
            ClusterClient::new(link).remove_participant(request).await
        };
        self.change(request, send).await
    }

    /// Lets the participant `name` refuse new transactions, or accept them again if `drained` is false. If it is away,
    /// it does so as soon as it is back.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or there is no such participant. Repeating the call is safe.
    pub async fn drain_participant(&self, name: &str, drained: bool) -> Result<(), Failure> {
        let request = v1::DrainParticipantRequest {
            name: name.to_owned(),
            drained,
        };
        let send = |link, request| async move {
            ClusterClient::new(link).drain_participant(request).await
        };
        self.change(request, send).await.map(drop)
    }
}
