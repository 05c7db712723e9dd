//! Asks the cluster for an id, and how to work under it.

use triumvir_wire::v1::branches_client::BranchesClient;
use triumvir_wire::{Failure, v1};

use crate::Client;

impl Client {
    /// The call `Branches.Begin`, for the crate `triumvir`.
    #[doc(hidden)]
    pub async fn begin(&self, participants: Vec<String>) -> Result<v1::BeginResponse, Failure> {
        let request = v1::BeginRequest {
            participants,
            commit_follows: false,
            carries: true,
        };
        let send = |link, request| async move { BranchesClient::new(link).begin(request).await };
        self.read(request, send).await
    }
}
