//! Idle timeouts for the connections that a server accepts.
//!
//! Without these timeouts, a peer that sends nothing could keep a connection open for ever. HTTP/2
//! has a keepalive, but it works only after the client has sent its preface.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};
use tonic::transport::server::Connected;

/// The length of the connection preface of HTTP/2: RFC 9113, section 3.4.
const PREFACE_BYTES: usize = 24;
/// How long a client may take to send the preface.
const PREFACE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an HTTP/1 client may neither send nor receive anything, by default. This is longer than the usual pause
/// between two requests for metrics.
pub const HTTP_IDLE_TIMEOUT: Duration = Duration::from_secs(90);

/// An accepted connection with an idle timeout. Once the peer was silent for too long, reads and
/// writes that would wait fail with [`io::ErrorKind::TimedOut`]. Needs a tokio runtime with
/// time enabled.
#[derive(Debug)]
pub struct Connection<S> {
    stream: S,
    timer: Timer,
}

#[derive(Debug)]
enum Timer {
    /// HTTP/2: the peer must send `left` more bytes before `until`.
    Preface { left: usize, until: Pin<Box<Sleep>> },
    /// HTTP/1: the peer must send or receive something before `until`. If it has, `active` is the
    /// last time, and the next poll restarts the timer from there.
    Idle {
        timeout: Duration,
        active: Option<Instant>,
        until: Pin<Box<Sleep>>,
    },
    /// HTTP/2 after the preface: the keepalive of HTTP/2 detects a dead peer.
    Off,
}

impl<S> Connection<S> {
    /// A connection for HTTP/2. The client must send the preface within ten seconds. The server
    /// must enable the keepalive of HTTP/2 for the time after that.
    pub fn http2(stream: S) -> Self {
        let left = PREFACE_BYTES;
        let until = Box::pin(sleep(PREFACE_TIMEOUT));
        Self {
            stream,
            timer: Timer::Preface { left, until },
        }
    }

    /// A connection for HTTP/1. Every 90 seconds, the client must send something, or read some of
    /// its answer. An endless answer must therefore contain something at least as often.
    pub fn http1(stream: S) -> Self {
        let timer = Timer::idle(HTTP_IDLE_TIMEOUT);
        Self { stream, timer }
    }

    /// Closes the connection when the peer has neither sent nor read anything for `timeout`.
    #[must_use]
    pub fn with_idle_timeout(self, timeout: Duration) -> Self {
        let timer = Timer::idle(timeout);
        Self { timer, ..self }
    }
}

impl Timer {
    fn idle(timeout: Duration) -> Self {
        Self::Idle {
            timeout,
            active: None,
            until: Box::pin(sleep(timeout)),
        }
    }

    /// Notes that `bytes` were read.
    fn on_read(&mut self, bytes: usize) {
        match self {
            Self::Preface { left, .. } if *left > bytes => *left -= bytes,
            Self::Preface { .. } => *self = Self::Off,
            Self::Idle { active, .. } => *active = Some(Instant::now()),
            Self::Off => {}
        }
    }

    /// Notes that the peer has taken some bytes.
    fn on_write(&mut self) {
        if let Self::Idle { active, .. } = self {
            *active = Some(Instant::now());
        }
    }

    /// Ready when the peer was silent for too long.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        match self {
            Self::Preface { until, .. } => until.as_mut().poll(context),
            Self::Idle {
                timeout,
                active,
                until,
            } => {
                if let Some(active) = active.take() {
                    until.as_mut().reset(active + *timeout);
                }
                until.as_mut().poll(context)
            }
            Self::Off => Poll::Pending,
        }
    }
}

impl<S> Connection<S> {
    /// Returns `polled`, or an error if `polled` is pending and the timer has expired.
    fn or_timeout<T>(
        &mut self,
        context: &mut Context<'_>,
        polled: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if polled.is_pending() && self.timer.poll(context).is_ready() {
            let error = io::Error::new(io::ErrorKind::TimedOut, "the peer was silent for too long");
            return Poll::Ready(Err(error));
        }
        polled
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Connection<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if let Poll::Ready(Ok(())) = &read {
            self.timer.on_read(buffer.filled().len() - before);
        }
        self.or_timeout(context, read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Connection<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        if matches!(written, Poll::Ready(Ok(1..))) {
            self.timer.on_write();
        }
        self.or_timeout(context, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.or_timeout(context, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let shut = Pin::new(&mut self.stream).poll_shutdown(context);
        self.or_timeout(context, shut)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        if matches!(written, Poll::Ready(Ok(1..))) {
            self.timer.on_write();
        }
        self.or_timeout(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

impl<S: Connected> Connected for Connection<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.stream.connect_info()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
    use tokio::time::advance;

    use super::*;

    /// Reads until an error. Returns its kind and how long it took.
    async fn end<S: AsyncRead + Unpin>(
        connection: &mut Connection<S>,
    ) -> (io::ErrorKind, Duration) {
        let began = Instant::now();
        let mut read = Vec::new();
        let error = connection.read_to_end(&mut read).await.unwrap_err();
        (error.kind(), began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn an_incomplete_preface_times_out() {
        for sent in [0, 1, PREFACE_BYTES - 1] {
            let (mut peer, stream) = duplex(64);
            let mut connection = Connection::http2(stream);
            advance(PREFACE_TIMEOUT / 2).await;
            peer.write_all(&vec![b'x'; sent]).await.unwrap();
            let (kind, after) = end(&mut connection).await;
            assert_eq!(kind, io::ErrorKind::TimedOut);
            assert!(after <= PREFACE_TIMEOUT / 2, "{sent}: {after:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn after_the_preface_there_is_no_timeout() {
        let (mut peer, stream) = duplex(64);
        let mut connection = Connection::http2(stream);
        for byte in [b'x'; PREFACE_BYTES] {
            peer.write_all(&[byte]).await.unwrap();
        }
        let mut preface = [0; PREFACE_BYTES];
        connection.read_exact(&mut preface).await.unwrap();
        let mut more = [0; 1];
        let read = tokio::time::timeout(PREFACE_TIMEOUT * 100, connection.read(&mut more));
        assert!(read.await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_does_not_read_its_answer_times_out() {
        let (mut peer, stream) = duplex(64);
        let mut connection = Connection::http1(stream);
        peer.write_all(b"xx").await.unwrap();
        connection.read_u8().await.unwrap();
        // The server reads nothing more before the answer is written.
        let error = connection.write_all(&[b'x'; 65]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        let slices = [IoSlice::new(b"x")];
        let error = connection.write_vectored(&slices).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_reads_an_endless_answer_does_not_time_out() {
        let (mut peer, stream) = duplex(1);
        let mut connection = Connection::http1(stream);
        for _ in 0..10 {
            advance(HTTP_IDLE_TIMEOUT / 2).await;
            connection.write_all(b"x").await.unwrap();
            peer.read_u8().await.unwrap();
        }
        let (kind, _) = end(&mut connection).await;
        assert_eq!(kind, io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn every_read_restarts_the_idle_timer() {
        let (mut peer, stream) = duplex(64);
        let mut connection = Connection::http1(stream);
        for _ in 0..10 {
            advance(HTTP_IDLE_TIMEOUT / 2).await;
            peer.write_all(b"x").await.unwrap();
            connection.read_u8().await.unwrap();
        }
        let (kind, _) = end(&mut connection).await;
        assert_eq!(kind, io::ErrorKind::TimedOut);
    }
}
