//! The gRPC service `Branches`.

use serde_json::json;
use tonic::{Request, Response, Status};
use triumvir_wire::v1::branches_server::Branches;
use triumvir_wire::{ids, v1};

use crate::api::begin::{Beginner, Participant};

#[tonic::async_trait]
impl Branches for Beginner {
    async fn begin(
        &self,
        request: Request<v1::BeginRequest>,
    ) -> Result<Response<v1::BeginResponse>, Status> {
        let asked = request.into_inner();
        let begun = Self::begin(self, None, asked.participants, asked.commit_follows).await?;
        Ok(Response::new(v1::BeginResponse {
            txn: ids::txn_bytes(begun.id),
            participants: begun.participants.into_iter().map(statements).collect(),
        }))
    }
}

fn statements(participant: Participant) -> v1::BranchStatements {
    let Participant {
        name,
        kind,
        branch,
        part,
        identity,
        ..
    } = participant;
    let payload = part.map(|part| json!({"prepared": part["prepared"]}).to_string());
    let (identity_query, identity) = identity.map(|it| (it.query, it.value)).unwrap_or_default();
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
    }
}
