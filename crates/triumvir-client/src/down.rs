//! Which participants are down. While an adapter is down, nobody rolls back the work that an application prepares in its
//! database, and those rows stay locked.

use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::{Code, Failure, v1};

use crate::Client;
use crate::call::{CallError, call};
use crate::stub::timed;

impl Client {
    /// Fails if one of these participants is down. Call it before you prepare work in their databases.
    ///
    /// # Errors
    ///
    /// [`Code::ParticipantAway`], or the cluster did not answer.
    pub async fn check_participants(&self, names: &[&str]) -> Result<(), Failure> {
        let answer = call(
            self.replicas(),
            self.deadline(),
            Code::NoAnswer,
            |channel, time| async move {
                let request = timed(v1::StatusRequest {}, time);
                ClusterClient::new(channel).status(request).await
            },
        );
        let status = answer.await.map_err(CallError::into_read_failure)?;
        let mut known = status
            .participants
            .iter()
            .filter(|one| !one.removed && !one.replaced);
        let down = known.find(|one| one.away && names.contains(&&*one.name));
        down.map_or(Ok(()), |one| {
            Err(Failure::new(
                Code::ParticipantAway,
                format!("{} is down: {}", one.name, one.trouble),
            ))
        })
    }
}
