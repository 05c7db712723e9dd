//! Accepts HTTP connections and serves routes on them.

use std::io;
use std::time::Duration;

use axum::Router;
use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use tonic::transport::server::Connected as _;
use triumvir_transport::{Caller, Connection, Credentials, Protocol, Stream};

/// The pause after a connection could not be accepted, for example because too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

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
pub(super) struct HttpCaller(pub(super) Caller);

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
