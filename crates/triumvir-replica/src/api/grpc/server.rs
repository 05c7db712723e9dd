//! Serves the gRPC services on their port.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tower::layer::layer_fn;
use tower::util::MapResponseLayer;
use triumvir_replication::ReplicationService;
use triumvir_transport::{Listener, Permissions, Protocol};
use triumvir_wire::status::add_oversize_code;
use triumvir_wire::v1::access_server::AccessServer;
use triumvir_wire::v1::branches_server::BranchesServer;
use triumvir_wire::v1::cluster_server::ClusterServer;
use triumvir_wire::v1::copies_server::CopiesServer;
use triumvir_wire::v1::journals_server::JournalsServer;
use triumvir_wire::v1::outside_server::OutsideServer;
use triumvir_wire::v1::participants_server::ParticipantsServer;
use triumvir_wire::v1::replication_server::ReplicationServer;
use triumvir_wire::v1::sagas_server::SagasServer;
use triumvir_wire::v1::transactions_server::TransactionsServer;
use triumvir_wire::{DESCRIPTORS, limits};

use super::access::AccessService;
use super::cluster::ClusterService;
use super::copies::CopiesService;
use super::deferred::DeferredService;
use super::journals::JournalsService;
use super::participants::ParticipantsService;
use super::relay::Relay;
use crate::ReplicaError;
use crate::api::service::Service;
use crate::observe::health;
use crate::state::handle::Shared;

/// How often to update the health service.
const CHECK_EVERY: Duration = Duration::from_millis(500);

pub(crate) type Replication = DeferredService<ReplicationServer<ReplicationService>>;

/// The gRPC server.
pub(crate) fn serve(
    shared: Arc<Shared>,
    replication: Replication,
    services: Routes,
    listener: Listener,
    ending: &CancellationToken,
) -> Pin<Box<dyn Future<Output = Result<(), ReplicaError>> + Send>> {
    let broken = |source| ReplicaError::Server {
        name: "gRPC",
        source,
    };
    let (health, health_service) = tonic_health::server::health_reporter();
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1();
    let transactions = TransactionsServer::new(Service::new(shared.clone()))
        .max_decoding_message_size(limits::REQUEST_BYTES_MAX * 2)
        .max_encoding_message_size(limits::RESPONSE_BYTES_MAX);
    let outside = OutsideServer::new(Service::new(shared.clone()))
        .max_decoding_message_size(limits::REQUEST_BYTES_MAX * 2)
        .max_encoding_message_size(limits::RESPONSE_BYTES_MAX);
    let sagas = SagasServer::new(Service::new(shared.clone()))
        .max_decoding_message_size(limits::REQUEST_BYTES_MAX * 2)
        .max_encoding_message_size(limits::RESPONSE_BYTES_MAX);
    let participants = ParticipantsServer::new(ParticipantsService::new(shared.clone()))
        .max_decoding_message_size(limits::FRAME_BYTES_MAX)
        .max_encoding_message_size(limits::FRAME_BYTES_MAX);
    let branches = BranchesServer::new(Service::new(shared.clone()));
    let copies = CopiesServer::new(CopiesService::new(shared.clone()));
    let journals = JournalsServer::new(JournalsService::new(shared.clone()));
    let cluster = ClusterServer::new(ClusterService::new(shared.clone()));
    let access = AccessServer::new(AccessService(shared.clone()));
    let permissions = Permissions::default().behind(shared.credentials.gate());
    let relaying = shared.clone();
    let relay = layer_fn(move |service| Relay {
        shared: relaying.clone(),
        service,
    });
    let incoming = shared.credentials.accept(listener, Protocol::Http2);
    let ending = ending.clone();
    Box::pin(async move {
        let reflection = reflection.map_err(|error| broken(error.into()))?;
        let watching = join(
            shared.credentials.clone().watch(),
            report_health(shared, health),
        );
        tokio::spawn(ending.clone().run_until_cancelled_owned(watching));
        triumvir_transport::server()
            .layer(permissions)
            .layer(relay)
            .layer(MapResponseLayer::new(add_oversize_code))
            .add_routes(services)
            .add_service(health_service)
            .add_service(reflection)
            .add_service(transactions)
            .add_service(branches)
            .add_service(outside)
            .add_service(sagas)
            .add_service(participants)
            .add_service(copies)
            .add_service(journals)
            .add_service(cluster)
            .add_service(access)
            .add_service(replication)
            .serve_with_incoming_shutdown(incoming, async move { ending.cancelled().await })
            .await
            .map_err(|error| broken(error.into()))
    })
}

/// Keeps the standard gRPC health service up to date with this replica's readiness.
async fn report_health(shared: Arc<Shared>, health: tonic_health::server::HealthReporter) {
    use tonic_health::ServingStatus;
    loop {
        let status = match health::unready(&shared) {
            None => ServingStatus::Serving,
            Some(_) => ServingStatus::NotServing,
        };
        health.set_service_status("", status).await;
        health
            .set_service_status("triumvir.v1.Transactions", status)
            .await;
        tokio::time::sleep(CHECK_EVERY).await;
    }
}
