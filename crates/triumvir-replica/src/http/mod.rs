//! The HTTP port: transactions for applications in any language, metrics, and liveness and readiness
//! probes.

mod answers;
mod holds;
mod host;
mod problem;
mod requests;
mod transactions;
mod watch;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, MatchedPath, Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::{IncomingStream, Listener};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::server::Connected as _;
use triumvir_transport::{Caller, Connection, Credentials, Origin, Protocol, Stream};

use crate::shared::Shared;
use crate::{ReplicaError, health};
use problem::Problem;

/// The pause after a connection could not be accepted, for example because too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone)]
struct Http {
    shared: Arc<Shared>,
    metrics: Option<PrometheusHandle>,
}

/// Accepts connections, encrypted or not.
struct HttpListener(BoxStream<'static, io::Result<Connection<Stream>>>);

impl Listener for HttpListener {
    type Io = Connection<Stream>;
    type Addr = Caller;

    async fn accept(&mut self) -> (Self::Io, Caller) {
        loop {
            match self.0.next().await {
                Some(Ok(connection)) => {
                    let caller = connection.connect_info();
                    return (connection, caller);
                }
                Some(Err(error)) => {
                    tracing::warn!(%error, "the HTTP port cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
                None => std::future::pending().await,
            }
        }
    }

    fn local_addr(&self) -> io::Result<Caller> {
        Ok(Caller::ClearText)
    }
}

/// Who has opened the connection of a request.
#[derive(Clone)]
struct HttpCaller(Caller);

impl Connected<IncomingStream<'_, HttpListener>> for HttpCaller {
    fn connect_info(stream: IncomingStream<'_, HttpListener>) -> Self {
        Self(stream.remote_addr().clone())
    }
}

/// Serves `routes` until `end` completes. Closes a connection when the client has neither sent nor read
/// anything for ninety seconds.
///
/// # Errors
///
/// If the listener fails.
pub async fn serve(
    credentials: &Credentials,
    listener: impl Into<triumvir_transport::Listener>,
    routes: Router,
    end: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    let idle = triumvir_transport::HTTP_IDLE_TIMEOUT;
    serve_with_timeout(credentials, listener.into(), routes, idle, end.boxed()).await
}

/// Like [`serve_http`](crate::serve_http), but closes a connection that was idle for `idle_timeout`.
pub fn serve_with_timeout(
    credentials: &Credentials,
    listener: triumvir_transport::Listener,
    routes: Router,
    idle_timeout: Duration,
    end: BoxFuture<'static, ()>,
) -> BoxFuture<'static, io::Result<()>> {
    let accepted = credentials.accept(listener, Protocol::Http1);
    let accepted = accepted.map_ok(move |connection| connection.with_idle_timeout(idle_timeout));
    let service = routes.into_make_service_with_connect_info::<HttpCaller>();
    let server = axum::serve(HttpListener(accepted.boxed()), service);
    Box::pin(server.with_graceful_shutdown(end).into_future())
}

/// Refuses a request that the table of permissions does not allow, and tells the handler who has sent it.
async fn permit(
    path: MatchedPath,
    ConnectInfo(HttpCaller(caller)): ConnectInfo<HttpCaller>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let call = format!("{} {}", request.method(), path.as_str());
    triumvir_transport::check(&call, Some(&caller))?;
    request.extensions_mut().insert(Origin::from(&caller));
    Ok(next.run(request).await)
}

/// The routes of one replica.
pub(crate) fn routes(shared: Arc<Shared>, metrics: Option<PrometheusHandle>) -> Router {
    let hosts = host::Hosts::of(&shared.config);
    metrics_routes(shared.clone(), metrics)
        .merge(transactions::routes(shared))
        .route_layer(from_fn(permit))
        .route_layer(from_fn_with_state(hosts, host::check))
        .fallback(problem::not_found)
        .method_not_allowed_fallback(problem::method_not_allowed)
}

/// The routes for metrics and health. They show no data, so a port without TLS may have them.
pub(crate) fn metrics_routes(shared: Arc<Shared>, metrics: Option<PrometheusHandle>) -> Router {
    Router::new()
        .route("/metrics", get(render))
        .route("/livez", get(async || "alive\n"))
        .route("/readyz", get(ready))
        .with_state(Http { shared, metrics })
}

/// Answers at `address` that this process is alive and not ready, until the task is aborted.
pub(crate) async fn serve_alive(
    address: SocketAddr,
) -> Result<AbortOnDropHandle<()>, ReplicaError> {
    let listener = TcpListener::bind(address).await;
    let listener = listener.map_err(|source| ReplicaError::Listen { address, source })?;
    let waits = "this replica waits until the cluster has an id for its address\n";
    let routes = Router::new()
        .route("/livez", get(async || "alive\n"))
        .route(
            "/readyz",
            get(async move || (StatusCode::SERVICE_UNAVAILABLE, waits)),
        );
    let served = async move { drop(axum::serve(listener, routes).await) };
    Ok(AbortOnDropHandle::new(tokio::spawn(served)))
}

async fn render(State(http): State<Http>) -> Response {
    match http.metrics {
        Some(handle) => {
            handle.run_upkeep();
            (
                [("content-type", "text/plain; version=0.0.4")],
                handle.render(),
            )
                .into_response()
        }
        None => (
            StatusCode::SERVICE_UNAVAILABLE,
            "another metrics recorder is installed\n",
        )
            .into_response(),
    }
}

async fn ready(State(http): State<Http>) -> Response {
    match health::unready(&http.shared) {
        None => "ready\n".into_response(),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
    }
}

#[cfg(test)]
mod tests {
    /// `tests/http.rs` checks that the OpenAPI document describes the server's routes.
    #[test]
    fn every_route_has_a_row_in_the_table_of_permissions() {
        let document: serde_json::Value =
            serde_json::from_str(include_str!("openapi.json")).unwrap();
        let mut routes = ["/metrics", "/livez", "/readyz"]
            .map(|path| format!("GET {path}"))
            .to_vec();
        for (path, operations) in document["paths"].as_object().unwrap() {
            let operations = operations.as_object().unwrap().keys();
            let methods = operations.filter(|key| *key != "parameters");
            routes.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
        }
        assert!(routes.len() > 8, "{routes:?}");
        for route in routes {
            assert!(
                !triumvir_transport::allowed(&route).is_empty(),
                "{route} has no row"
            );
        }
    }
}
