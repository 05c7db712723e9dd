//! Calls about who may call.

use triumvir_wire::v1::access_client::AccessClient;
use triumvir_wire::{Failure, v1};

use crate::Client;

#[doc(hidden)]
impl Client {
    /// How the cluster sees this client.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or refuses the client.
    pub async fn who_am_i(&self) -> Result<v1::WhoAmIResponse, Failure> {
        let send = |link, request| async move { AccessClient::new(link).who_am_i(request).await };
        self.read(v1::WhoAmIRequest {}, send).await
    }

    /// Whom operators have shut out.
    ///
    /// # Errors
    ///
    /// The cluster did not answer.
    pub async fn revocations(&self) -> Result<v1::Revocations, Failure> {
        let send =
            |link, request| async move { AccessClient::new(link).list_revocations(request).await };
        self.read(v1::ListRevocationsRequest {}, send).await
    }

    /// Revokes a name or a certificate, or takes that back. Repeating the call is safe.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or the request is not valid.
    pub async fn revoke(&self, request: v1::RevokeRequest) -> Result<v1::RevokeResponse, Failure> {
        let send = |link, request| async move { AccessClient::new(link).revoke(request).await };
        self.change(request, send).await
    }

    /// Ends a person's sessions of the console. Only a replica may do that. Repeating the call is safe.
    ///
    /// # Errors
    ///
    /// The cluster did not answer.
    pub async fn log_out(&self, request: v1::LogOutRequest) -> Result<(), Failure> {
        let send = |link, request| async move { AccessClient::new(link).log_out(request).await };
        self.change(request, send).await.map(drop)
    }
}
