//! The gRPC services. What they share with HTTP is in `service`.

mod access;
mod backup;
mod branches;
mod cluster;
mod commit_many;
mod copies;
mod deferred;
mod journals;
mod outside;
mod participants;
mod relay;
mod sagas;
mod server;
mod transactions;

use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};
use triumvir_wire::status::LEADER_METADATA;
use triumvir_wire::{ApiError, Code};

pub(crate) use self::server::{Replication, serve};
use super::service::Service;
use super::service::forward::{Call, status};

impl Service {
    fn call<M>(&self, request: &Request<M>, unanswered: Code) -> Call {
        Call::new(
            request.metadata(),
            self.shared.config.call_timeout,
            unanswered,
        )
    }

    /// Builds the gRPC response. If this replica does not lead, the response names the leader.
    fn answer<T>(&self, result: Result<T, ApiError>) -> Result<Response<T>, Status> {
        let message = result.map_err(|failure| status(&self.shared, failure))?;
        let mut response = Response::new(message);
        let leader = self.shared.leader_address();
        if let Some(Ok(leader)) = leader.map(MetadataValue::try_from) {
            response.metadata_mut().insert(LEADER_METADATA, leader);
        }
        Ok(response)
    }
}
