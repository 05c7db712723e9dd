//! The HTTP port of `triumvir participant`: metrics and a liveness check.

use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use tokio::net::TcpListener;
use triumvir_client::Credentials;

use crate::exit::Exit;
use crate::failure::Failure;

/// Serves `/metrics` and `/livez` on `address` until the process ends.
///
/// # Errors
///
/// The address cannot be bound, or the process already exports metrics.
pub(crate) async fn serve(address: SocketAddr, idle_timeout: Duration) -> Result<(), Failure> {
    let recorder = triumvir_replica::install_recorder()
        .ok_or_else(|| Failure::new(Exit::Internal, "this process already exports metrics"))?;
    let listener = TcpListener::bind(address).await.map_err(|error| {
        Failure::new(
            Exit::Internal,
            format!("cannot listen on {address}: {error}"),
        )
        .next("stop the process that uses the address, or set another address with --http-listen")
    })?;
    let metrics = async move || {
        recorder.run_upkeep();
        (
            [("content-type", "text/plain; version=0.0.4")],
            recorder.render(),
        )
    };
    let routes = Router::new()
        .route("/metrics", get(metrics))
        .route("/livez", get(async || "alive\n"));
    tokio::spawn(async move {
        let clear_text = Credentials::default();
        let served = triumvir_replica::serve_http_with_timeout(
            &clear_text,
            listener.into(),
            routes,
            idle_timeout,
            Box::pin(pending()),
        )
        .await;
        if let Err(error) = served {
            tracing::error!(%error, "the HTTP server stopped");
        }
    });
    Ok(())
}
