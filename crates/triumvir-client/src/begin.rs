//! Asks the cluster for an id, and how to work under it.

use triumvir_wire::v1::branches_client::BranchesClient;
use triumvir_wire::{Code, Failure, v1};

use crate::Client;
use crate::call::{CallError, call};
use crate::stub::timed;

impl Client {
    /// The call `Branches.Begin`, for the crate `triumvir`.
    #[doc(hidden)]
    pub async fn begin(&self, participants: Vec<String>) -> Result<v1::BeginResponse, Failure> {
        let request = v1::BeginRequest {
            participants,
            commit_follows: false,
            carries: true,
        };
        let send = |channel, time| {
            let request = timed(request.clone(), time);
            async move { BranchesClient::new(channel).begin(request).await }
        };
        let answer = call(self.replicas(), self.deadline(), Code::NoAnswer, send).await;
        answer.map_err(CallError::into_read_failure)
    }
}
