//! Where a broker listens, and who logs in there.

use std::fmt;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use percent_encoding::percent_decode_str;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio_rustls::TlsConnector;
use triumvir_messages::{BrokerError, read_user};
use url::Url;

use crate::wire::Wire;

/// An AMQP connector.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) host: String,
    port: u16,
    is_encrypted: bool,
    /// With the password.
    pub(crate) user: Option<(String, String)>,
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.host, self.port)
    }
}

impl Endpoint {
    /// Reads `URL,URL` or `failover:(URL,URL)?OPTIONS`. A URL without a user has that of the first one.
    pub(crate) fn read_all(urls: &str) -> Result<Vec<Self>, String> {
        let urls = urls.strip_prefix("failover:").unwrap_or(urls);
        let urls = match urls.trim_start_matches('/').strip_prefix('(') {
            Some(rest) => rest.rsplit_once(')').ok_or("`)` is missing")?.0,
            None => urls,
        };
        let endpoints = urls.split(',').map(Self::read);
        let mut endpoints = endpoints.collect::<Result<Vec<_>, _>>()?;
        let user = endpoints[0].user.clone();
        for endpoint in endpoints.iter_mut().filter(|one| one.user.is_none()) {
            endpoint.user.clone_from(&user);
        }
        Ok(endpoints)
    }

    fn read(url: &str) -> Result<Self, String> {
        const FORM: &str = "write amqp://USER:PASSWORD@HOST:PORT, and percent-encode the password";
        let url = Url::parse(url).map_err(|error| format!("{error}; {FORM}"))?;
        let is_encrypted = match url.scheme() {
            "amqp" | "activemq" => false,
            "amqps" | "activemqs" | "amqp+ssl" => true,
            "tcp" | "ssl" | "nio" => {
                return Err(
                    "that is the URL for Java clients. Name the broker's AMQP connector, \
                     usually amqp://HOST:5672 or amqps://HOST:5671"
                        .to_owned(),
                );
            }
            _ => return Err(format!("the scheme is unknown; {FORM}")),
        };
        if !matches!(url.path(), "" | "/") || url.query().or(url.fragment()).is_some() {
            return Err(format!("it has a path or options; {FORM}"));
        }
        let host = url.host_str().ok_or(format!("it has no host; {FORM}"))?;
        let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let user = (decode(url.username()), decode(url.password().unwrap_or("")));
        Ok(Self {
            host: host.trim_matches(['[', ']']).to_owned(),
            port: url.port().unwrap_or(if is_encrypted { 5671 } else { 5672 }),
            is_encrypted,
            user: Some(user).filter(|(name, _)| !name.is_empty()),
        })
    }

    /// With the user that is in `file` now.
    pub(crate) fn with_user(&self, file: Option<&Path>) -> Result<Self, BrokerError> {
        let mut endpoint = self.clone();
        if let Some(file) = file {
            let user = read_user(file)?;
            let (name, password) = user.split_once(':').ok_or_else(|| {
                BrokerError::Lost(format!("{} does not contain USER:PASSWORD", file.display()))
            })?;
            endpoint.user = Some((name.to_owned(), password.to_owned()));
        }
        Ok(endpoint)
    }

    /// Opens a socket. Returns it, and the stream for the client library.
    pub(crate) async fn dial(&self) -> io::Result<(Wire, tokio::io::DuplexStream)> {
        let socket = TcpStream::connect((&*self.host, self.port)).await?;
        socket.set_nodelay(true)?;
        let (reader, writer) = socket.into_split();
        let socket = tokio::io::join(Acknowledging(reader), writer);
        if !self.is_encrypted {
            return Ok(Wire::start(socket));
        }
        let name = ServerName::try_from(self.host.clone()).map_err(io::Error::other)?;
        Ok(Wire::start(tls().connect(name, socket).await?))
    }
}

/// Acknowledges at once what it reads. Classic uses Nagle's algorithm, so its second answer would wait 40 ms for that.
struct Acknowledging(OwnedReadHalf);

impl AsyncRead for Acknowledging {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = ready!(Pin::new(&mut self.0).poll_read(context, buffer));
        // The system resets this option again and again.
        #[cfg(target_os = "linux")]
        let _ = self.0.as_ref().set_quickack(true);
        Poll::Ready(read)
    }
}

/// Trusts the machine's CAs, or those in `SSL_CERT_FILE`.
fn tls() -> TlsConnector {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    #[expect(deprecated, reason = "the note is about quantum computers")]
    let provider = rustls::crypto::ring::default_provider();
    let config = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .expect("the provider supports them")
        .with_root_certificates(roots)
        .with_no_client_auth();
    TlsConnector::from(std::sync::Arc::new(config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_one_or_more_endpoints() {
        for urls in [
            "amqp://app:a%2Cb@one,amqps://[::1]",
            "activemq://app:a%2Cb@one:5672/, activemqs://[::1]:5671",
            "failover:(amqp://app:a%2Cb@one,amqp+ssl://[::1])?failover.maxReconnectAttempts=3",
        ] {
            let read = Endpoint::read_all(urls).unwrap();
            assert_eq!(format!("{read:?}"), "[one:5672, ::1:5671]");
            assert!(!read[0].is_encrypted && read[1].is_encrypted);
            assert_eq!(read[1].user, Some(("app".to_owned(), "a,b".to_owned())));
        }
    }

    #[test]
    fn an_error_does_not_quote_the_url() {
        for (urls, reason) in [
            ("tcp://app:hunter2@one:61616", "AMQP connector"),
            ("failover:(ssl://app:hunter2@one)", "AMQP connector"),
            ("failover:(amqp://app:hunter2@one", "missing"),
            ("hunter2:x@one", "scheme"),
            ("amqp://app:hunter2,3@one", "percent-encode"),
            ("amqp://one?jms.password=hunter2", "options"),
            ("amqp://app:hunter2@one/queue", "path"),
            ("amqp://", "host"),
            ("", "amqp://"),
        ] {
            let why = Endpoint::read_all(urls).unwrap_err();
            assert!(why.contains(reason) && !why.contains("hunter2"), "{why}");
        }
    }
}
