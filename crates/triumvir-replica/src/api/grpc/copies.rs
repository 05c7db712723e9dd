//! The gRPC service `Copies`: the holders and standbys of participants whose journal is in a database.

use std::sync::Arc;

use tonic::{Request, Response, Status};
use triumvir_transport::Origin;
use triumvir_wire::v1;
use triumvir_wire::v1::copies_server::Copies;

use super::forward::status;
use super::participants::{check_cluster, check_name};
use crate::state::handle::Shared;

/// The service `Copies` of one replica.
#[derive(Clone, Debug)]
pub(crate) struct CopiesService {
    shared: Arc<Shared>,
}

impl CopiesService {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }
}

#[tonic::async_trait]
impl Copies for CopiesService {
    async fn announce(
        &self,
        request: Request<v1::AnnounceRequest>,
    ) -> Result<Response<v1::AnnounceResponse>, Status> {
        let (origin, copy) = (Origin::of(request.metadata()), request.into_inner());
        check_cluster(&self.shared, &copy.cluster)
            .and_then(|()| check_name(&origin, &copy.name))
            .map_err(|failure| status(&self.shared, failure))?;
        let view = self.shared.view();
        Ok(Response::new(v1::AnnounceResponse {
            has_leader: view.leader.is_some(),
            replicas: view.directory.wire.replicas.clone(),
        }))
    }
}
