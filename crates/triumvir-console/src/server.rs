//! Serves the pages on this machine, only to those who know the secret in their address.
//!
//! Other pages in the browser can send requests to this machine. They do not know the secret. They cannot read an answer
//! either, because the console answers only to its own names: otherwise a name of theirs could lead here.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use futures::future::BoxFuture;
use tokio::net::TcpListener;
use triumvir_client::Credentials;

use crate::site::{self, Site};
use crate::source::Source;

/// The console, ready to serve.
#[derive(Debug)]
pub struct Console {
    listener: TcpListener,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    site: Arc<Site>,
    address: SocketAddr,
    /// The path of all pages: a slash and the secret.
    base: String,
}

impl Console {
    /// Binds `port` of this machine, or any free one if it is 0. `supervised` says that somebody starts the processes of
    /// the cluster again when they have ended.
    ///
    /// # Errors
    ///
    /// The port is taken, or an address of a replica is not valid.
    pub async fn bind(
        port: u16,
        replicas: Vec<String>,
        credentials: Credentials,
        timeout: Duration,
        supervised: bool,
    ) -> anyhow::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
        let source = Source::new(replicas, credentials, timeout, supervised)?;
        source.introduce().await?;
        let base = format!("/{:032x}", rand::random::<u128>());
        let shared = Shared {
            site: Site::new(source, base.clone()),
            address: listener.local_addr()?,
            base,
        };
        Ok(Self {
            listener,
            shared: Arc::new(shared),
        })
    }

    /// The address of the first page. Whoever knows it can do what the certificate allows.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}{}/", self.shared.address, self.shared.base)
    }

    /// Serves the pages until the future is dropped.
    ///
    /// # Errors
    ///
    /// The port cannot be used any more.
    pub fn serve(self) -> BoxFuture<'static, io::Result<()>> {
        let routes = Router::new().fallback(guard).with_state(self.shared);
        Box::pin(async move { axum::serve(self.listener, routes).await })
    }
}

/// Refuses requests that do not come from a page of this console.
async fn guard(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    site::restricted(match site::below(&shared.base, request.uri().path()) {
        _ if !is_own(request.headers()) => {
            let text = "this is not an address of the console";
            (StatusCode::MISDIRECTED_REQUEST, text).into_response()
        }
        None => {
            let text = "open the whole address that the console has printed";
            (StatusCode::NOT_FOUND, text).into_response()
        }
        Some(path) => shared.site.clone().answer(&path, request).await,
    })
}

/// Whether a request names this machine, and comes from no other page. The port can be any: that of an SSH tunnel.
fn is_own(headers: &HeaderMap) -> bool {
    let host = headers
        .get(header::HOST)
        .and_then(|host| host.to_str().ok());
    let host = host.unwrap_or_default();
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.parse::<u16>().is_ok() => name,
        _ => host,
    };
    let origin = headers.get(header::ORIGIN);
    matches!(name, "127.0.0.1" | "localhost" | "[::1]")
        && origin.is_none_or(|origin| *origin == format!("http://{host}"))
}
