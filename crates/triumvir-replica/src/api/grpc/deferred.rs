//! A gRPC service that is installed after its server has started. The port must answer `Identify` before
//! Raft runs, so Raft's own service is set later.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;
use triumvir_wire::{ApiError, Code};

/// Refuses calls until the service is set, then forwards them to it.
#[derive(Debug)]
pub(crate) struct DeferredService<S> {
    service: Arc<OnceLock<S>>,
}

impl<S> DeferredService<S> {
    pub(crate) fn new() -> Self {
        Self {
            service: Arc::default(),
        }
    }

    /// Sets the service, once.
    pub(crate) fn set(&self, service: S) {
        let _ = self.service.set(service);
    }
}

impl<S> Clone for DeferredService<S> {
    fn clone(&self) -> Self {
        Self {
            service: self.service.clone(),
        }
    }
}

impl<S: NamedService> NamedService for DeferredService<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for DeferredService<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible> + Clone,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self.service.get() {
            // The servers that tonic generates are always ready, so `poll_ready` need not be called first.
            Some(service) => Box::pin(service.clone().call(request)),
            None => {
                let refusal = ApiError::new(Code::NoLeader, "replication has not started yet");
                let status = tonic::Status::from(refusal);
                Box::pin(std::future::ready(Ok(status.into_http())))
            }
        }
    }
}
