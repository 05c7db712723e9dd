//! What the drivers on tokio-postgres share.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use anyhow::Context as _;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::CancelToken;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

use super::Session;

/// Whether the process id from the login is the server's. A pooler makes one up.
pub(super) async fn is_direct(
    token: CancelToken,
    session: &mut dyn Session,
) -> anyhow::Result<bool> {
    // tokio-postgres shows the id only in a CancelRequest, which ends with the id and a key. This one goes nowhere.
    let mut request = Vec::new();
    let recorder = Recorder(&mut request);
    token.cancel_query_raw(recorder, Unencrypted).await?;
    let &[a, b, c, d, _, _, _, _] = request.last_chunk().context("no CancelRequest")?;
    let found = session.query("SELECT pg_backend_pid()::text").await?;
    Ok(found == Some(i32::from_be_bytes([a, b, c, d]).to_string()))
}

/// A stream that agrees to TLS, which `sslmode=require` insists on, and keeps what is written to it.
struct Recorder<'a>(&'a mut Vec<u8>);

impl AsyncRead for Recorder<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context,
        answer: &mut ReadBuf,
    ) -> Poll<io::Result<()>> {
        answer.put_slice(b"S");
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Recorder<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut Context,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(io::Write::write(&mut self.0, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl TlsStream for Recorder<'_> {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

struct Unencrypted;

impl<'a> TlsConnect<Recorder<'a>> for Unencrypted {
    type Stream = Recorder<'a>;
    type Error = Infallible;
    type Future = Ready<Result<Recorder<'a>, Infallible>>;

    fn connect(self, stream: Recorder<'a>) -> Self::Future {
        ready(Ok(stream))
    }
}
