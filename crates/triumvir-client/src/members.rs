//! Calls that add, promote and remove replicas.

use std::time::Duration;

use tonic::{Response, Status};
use triumvir_transport::Link;
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::{Code, Failure, v1};

use crate::Client;
use crate::call::call;
use crate::stub::timed;

impl Client {
    /// Adds a replica as a learner. From then on the cluster sends all data to `address`
    /// (`host:port`). Start the replica after this call. Repeating the call is safe.
    ///
    /// # Errors
    ///
    /// The id was used before, or another member has the address. If it is unknown whether the
    /// replica was added, the failure says so: repeat the call.
    pub async fn add_member(
        &self,
        replica: u64,
        address: &str,
    ) -> Result<v1::MembersResponse, Failure> {
        let address = address.to_owned();
        let request = v1::AddMemberRequest { replica, address };
        self.change_members(|channel, time| {
            let request = timed(request.clone(), time);
            async move { ClusterClient::new(channel).add_member(request).await }
        })
        .await
    }

    /// Makes a learner a voter. Repeating the call is safe.
    ///
    /// # Errors
    ///
    /// The learner has not caught up, or is not a member. If it is unknown whether it was promoted,
    /// the failure says so.
    pub async fn promote_member(&self, replica: u64) -> Result<v1::MembersResponse, Failure> {
        self.change_members(|channel, time| {
            let request = timed(v1::PromoteMemberRequest { replica }, time);
            async move { ClusterClient::new(channel).promote_member(request).await }
        })
        .await
    }

    /// Removes a voter or a learner for good. With `force`, removes it even if no majority of the
    /// remaining voters answers; then nothing can be committed until such a majority answers.
    /// Repeating the call is safe.
    ///
    /// # Errors
    ///
    /// The cluster would lose its majority, or the replica was never a member. If it is unknown
    /// whether it was removed, the failure says so.
    pub async fn remove_member(
        &self,
        replica: u64,
        force: bool,
    ) -> Result<v1::MembersResponse, Failure> {
        self.change_members(|channel, time| {
            let request = timed(v1::RemoveMemberRequest { replica, force }, time);
            async move { ClusterClient::new(channel).remove_member(request).await }
        })
        .await
    }

    /// What operators have asked for, oldest first. The cluster keeps the last 1,000 entries.
    ///
    /// # Errors
    ///
    /// The cluster did not answer.
    pub async fn audit(&self) -> Result<Vec<v1::AuditEntry>, Failure> {
        let send = |link, request| async move { ClusterClient::new(link).audit(request).await };
        Ok(self.read(v1::AuditRequest {}, send).await?.entries)
    }

    async fn change_members<F>(
        &self,
        send: impl Fn(Link, Duration) -> F,
    ) -> Result<v1::MembersResponse, Failure>
    where
        F: Future<Output = Result<Response<v1::MembersResponse>, Status>>,
    {
        let on_timeout = Code::MembersUnknown;
        let answer = call(self.replicas(), self.deadline(), on_timeout, send);
        answer.await.map_err(|error| match error.maybe_applied {
            true => Failure::new(Code::MembersUnknown, error.last.to_string()),
            false => error.last,
        })
    }
}
