//! Accepts connections. Each TLS handshake has a task and a timeout of its own, so that a slow or
//! silent peer delays nobody else.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt as _};
use tokio::io::{AsyncWriteExt as _, DuplexStream};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::transport::Server;

use crate::files::first_end;
use crate::greeting::EXPECTS_TLS;
use crate::refusals::{Reason, naming};
use crate::socket::{Accepted, Listener};
use crate::stream::{Caller, Proof, Stream};
use crate::trust::{OpenedBy, Trust};
use crate::{Connection, Credentials};

/// How long a TLS handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of every TLS connection: a handshake record.
const TLS_HANDSHAKE: u8 = 22;

/// How often a server probes a connection, and how long it waits for the answer.
const PROBE: Duration = Duration::from_secs(5);
/// HTTP/2 flow-control windows. They are large enough to send a frame of the maximum size in a few
/// round trips.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 4 << 20;
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// How many calls a client may give up before the server has looked at them. A server that was stopped for a while
/// finds all of them at once. If there are more, it closes the connection, and the other calls on it fail.
const GIVEN_UP_MAX: usize = 10_000;

/// The token of a person in hundreds of groups needs more than the usual 16 KiB.
const HEADER_BYTES_MAX: u32 = 128 << 10;

/// What is spoken on a port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protocol {
    /// gRPC.
    Http2,
    /// HTTP for browsers' and scripts' libraries.
    Http1,
}

impl Protocol {
    /// Its name in a TLS handshake.
    pub(crate) fn alpn(self) -> Vec<u8> {
        match self {
            Self::Http2 => b"h2".to_vec(),
            Self::Http1 => b"http/1.1".to_vec(),
        }
    }

    /// The answer to a peer that sends clear text to a port for TLS.
    fn refusal(self) -> Vec<u8> {
        match self {
            // An empty SETTINGS frame, and GOAWAY with the error INADEQUATE_SECURITY: RFC 9113.
            Self::Http2 => {
                let length = u8::try_from(8 + EXPECTS_TLS.len()).expect("it is a short text");
                let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
                let away = [0, 0, length, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 12];
                [&settings, &away[..], EXPECTS_TLS].concat()
            }
            Self::Http1 => {
                let head = "HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length";
                let length = EXPECTS_TLS.len() + 1;
                [
                    format!("{head}: {length}\r\n\r\n").as_bytes(),
                    EXPECTS_TLS,
                    b"\n",
                ]
                .concat()
            }
        }
    }
}

/// The gRPC server of every process, with its keepalive.
#[must_use]
pub fn server() -> Server {
    Server::builder()
        .http2_keepalive_interval(Some(PROBE))
        .http2_keepalive_timeout(Some(PROBE))
        .http2_max_pending_accept_reset_streams(Some(GIVEN_UP_MAX))
        .http2_max_header_list_size(HEADER_BYTES_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
}

struct Accepting {
    credentials: Credentials,
    protocol: Protocol,
    listener: Listener,
    handshakes: JoinSet<Option<Stream>>,
}

impl Credentials {
    /// The connections to `listener`. Idle ones end, see [`Connection`].
    pub fn accept(
        &self,
        listener: impl Into<Listener>,
        protocol: Protocol,
    ) -> BoxStream<'static, io::Result<Connection<Stream>>> {
        let accepting = Accepting {
            credentials: self.clone(),
            protocol,
            listener: listener.into(),
            handshakes: JoinSet::new(),
        };
        let accepted = stream::unfold(accepting, |mut accepting| async move {
            Some((accepting.next().await, accepting))
        });
        let watched = accepted.map(move |accepted| {
            accepted.map(|stream| match protocol {
                Protocol::Http2 => Connection::http2(stream),
                Protocol::Http1 => Connection::http1(stream),
            })
        });
        watched.boxed()
    }
}

