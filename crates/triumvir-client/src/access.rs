//! Calls about who may call.

use std::time::Duration;

use tonic::{Response, Status};
use triumvir_transport::Link;
use triumvir_wire::v1::access_client::AccessClient;
use triumvir_wire::{Code, Failure, v1};

use crate::Client;
use crate::call::{CallError, call};
use crate::stub::timed;

#[doc(hidden)]
impl Client {
    /// How the cluster sees this client.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or refuses the client.
    pub async fn who_am_i(&self) -> Result<v1::WhoAmIResponse, Failure> {
        let answer = self.access(|mut stub, time| async move {
            stub.who_am_i(timed(v1::WhoAmIRequest {}, time)).await
        });
        answer.await.map_err(CallError::into_read_failure)
    }

    /// Whom operators have shut out.
    ///
    /// # Errors
    ///
    /// The cluster did not answer.
    pub async fn revocations(&self) -> Result<v1::Revocations, Failure> {
        let answer = self.access(|mut stub, time| async move {
            stub.list_revocations(timed(v1::ListRevocationsRequest {}, time))
                .await
        });
        answer.await.map_err(CallError::into_read_failure)
    }

    /// Revokes a name or a certificate, or takes that back. Repeating the call is safe.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or the request is not valid.
    pub async fn revoke(&self, request: v1::RevokeRequest) -> Result<v1::RevokeResponse, Failure> {
        let answer = self.access(|mut stub, time| {
            let request = timed(request.clone(), time);
            async move { stub.revoke(request).await }
        });
        answer.await.map_err(|error| {
            match error.maybe_applied || error.last.code == Code::NoAnswer {
                true => error.into_open_question(),
                false => error.last,
            }
        })
    }

    /// Ends a person's sessions of the console. Only a replica may do that. Repeating the call is safe.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or lacks the feature level.
    pub async fn log_out(&self, request: v1::LogOutRequest) -> Result<(), Failure> {
        let answer = self.access(|mut stub, time| {
            let request = timed(request.clone(), time);
            async move { stub.log_out(request).await }
        });
        answer
            .await
            .map(drop)
            .map_err(CallError::into_open_question)
    }

    async fn access<T, F>(
        &self,
        send: impl Fn(AccessClient<Link>, Duration) -> F,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let send = |link, time| send(AccessClient::new(link), time);
        call(self.replicas(), self.deadline(), Code::NoAnswer, send).await
    }
}
