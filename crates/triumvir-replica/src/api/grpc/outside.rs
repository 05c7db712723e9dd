//! The gRPC service `Outside`.

use tonic::{Request, Response, Status};
use triumvir_wire::v1::outside_server::Outside;
use triumvir_wire::{Code, v1};

use crate::api::service::Service;

#[tonic::async_trait]
impl Outside for Service {
    async fn commit(
        &self,
        request: Request<v1::OutsideCommitRequest>,
    ) -> Result<Response<v1::CommitResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(self.commit_outside(call, request.into_inner()).await)
    }

    async fn confirm(
        &self,
        request: Request<v1::ConfirmRequest>,
    ) -> Result<Response<v1::ConfirmResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(Self::confirm(self, call, request.into_inner()).await)
    }

    async fn resolve(
        &self,
        request: Request<v1::ResolveRequest>,
    ) -> Result<Response<v1::ResolveResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(Self::resolve(self, call, request.into_inner()).await)
    }

    async fn owed(
        &self,
        request: Request<v1::OwedRequest>,
    ) -> Result<Response<v1::OwedResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::owed(self, call, request.into_inner()).await)
    }

    async fn list(
        &self,
        request: Request<v1::ListOutsideRequest>,
    ) -> Result<Response<v1::ListOutsideResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(self.list_outside(call).await)
    }

    async fn forget(
        &self,
        request: Request<v1::ForgetRequest>,
    ) -> Result<Response<v1::ForgetResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(Self::forget(self, call, request.into_inner()).await)
    }

    async fn introduce(
        &self,
        request: Request<v1::OutsideIntroduction>,
    ) -> Result<Response<v1::IntroduceResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::introduce(self, call, request.into_inner()).await)
    }

    async fn attend(
        &self,
        request: Request<v1::AttendRequest>,
    ) -> Result<Response<v1::AttendResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::attend(self, call, request.into_inner()).await)
    }
}
