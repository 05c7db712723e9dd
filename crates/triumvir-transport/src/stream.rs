//! A connection that may be encrypted, and who is at its other end.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::SystemTime;

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::CancellationToken;
use tonic::codegen::http::HeaderValue;
use tonic::transport::server::Connected;

use crate::trust::Trust;
use crate::{Identity, Serial};

/// Who has opened a connection, or makes a call.
#[derive(Clone, Debug)]
pub enum Caller {
    /// Unknown: the connection is not encrypted. Only a port that accepts clear text has such callers.
    ClearText,
    /// The owner of a certificate from the authority of this cluster, or of a valid token.
    Known {
        /// The owner.
        identity: Identity,
        /// The owner's URI, as sent in metadata.
        uri: HeaderValue,
        /// How it has shown that.
        #[doc(hidden)]
        proof: Proof,
    },
    /// Somebody on an encrypted connection without a certificate. Each of its calls needs a token.
    #[doc(hidden)]
    Anonymous,
    /// The owner of a certificate that names no identity in this cluster, and why. It may do nothing.
    Stranger(Arc<str>),
}

/// How a caller has shown who it is.
#[derive(Clone, Debug)]
pub enum Proof {
    /// With the certificate that has this number.
    Certificate(Serial),
    /// With a token.
    Token {
        /// When it is no longer accepted.
        ends: SystemTime,
        /// Cancelled when the issuer no longer has the key that has signed it.
        withdrawn: CancellationToken,
    },
    /// A replica vouches for it, and names no certificate.
    Vouched,
}

impl Proof {
    pub(crate) fn certificate(&self) -> Option<&Serial> {
        match self {
            Self::Certificate(serial) => Some(serial),
            Self::Token { .. } | Self::Vouched => None,
        }
    }
}

impl Caller {
    /// The caller who has shown that it is `identity`.
    #[doc(hidden)]
    #[must_use]
    pub fn known(identity: Identity, proof: Proof) -> Self {
        match HeaderValue::from_str(&identity.to_string()) {
            Ok(uri) => Self::Known {
                identity,
                uri,
                proof,
            },
            Err(error) => Self::Stranger(error.to_string().into()),
        }
    }

    /// Whether the caller has sent a token to this process.
    #[doc(hidden)]
    #[must_use]
    pub fn has_token(&self) -> bool {
        matches!(
            self,
            Self::Known {
                proof: Proof::Token { .. },
                ..
            }
        )
    }

    /// The caller with this `certificate`, at a process of `cluster`.
    pub(crate) fn new(certificate: Option<&CertificateDer<'_>>, cluster: &str) -> Self {
        let Some(certificate) = certificate else {
            return Self::Anonymous;
        };
        let identity = match Identity::of(certificate) {
            Ok(identity) => identity,
            Err(error) => return Self::Stranger(error.to_string().into()),
        };
        if !identity.is_in(cluster) {
            let why = format!("{identity} belongs to another cluster, this process to {cluster}");
            return Self::Stranger(why.into());
        }
        match Serial::of(certificate) {
            Some(serial) => Self::known(identity, Proof::Certificate(serial)),
            None => Self::Stranger("the certificate has no usable serial number".into()),
        }
    }
}

/// What TCP and TLS connections have in common.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// A connection. If it is encrypted, it ends when the certificate at its other end is no longer accepted.
pub struct Stream {
    io: Box<dyn Io>,
    caller: Caller,
    trust: Option<Trust>,
}

impl Stream {
    pub(crate) fn clear_text(io: impl Io + 'static) -> Self {
        Self {
            io: Box::new(io),
            caller: Caller::ClearText,
            trust: None,
        }
    }

    /// An encrypted connection with `caller`, whose certificate is in `trust`.
    pub(crate) fn encrypted(io: impl Io + 'static, caller: Caller, trust: Option<Trust>) -> Self {
        Self {
            io: Box::new(io),
            caller,
            trust,
        }
    }

    /// Who has opened the connection.
    #[must_use]
    pub fn caller(&self) -> &Caller {
        &self.caller
    }
}

impl Connected for Stream {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        self.caller.clone()
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        let read = Pin::new(&mut self.io).poll_read(context, buffer);
        let Some(trust) = &mut self.trust else {
            return read;
        };
        if let Err(error) = trust.check_read() {
            buffer.set_filled(filled);
            return Poll::Ready(Err(error));
        }
        if read.is_pending()
            && let Poll::Ready(error) = trust.poll_lost(context)
        {
            // The caller connects again, with its new certificate.
            return Poll::Ready(Err(error));
        }
        read
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}
