//! Adds Triumvir's error codes to refusals that tonic creates by itself.
//!
//! When a message is too large, tonic refuses it with `OUT_OF_RANGE` before the service sees it,
//! and without an error code. Use this wrapper only for services of this crate: in other services
//! `OUT_OF_RANGE` may mean something else.

use std::convert::Infallible;
use std::task::{Context, Poll};

use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};
use tonic::server::NamedService;
use tower::util::MapResponse;
use triumvir_wire::status::add_oversize_code;

type Name = fn(Response<Body>) -> Response<Body>;

/// A gRPC service whose refusals of oversized messages carry an error code.
#[derive(Clone, Debug)]
pub(crate) struct WithErrorCodes<S>(MapResponse<S, Name>);

impl<S> WithErrorCodes<S> {
    /// `service` itself must not return `OUT_OF_RANGE` without an error code.
    pub(crate) fn new(service: S) -> Self {
        Self(MapResponse::new(service, add_oversize_code as Name))
    }
}

impl<S> Service<Request<Body>> for WithErrorCodes<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = <MapResponse<S, Name> as Service<Request<Body>>>::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        self.0.call(request)
    }
}

impl<S: NamedService> NamedService for WithErrorCodes<S> {
    const NAME: &'static str = S::NAME;
}
