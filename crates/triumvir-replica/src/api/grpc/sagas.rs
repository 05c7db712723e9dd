//! The gRPC service `Sagas`.

use tonic::{Request, Response, Status};
use triumvir_wire::v1::sagas_server::Sagas;
use triumvir_wire::{Code, v1};

use crate::api::service::Service;
use crate::api::service::forward::Call;

#[tonic::async_trait]
impl Sagas for Service {
    async fn start(
        &self,
        request: Request<v1::StartSagaRequest>,
    ) -> Result<Response<v1::SagaDescription>, Status> {
        let call = self.call(&request, Code::SagaUnanswered);
        self.answer(self.start_saga(call, request.into_inner()).await)
    }

    async fn start_and_claim(
        &self,
        request: Request<v1::StartAndClaimRequest>,
    ) -> Result<Response<v1::StartAndClaimResponse>, Status> {
        let call = self.call(&request, Code::SagaUnanswered);
        self.answer(Self::start_and_claim(self, call, request.into_inner()).await)
    }

    async fn describe(
        &self,
        request: Request<v1::DescribeSagaRequest>,
    ) -> Result<Response<v1::SagaDescription>, Status> {
        let time = self.time_with_wait(request.get_ref().wait_millis);
        let call = Call::new(request.metadata(), time, Code::NoAnswer);
        self.answer(self.describe_saga(call, request.into_inner()).await)
    }

    async fn list(
        &self,
        request: Request<v1::ListSagasRequest>,
    ) -> Result<Response<v1::ListSagasResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(self.list_sagas(call, request.into_inner()).await)
    }

    async fn signal(
        &self,
        request: Request<v1::SignalSagaRequest>,
    ) -> Result<Response<v1::SagaDescription>, Status> {
        let call = self.call(&request, Code::SagaUnanswered);
        self.answer(self.signal_saga(call, request.into_inner()).await)
    }

    async fn send(
        &self,
        request: Request<v1::SendSignalRequest>,
    ) -> Result<Response<v1::SagaDescription>, Status> {
        let call = self.call(&request, Code::SagaUnanswered);
        self.answer(self.send_signal(call, request.into_inner()).await)
    }

    async fn schedule(
        &self,
        request: Request<v1::SagaSchedule>,
    ) -> Result<Response<v1::SagaSchedulesResponse>, Status> {
        let call = self.call(&request, Code::SagaUnanswered);
        self.answer(self.set_schedule(call, request.into_inner()).await)
    }

    async fn unschedule(
        &self,
        request: Request<v1::UnscheduleRequest>,
    ) -> Result<Response<v1::SagaSchedulesResponse>, Status> {
        let call = self.call(&request, Code::SagaUnanswered);
        self.answer(self.remove_schedule(call, request.into_inner()).await)
    }

    async fn schedules(
        &self,
        request: Request<v1::SagaSchedulesRequest>,
    ) -> Result<Response<v1::SagaSchedulesResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(self.list_schedules(call, request.into_inner()).await)
    }

    async fn markers(
        &self,
        _: Request<v1::MarkersRequest>,
    ) -> Result<Response<v1::MarkersResponse>, Status> {
        self.answer(Ok(triumvir_wire::sagas::markers()))
    }

    async fn advance_clock(
        &self,
        request: Request<v1::AdvanceClockRequest>,
    ) -> Result<Response<v1::AdvanceClockResponse>, Status> {
        self.answer(Self::advance_clock(self, request.into_inner()).await)
    }

    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(self.beat(call, request.into_inner()).await)
    }

    async fn cancel(
        &self,
        request: Request<v1::CancelSagaRequest>,
    ) -> Result<Response<v1::SagaDescription>, Status> {
        let call = self.call(&request, Code::SagaUnanswered);
        self.answer(self.cancel_saga(call, request.into_inner()).await)
    }

    async fn resolve(
        &self,
        request: Request<v1::ResolveSagaRequest>,
    ) -> Result<Response<v1::SagaDescription>, Status> {
        let call = self.call(&request, Code::SagaUnanswered);
        self.answer(self.resolve_saga(call, request.into_inner()).await)
    }

    async fn terminate(
        &self,
        request: Request<v1::TerminateSagaRequest>,
    ) -> Result<Response<v1::SagaDescription>, Status> {
        let call = self.call(&request, Code::SagaUnanswered);
        self.answer(self.terminate_saga(call, request.into_inner()).await)
    }

    async fn r#move(
        &self,
        request: Request<v1::MoveSagaRequest>,
    ) -> Result<Response<v1::SagaDescription>, Status> {
        let call = self.call(&request, Code::SagaUnanswered);
        self.answer(self.move_saga(call, request.into_inner()).await)
    }

    async fn erase(
        &self,
        request: Request<v1::EraseSagaRequest>,
    ) -> Result<Response<v1::SagaDescription>, Status> {
        let call = self.call(&request, Code::SagaUnanswered);
        self.answer(self.erase_saga(call, request.into_inner()).await)
    }

    async fn pause_schedule(
        &self,
        request: Request<v1::PauseScheduleRequest>,
    ) -> Result<Response<v1::SagaSchedulesResponse>, Status> {
        let call = self.call(&request, Code::SagaUnanswered);
        self.answer(self.set_pause(call, request.into_inner()).await)
    }

    async fn plans(
        &self,
        request: Request<v1::SagaPlansRequest>,
    ) -> Result<Response<v1::SagaPlansResponse>, Status> {
        let call = self.call(&request, Code::SagaUnanswered);
        self.answer(self.saga_plans(call, request.into_inner()).await)
    }

    async fn advance(
        &self,
        request: Request<v1::AdvanceRequest>,
    ) -> Result<Response<v1::AdvanceResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(self.advance_saga(call, request.into_inner()).await)
    }

    async fn renew(
        &self,
        request: Request<v1::RenewRequest>,
    ) -> Result<Response<v1::RenewResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(self.renew_leases(call, request.into_inner()).await)
    }

    async fn claim(
        &self,
        request: Request<v1::ClaimRequest>,
    ) -> Result<Response<v1::ClaimResponse>, Status> {
        let time = self.time_with_wait(request.get_ref().wait_millis);
        let call = Call::new(request.metadata(), time, Code::NoAnswer);
        self.answer(self.claim(call, request.into_inner()).await)
    }

    async fn commit(
        &self,
        request: Request<v1::CommitStepRequest>,
    ) -> Result<Response<v1::CommitResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(self.commit_step(call, request.into_inner()).await)
    }

    async fn abort(
        &self,
        request: Request<v1::AbortStepRequest>,
    ) -> Result<Response<v1::OutcomeResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(self.abort_step(call, request.into_inner()).await)
    }
}
