//! Calls that remove or drain a participant.

use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::v1::remove_participant_request::Who;
use triumvir_wire::{Applied, Code, Failure, v1};

use crate::Client;
use crate::call::{CallError, call};
use crate::stub::timed;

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
        let answer = self.request_removal(participant, false).await;
        answer.map_err(CallError::into_read_failure)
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
        let answer = self.request_removal(ParticipantRef::Id(id), true).await;
        answer.map_err(|error| match error.maybe_applied {
            true => error.last.with_applied(Applied::Unknown),
            false => error.last,
        })
    }

    /// Lets the participant `name` refuse new transactions, or accept them again if `drained` is false. If it is away,
    /// it does so as soon as it is back. Returns whether the cluster has recorded that; during an upgrade it cannot.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or there is no such participant. Repeating the call is safe.
    pub async fn drain_participant(&self, name: &str, drained: bool) -> Result<bool, Failure> {
        let request = v1::DrainParticipantRequest {
            name: name.to_owned(),
            drained,
        };
        let answer = call(
            self.replicas(),
            self.deadline(),
            Code::NoAnswer,
            |channel, time| {
                let request = timed(request.clone(), time);
                async move { ClusterClient::new(channel).drain_participant(request).await }
            },
        );
        let response: v1::DrainParticipantResponse = answer.await.map_err(|error| error.last)?;
        Ok(response.recorded)
    }

    async fn request_removal(
        &self,
        participant: ParticipantRef,
        force: bool,
    ) -> Result<v1::RemoveParticipantResponse, CallError> {
        let who = Some(match participant {
            ParticipantRef::Name(name) => Who::Name(name),
            ParticipantRef::Id(id) => Who::Participant(id),
        });
        let request = v1::RemoveParticipantRequest { who, force };
        // After a timeout it is unknown whether the participant was removed.
        let on_timeout = match force {
            true => Code::Transport,
            false => Code::NoAnswer,
        };
        call(
            self.replicas(),
            self.deadline(),
            on_timeout,
            |channel, time| {
                let request = timed(request.clone(), time);
                async move {
                    ClusterClient::new(channel)
                        .remove_participant(request)
                        .await
                }
            },
        )
        .await
    }
}
