//! Connects to other processes, and checks who answers.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use rustls::AlertDescription;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, BufReader};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::Service;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint, Error};
use tower::ServiceExt as _;
use triumvir_wire::Failure;
use triumvir_wire::status::Untrusted;

use crate::accept::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};
use crate::bearer::Bearer;
use crate::files::Loaded;
use crate::greeting::{FIRST_BYTES, Unwelcome, greeted};
use crate::partition::Partitionable;
use crate::socket::connect_simulated;
use crate::stream::{Caller, Io, Stream};
use crate::trust::{OpenedBy, Trust};
use crate::{Credentials, Identity, Link, Role};

/// How long the other side may take for the TLS handshake and its first data.
const GREETING_TIMEOUT: Duration = Duration::from_secs(3);

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// How often the operating system probes an idle connection.
const TCP_KEEPALIVE: Duration = Duration::from_secs(10);

/// Who must answer at an address.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Expected {
    /// `None`: any process of the cluster.
    role: Option<Role>,
    /// `None`: any process with the role.
    name: Option<Arc<str>>,
}

impl Expected {
    /// Any process of the cluster.
    #[must_use]
    pub fn anybody() -> Self {
        let (role, name) = (None, None);
        Self { role, name }
    }

    /// Any process with this role.
    #[must_use]
    pub fn any(role: Role) -> Self {
        let (role, name) = (Some(role), None);
        Self { role, name }
    }

    /// The process with this role and name.
    #[must_use]
    pub fn named(role: Role, name: impl ToString) -> Self {
        let (role, name) = (Some(role), Some(name.to_string().into()));
        Self { role, name }
    }

    pub(crate) fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// The name, if it is that of a participant.
    pub(crate) fn participant(&self) -> Option<&str> {
        self.name().filter(|_| self.role == Some(Role::Participant))
    }

    fn check(&self, found: &Identity, cluster: &str) -> Result<(), String> {
        let named = |name: &Arc<str>| found.name() == &**name;
        let fits = self.role.is_none_or(|role| found.role() == role)
            && self.name.as_ref().is_none_or(named);
        // A replica passes the calls of a `Link` on to the participant that it hosts.
        let may_host = found.role() == Role::Replica && self.participant().is_some();
        if (fits || may_host) && found.is_in(cluster) {
            return Ok(());
        }
        let role = self.role.map_or("a process", Role::as_str);
        let name = self.name.as_deref().unwrap_or("(any name)");
        Err(format!(
            "{found} answers there; expected {role} {name} of the cluster {cluster}"
        ))
    }
}

/// The timeouts of a connection to another process.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// How long opening the connection may take. The other side then has some seconds to answer on it.
    pub connect: Duration,
    /// How often an idle connection is probed.
    pub probe_every: Duration,
    /// How long a probe may stay unanswered before the connection counts as lost.
    pub probe_wait: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(2),
            probe_every: Duration::from_secs(2),
            probe_wait: Duration::from_secs(2),
        }
    }
}

/// A process to connect to: its address, and who must answer there.
#[derive(Clone, Debug)]
pub struct Target {
    endpoint: Endpoint,
    connector: Connector,
}

impl Credentials {
    /// The process at `address`, which is `host:port` or `http://host:port`.
    ///
    /// # Errors
    ///
    /// The address is not valid.
    pub fn target(
        &self,
        address: &str,
        expected: Expected,
        timeouts: Timeouts,
    ) -> Result<Target, Error> {
        let address = address.trim();
        let endpoint = match address.contains("://") {
            true => Endpoint::from_shared(address.to_owned())?,
            false => Endpoint::from_shared(format!("http://{address}"))?,
        };
        // The connector has its own timeouts.
        let endpoint = endpoint
            .http2_keep_alive_interval(timeouts.probe_every)
            .keep_alive_timeout(timeouts.probe_wait)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(TCP_KEEPALIVE));
        tcp.set_connect_timeout(Some(timeouts.connect));
        let connector = Connector {
            tcp,
            credentials: self.clone(),
            expected,
        };
        Ok(Target {
            endpoint,
            connector,
        })
    }
}

impl Target {
    /// The address.
    #[must_use]
    pub fn uri(&self) -> &Uri {
        self.endpoint.uri()
    }

    /// A channel that connects at its first use, and again after a failure. Needs a tokio runtime.
    #[must_use]
    pub fn channel(&self) -> Channel {
        let connector = self.connector.clone();
        self.endpoint.connect_with_connector_lazy(connector)
    }

