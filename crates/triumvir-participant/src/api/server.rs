//! The gRPC server on the participant's port: the peer service, the resource's own services, health
//! and reflection.

use std::io;
use std::time::Duration;

use futures::stream::BoxStream;
use tokio_util::sync::CancellationToken;
use tonic::server::NamedService;
use tonic::service::RoutesBuilder;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};
use triumvir_transport::{Connection, Gate, Permissions, Stream};
use triumvir_wire::v1::maintenance_server::MaintenanceServer;
use triumvir_wire::v1::peers_server::PeersServer;
use triumvir_wire::v1::prepared_work_server::PreparedWorkServer;

use crate::api::error_codes::WithErrorCodes;
use crate::api::maintenance::MaintenanceService;
use crate::api::prepared::PreparedWorkService;
use crate::error::{RunError, StartError};
use crate::network::peers::PeerService;

/// All services except the peer service.
pub(crate) struct Services {
    routes: RoutesBuilder,
    names: Vec<&'static str>,
    health: HealthReporter,
}

impl std::fmt::Debug for Services {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Services")
            .field("names", &self.names)
            .finish_non_exhaustive()
    }
}

impl Services {
    /// Adds health, reflection, maintenance and, unless the resource has its own, prepared work to `routes`.
    pub(crate) async fn new(
        mut routes: RoutesBuilder,
        mut names: Vec<&'static str>,
        maintenance: MaintenanceService,
        prepared: PreparedWorkService,
    ) -> Result<Self, StartError> {
        let health = HealthReporter::new();
        // The participant as a whole is ready once it has registered.
        health
            .set_service_status("", ServingStatus::NotServing)
            .await;
        routes.add_service(HealthServer::new(HealthService::from_health_reporter(
            health.clone(),
        )));
        let reflection = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(triumvir_wire::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .build_v1()?;
        routes.add_service(reflection);
        let maintenance = MaintenanceServer::new(maintenance);
        names.push(service_name(&maintenance));
        routes.add_service(maintenance);
        let prepared = PreparedWorkServer::new(prepared);
        if !names.contains(&service_name(&prepared)) {
            names.push(service_name(&prepared));
            routes.add_service(prepared);
        }
        Ok(Self {
            routes,
            names,
            health,
        })
    }

    pub(crate) fn health(&self) -> HealthReporter {
        self.health.clone()
    }
}

fn service_name<S: NamedService>(_: &S) -> &'static str {
    S::NAME
}

/// Serves until `stop` is cancelled. Then waits until all connections are closed, but no longer
/// than `close_max`.
pub(crate) async fn serve(
    (name, gate): (&str, Gate),
    services: Services,
    peers: PeersServer<PeerService>,
    incoming: BoxStream<'static, io::Result<Connection<Stream>>>,
    stop: CancellationToken,
    close_max: Duration,
) -> RunError {
    let Services {
        mut routes,
        mut names,
        health,
    } = services;
    routes.add_service(WithErrorCodes::new(peers));
    names.push(<PeersServer<PeerService> as NamedService>::NAME);
    let permissions = Permissions::of_participant(name, names.clone()).behind(gate);
    for name in names {
        health
            .set_service_status(name, ServingStatus::Serving)
            .await;
    }
    let serve = triumvir_transport::server()
        .layer(permissions)
        .add_routes(routes.routes())
        .serve_with_incoming_shutdown(incoming, stop.cancelled());
    let closed = async {
        stop.cancelled().await;
        tokio::time::sleep(close_max).await;
    };
    tokio::select! {
        served = serve => RunError::Serve(served.err()),
        () = closed => RunError::Serve(None),
    }
}
