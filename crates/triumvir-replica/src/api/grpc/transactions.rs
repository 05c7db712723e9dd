//! The gRPC service `Transactions`.

use tonic::{Request, Response, Status};
use triumvir_transport::Origin;
use triumvir_wire::v1::transactions_server::Transactions;
use triumvir_wire::{Code, v1};

use super::commit_many;
use crate::api::service::{Service, watch};

#[tonic::async_trait]
impl Transactions for Service {
    async fn commit(
        &self,
        request: Request<v1::CommitRequest>,
    ) -> Result<Response<v1::CommitResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(Self::commit(self, call, request.into_inner()).await)
    }

    type CommitManyStream = commit_many::Answers;

    async fn commit_many(
        &self,
        request: Request<tonic::Streaming<v1::CommitFrame>>,
    ) -> Result<Response<Self::CommitManyStream>, Status> {
        let (service, shared) = (self.clone(), self.shared.clone());
        let origin = Origin::of(request.metadata());
        let answers = commit_many::serve(service, shared, origin, request.into_inner());
        Ok(Response::new(answers))
    }

    async fn outcome(
        &self,
        request: Request<v1::OutcomeRequest>,
    ) -> Result<Response<v1::OutcomeResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(Self::outcome(self, call, request.into_inner()).await)
    }

    async fn describe(
        &self,
        request: Request<v1::DescribeRequest>,
    ) -> Result<Response<v1::TransactionDescription>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::describe(self, call, request.into_inner()).await)
    }

    async fn list(
        &self,
        request: Request<v1::ListRequest>,
    ) -> Result<Response<v1::ListResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::list(self, call, request.into_inner()).await)
    }

    async fn abort(
        &self,
        request: Request<v1::AbortRequest>,
    ) -> Result<Response<v1::OutcomeResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(Self::abort(self, call, request.into_inner()).await)
    }

    type WatchStream = watch::Events;

    async fn watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::watch(self, call).await)
    }

    async fn hold(
        &self,
        request: Request<v1::HoldRequest>,
    ) -> Result<Response<v1::HoldResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::hold(self, call, request.into_inner()).await)
    }

    async fn end_hold(
        &self,
        request: Request<v1::EndHoldRequest>,
    ) -> Result<Response<v1::EndHoldResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::end_hold(self, call, request.into_inner()).await)
    }
}