    /// Like [`Self::channel`], for calls that must name their caller or their participant.
    #[doc(hidden)]
    #[must_use]
    pub fn link(&self) -> Link {
        self.link_over(self.channel())
    }

    /// Like [`Self::link`], and connects now.
    ///
    /// # Errors
    ///
    /// As for [`Self::connect`].
    #[doc(hidden)]
    pub async fn connect_link(&self) -> Result<Link, Failure> {
        Ok(self.link_over(self.connect().await?))
    }

    fn link_over(&self, channel: Channel) -> Link {
        Link::new(channel, self.connector.credentials.clone()).meant_for(&self.connector.expected)
    }

    /// Opens a connection on which no request is sent yet, for tests.
    ///
    /// # Errors
    ///
    /// Nobody answers, or not the expected process.
    pub async fn stream(&self) -> Result<impl AsyncRead + AsyncWrite + Unpin, BoxError> {
        self.connector.clone().connect(self.uri().clone()).await
    }

    /// Connects now.
    ///
    /// # Errors
    ///
    /// Nobody answers, or not the expected process.
    pub async fn connect(&self) -> Result<Channel, Failure> {
        let connector = self.connector.clone();
        let connected = self.endpoint.connect_with_connector(connector).await;
        connected.map_err(|error| Failure::not_connected(&error))
    }
}

#[derive(Clone, Debug)]
struct Connector {
    tcp: HttpConnector,
    credentials: Credentials,
    expected: Expected,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Io>>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move { connector.connect(uri).await.map(TokioIo::new) })
    }
}

impl Connector {
    async fn connect(self, uri: Uri) -> Result<Box<dyn Io>, BoxError> {
        let address = uri.authority().map_or("", |authority| authority.as_str());
        match self.greet(&uri).await? {
            Ok(stream) => Ok(stream),
            Err(Insecure::NoTls(_) | Insecure::Lost(_)) if self.credentials.is_optional() => {
                tracing::info!(
                    address,
                    "connecting in clear text: the other side has no TLS yet"
                );
                let clear_text = Self {
                    credentials: Credentials::default(),
                    ..self
                };
                let greeted = clear_text.greet(&uri).await?;
                greeted.map_err(|why| Untrusted(format!("{address}: {why}")).into())
            }
            Err(Insecure::Lost(why)) => Err(format!("{address}: {why}").into()),
            Err(why) => Err(Untrusted(format!("{address}: {why}")).into()),
        }
    }

    /// Connects, and waits for the first data from the other side.
    async fn greet(&self, uri: &Uri) -> Result<Result<Box<dyn Io>, Insecure>, BoxError> {
        let address = uri.authority().map_or("", |authority| authority.as_str());
        let tcp: Box<dyn Io> = match connect_simulated(address).await {
            Some(connected) => connected.map_err(|error| unreachable(address, &error))?,
            None => {
                let connected = self.tcp.clone().oneshot(uri.clone()).await;
                let tcp = connected.map_err(|error| unreachable(address, &error))?;
                Box::new(tcp.into_inner())
            }
        };
        let tcp = Partitionable::new(tcp, address);
        let greeted = async {
            match (self.credentials.current(), self.credentials.bearer()) {
                (Some(loaded), _) => self.secure(uri, tcp, &loaded).await,
                (None, Some(bearer)) => secure_for_token(uri, tcp, bearer).await,
                // A small buffer, since it is used only for the first bytes.
                (None, None) => greet(BufReader::with_capacity(FIRST_BYTES, tcp)).await,
            }
        };
        let late = |_| "the process has accepted the connection, but does not answer";
        Ok(timeout(GREETING_TIMEOUT, greeted).await.map_err(late)?)
    }