impl Accepting {
    /// The replica whose certificate a participant uses names the caller in each call.
    fn of_own_replica(&self, stream: DuplexStream) -> Stream {
        match self.credentials.current() {
            Some(own) => Stream::encrypted(
                stream,
                Caller::known(own.identity.clone(), Proof::Vouched),
                None,
            ),
            None => Stream::clear_text(stream),
        }
    }

    async fn next(&mut self) -> io::Result<Stream> {
        loop {
            tokio::select! {
                Some(done) = self.handshakes.join_next() => {
                    if let Ok(Some(stream)) = done {
                        return Ok(stream);
                    }
                }
                accepted = self.listener.accept() => {
                    let (tcp, from) = match accepted? {
                        Accepted::Tcp(tcp, from) => (tcp, from),
                        Accepted::Guest(stream) => return Ok(self.of_own_replica(stream)),
                        Accepted::Simulated(stream) => return Ok(Stream::clear_text(stream)),
                    };
                    tcp.set_nodelay(true)?;
                    if !self.credentials.are_encrypted() {
                        return Ok(Stream::clear_text(tcp));
                    }
                    let (credentials, protocol) = (self.credentials.clone(), self.protocol);
                    self.handshakes.spawn(handshake(credentials, protocol, tcp, from));
                }
            }
        }
    }
}

/// Makes the TLS handshake. `None` if it fails.
async fn handshake(
    credentials: Credentials,
    protocol: Protocol,
    tcp: TcpStream,
    from: SocketAddr,
) -> Option<Stream> {
    let secured = timeout(HANDSHAKE_TIMEOUT, secure(&credentials, protocol, tcp, from));
    let (secured, refused) = naming(secured).await;
    match secured {
        Ok(Ok(stream)) => stream,
        // A health check, or a replica that wants to know whether this process runs.
        Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => None,
        Ok(Err(error)) => {
            let reason = Reason::of(&error);
            if error.kind() == io::ErrorKind::InvalidData {
                reason.count(1);
            }
            match refused.zip(credentials.refusals()) {
                Some((caller, refusals)) => {
                    refusals.refused(&caller, reason);
                    tracing::warn!(%caller, %from, %error, "refused a connection");
                }
                None => tracing::info!(%from, %error, "refused a connection"),
            }
            None
        }
        Err(_) => {
            tracing::debug!(%from, "closed a connection: no TLS handshake in time");
            None
        }
    }
}

async fn secure(
    credentials: &Credentials,
    protocol: Protocol,
    mut tcp: TcpStream,
    from: SocketAddr,
) -> io::Result<Option<Stream>> {
    let mut first = [0];
    if tcp.peek(&mut first).await? == 0 {
        return Ok(None);
    }
    if first[0] != TLS_HANDSHAKE {
        if credentials.is_optional() {
            tracing::info!(%from, "accepted a connection in clear text");
            return Ok(Some(Stream::clear_text(tcp)));
        }
        tracing::info!(%from, "refused a connection in clear text");
        Reason::ClearText.count(1);
        tcp.write_all(&protocol.refusal()).await?;
        tcp.shutdown().await?;
        // Closing with unread data would discard the answer on its way.
        let _ = tokio::io::copy(&mut tcp, &mut tokio::io::sink()).await;
        return Ok(None);
    }
    let Some(loaded) = credentials.current() else {
        return Ok(None);
    };
    let tokens = credentials.gate().tokens.is_some();
    let tls = loaded.acceptor(protocol, tokens).accept(tcp).await?;
    let chain = tls.get_ref().1.peer_certificates();
    let chain = chain.unwrap_or_default().to_vec();
    let caller = Caller::new(chain.first(), loaded.identity.cluster());
    if let (Caller::Known { identity, .. }, Some(refusals)) = (&caller, credentials.refusals()) {
        refusals.accepted(identity, first_end(&chain));
    }
    let trust = Trust::new(credentials.clone(), loaded, chain, &caller, OpenedBy::Other);
    Ok(Some(Stream::encrypted(tls, caller, trust)))
}
