//! The sockets on which a replica listens.

use std::net::SocketAddr;

use triumvir_transport::Listener;

use crate::{Config, ReplicaError};

/// Bound sockets. They accept connections as soon as the replica runs.
#[derive(Debug)]
pub struct Listeners {
    /// For gRPC: clients, participants, replicas.
    pub grpc: Listener,
    /// For HTTP: transactions in JSON, metrics and health.
    pub http: Listener,
    /// For metrics and health without TLS.
    pub metrics: Option<Listener>,
}

impl Listeners {
    /// Binds the addresses of `config`.
    ///
    /// # Errors
    ///
    /// [`ReplicaError::Listen`] when an address cannot be bound.
    pub async fn bind(config: &Config) -> Result<Self, ReplicaError> {
        let metrics = match config.metrics_listen {
            Some(address) => Some(bind(address).await?),
            None => None,
        };
        Ok(Self {
            metrics,
            grpc: bind(config.listen).await?,
            http: bind(config.http_listen).await?,
        })
    }
}

async fn bind(address: SocketAddr) -> Result<Listener, ReplicaError> {
    Listener::bind(address)
        .await
        .map_err(|source| ReplicaError::Listen { address, source })
}