    async fn secure(
        &self,
        uri: &Uri,
        tcp: Partitionable<Box<dyn Io>>,
        loaded: &Arc<Loaded>,
    ) -> Result<Box<dyn Io>, Insecure> {
        let (tls, found) = handshake(uri, tcp, &loaded.connector).await?;
        let cluster = loaded.identity.cluster();
        self.expected
            .check(&found, cluster)
            .map_err(Insecure::Refused)?;
        if self.expected.participant().is_some()
            && self.credentials.gate().revocations.is_removed(&found)
        {
            return Err(Insecure::Refused(format!(
                "{found} was removed from the cluster"
            )));
        }
        let chain = tls.get_ref().1.peer_certificates();
        let chain = chain.unwrap_or_default().to_vec();
        let other = Caller::new(chain.first(), cluster);
        let standing = self.credentials.gate().check(&other);
        standing.map_err(|failure| Insecure::Refused(failure.detail))?;
        let trust = Trust::new(
            self.credentials.clone(),
            loaded.clone(),
            chain,
            &other,
            OpenedBy::ThisProcess,
        );
        let stream = greet(tls).await?;
        Ok(Box::new(Stream::encrypted(stream, other, trust)))
    }
}

/// Only a replica may get a token.
async fn secure_for_token(
    uri: &Uri,
    tcp: Partitionable<Box<dyn Io>>,
    bearer: &Bearer,
) -> Result<Box<dyn Io>, Insecure> {
    let connector = bearer.connector();
    let connector = connector.map_err(|error| Insecure::Refused(error.to_string()))?;
    let (tls, found) = handshake(uri, tcp, &connector).await?;
    let replica = Expected::any(Role::Replica).check(&found, found.cluster());
    replica.map_err(Insecure::Refused)?;
    greet(tls).await
}

/// Also returns who answers.
async fn handshake<T: Io>(
    uri: &Uri,
    tcp: T,
    connector: &TlsConnector,
) -> Result<(TlsStream<T>, Identity), Insecure> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    // The name is sent only for proxies that choose the server by it. The caller checks who answers.
    let name = ServerName::try_from(host.to_owned())
        .unwrap_or_else(|_| ServerName::try_from("triumvir").expect("it is a valid name"));
    let tls = connector.connect(name, tcp).await.map_err(insecure)?;
    let certificate = tls.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let certificate = certificate
        .ok_or_else(|| Insecure::Refused("the other side sent no certificate".to_owned()))?;
    let found = Identity::of(certificate).map_err(|error| Insecure::Refused(error.to_string()))?;
    Ok((tls, found))
}

/// Why there is no connection that both sides accept.
#[derive(Debug, thiserror::Error)]
enum Insecure {
    /// Perhaps the other side does not speak TLS.
    #[error("{0}")]
    NoTls(String),
    /// One of the two sides does not accept the other.
    #[error("{0}")]
    Refused(String),
    /// The other side has closed the connection and said nothing: its process has probably ended just now.
    #[error("{0}")]
    Lost(String),
}

/// Waits until the other side has accepted this process.
async fn greet(stream: impl AsyncBufRead + Io + 'static) -> Result<Box<dyn Io>, Insecure> {
    match greeted(stream).await {
        Ok(stream) => Ok(Box::new(stream)),
        Err(Unwelcome::ExpectsTls) => {
            let why = "the other side uses TLS, but this process has no certificate (--tls)";
            Err(Insecure::Refused(why.to_owned()))
        }
        Err(Unwelcome::Lost(error)) => Err(match insecure(error) {
            Insecure::NoTls(why) => Insecure::Refused(why),
            other => other,
        }),
    }
}

/// Names the address and the first cause.
fn unreachable(address: &str, error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    let first = causes.last().map(ToString::to_string).unwrap_or_default();
    format!("{address}: {first}")
}

fn insecure(error: std::io::Error) -> Insecure {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref());
    match tls {
        None if is_lost(&error) => Insecure::Lost(reason(&error)),
        None | Some(rustls::Error::InvalidMessage(_)) => Insecure::NoTls(reason(&error)),
        Some(_) => Insecure::Refused(reason(&error)),
    }
}

fn is_lost(error: &std::io::Error) -> bool {
    use std::io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(
        error.kind(),
        BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof
    )
}

/// The error in words that help to find the cause.
fn reason(error: &std::io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::AlertReceived(AlertDescription::CertificateRequired)) => {
            "the other side accepts only certificates: its settings name no issuer of tokens"
                .to_owned()
        }
        Some(rustls::Error::AlertReceived(alert)) => {
            format!("the other side refuses this process's certificate ({alert:?})")
        }
        Some(rustls::Error::InvalidCertificate(why)) => {
            format!("the certificate of the other side is not accepted: {why}")
        }
        Some(rustls::Error::InvalidMessage(_)) => "the other side does not speak TLS".to_owned(),
        _ => format!("the connection failed before the other side accepted it: {error}"),
    }
}
