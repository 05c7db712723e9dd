//! Calls about outside resources, at which the application prepares and commits by itself. docs/use/outside.md says what
//! a caller must do.

use tonic::{Request, Response, Status};
use triumvir_transport::Link;
use triumvir_wire::v1::outside_client::OutsideClient;
use triumvir_wire::{Failure, limits, v1};

use crate::Client;

/// The gRPC service `Outside`. Each call is idempotent, and is retried at the leader until the client's timeout.
#[derive(Clone, Copy, Debug)]
pub struct Outside<'a>(&'a Client);

impl Client {
    /// The calls about outside resources.
    #[must_use]
    pub fn outside(&self) -> Outside<'_> {
        Outside(self)
    }
}

impl Outside<'_> {
    /// Commits a transaction that is prepared at outside resources, or reports that it is aborted.
    ///
    /// # Errors
    ///
    /// Roll back only if `applied` says that nothing was applied, as it did for every earlier call with this id.
    pub async fn commit(
        self,
        request: v1::OutsideCommitRequest,
    ) -> Result<v1::CommitResponse, Failure> {
        let send = |mut stub: Stub, request| async move { stub.commit(request).await };
        self.call(request, send).await
    }

    /// States that branches have ended.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or refused the call.
    pub async fn confirm(self, request: v1::ConfirmRequest) -> Result<(), Failure> {
        let send = |mut stub: Stub, request| async move { stub.confirm(request).await };
        self.call(request, send).await.map(drop)
    }

    /// Says what becomes of branches that were found prepared.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or refused the call.
    pub async fn resolve(
        self,
        request: v1::ResolveRequest,
    ) -> Result<v1::ResolveResponse, Failure> {
        let send = |mut stub: Stub, request| async move { stub.resolve(request).await };
        self.call(request, send).await
    }

    /// Lists the commits that a resource has not confirmed.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or refused the call.
    pub async fn owed(self, request: v1::OwedRequest) -> Result<v1::OwedResponse, Failure> {
        let send = |mut stub: Stub, request| async move { stub.owed(request).await };
        self.call(request, send).await
    }

    /// Lists the resources. For operators.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or refused the call.
    pub async fn list(self) -> Result<Vec<v1::OutsideStatus>, Failure> {
        let send = |mut stub: Stub, request| async move { stub.list(request).await };
        Ok(self.call(v1::ListOutsideRequest {}, send).await?.resources)
    }

    /// Declares that a resource is gone for good. Returns how many commits it owed.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or refused the call.
    pub async fn forget(self, name: &str) -> Result<u64, Failure> {
        let send = |mut stub: Stub, request| async move { stub.forget(request).await };
        let name = name.to_owned();
        Ok(self.call(v1::ForgetRequest { name }, send).await?.owed)
    }

    /// Says whose resource this is, and where. Repeat it every few seconds.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or refused the call.
    pub async fn introduce(self, request: v1::OutsideIntroduction) -> Result<(), Failure> {
        let send = |mut stub: Stub, request| async move { stub.introduce(request).await };
        self.call(request, send).await.map(drop)
    }

    /// Asks which resources are in a database. For its adapter.
    #[doc(hidden)]
    pub async fn attend(self, request: v1::AttendRequest) -> Result<v1::AttendResponse, Failure> {
        let send = |mut stub: Stub, request| async move { stub.attend(request).await };
        self.call(request, send).await
    }

    async fn call<M: Clone, T, F: Future<Output = Result<Response<T>, Status>>>(
        self,
        message: M,
        send: impl Fn(Stub, Request<M>) -> F,
    ) -> Result<T, Failure> {
        let send = |link, request| {
            send(
                Stub::new(link).max_decoding_message_size(limits::RESPONSE_BYTES_MAX),
                request,
            )
        };
        self.0.change(message, send).await
    }
}

type Stub = OutsideClient<Link>;
