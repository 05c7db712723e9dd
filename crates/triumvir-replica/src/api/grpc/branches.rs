//! The gRPC service `Branches`.

use serde_json::json;
use tonic::{Request, Response, Status};
use triumvir_wire::v1::branches_server::Branches;
use triumvir_wire::{Code, ids, v1};

use crate::api::service::begin::Participant;
use crate::api::service::{Call, Service};

#[tonic::async_trait]
impl Branches for Service {
    async fn begin(
        &self,
        request: Request<v1::BeginRequest>,
    ) -> Result<Response<v1::BeginResponse>, Status> {
        let asked = request.into_inner();
        let begun = Self::begin(
            self,
            None,
            asked.participants,
            asked.commit_follows,
            asked.carries,
        )
        .await?;
        Ok(Response::new(v1::BeginResponse {
            txn: ids::txn_bytes(begun.id),
            participants: begun.participants.into_iter().map(statements).collect(),
        }))
    }

    async fn take_turn(
        &self,
        request: Request<v1::TakeTurnRequest>,
    ) -> Result<Response<v1::TakeTurnResponse>, Status> {
        let time = self.time_with_wait(request.get_ref().wait_millis);
        let call = Call::new(request.metadata(), time, Code::NoAnswer);
        self.answer(Self::take_turn(self, call, request.into_inner()).await)
    }

    async fn end_turn(
        &self,
        request: Request<v1::EndTurnRequest>,
    ) -> Result<Response<v1::EndTurnResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::end_turn(self, call, request.into_inner()).await)
    }
}

fn statements(participant: Participant) -> v1::BranchStatements {
    let Participant {
        name,
        kind,
        branch,
        part,
        identity,
        carried,
        not_carried,
        ..
    } = participant;
    let payload = part.map(|part| json!({"prepared": part["prepared"]}).to_string());
    let (identity_query, identity, local) = identity
        .map(|it| (it.query, it.value, it.local))
        .unwrap_or_default();
    v1::BranchStatements {
        name,
        kind,
        first: branch.first,
        last: branch.last,
        rollback: branch.rollback,
        disconnect: branch.disconnect,
        payload: payload.unwrap_or_default().into(),
        identity_query,
        identity,
        identity_local: local.unwrap_or_default(),
        carried,
        not_carried: not_carried.unwrap_or_default(),
    }
}
