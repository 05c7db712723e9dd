//! Stalls connections during a simulated partition, see [`triumvir_faults::network`].

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep_until};
use triumvir_faults::network::{Direction, cut_until};

/// A connection to the process at `address`. While a partition cuts a direction, its reads or writes wait, as
/// if all packets were lost.
pub(crate) struct Partitionable<S> {
    stream: S,
    address: String,
    reads: Stall,
    writes: Stall,
}

/// Ends with the partition. `None` if nothing waits for that.
type Stall = Option<Pin<Box<Sleep>>>;

impl<S> Partitionable<S> {
    pub(crate) fn new(stream: S, address: &str) -> Self {
        Self {
            stream,
            address: address.to_owned(),
            reads: None,
            writes: None,
        }
    }
}

/// Ready when no partition cuts this direction.
fn poll_healed(
    stall: &mut Stall,
    address: &str,
    direction: Direction,
    context: &mut Context<'_>,
) -> Poll<()> {
    loop {
        if let Some(healed) = stall {
            ready!(healed.as_mut().poll(context));
            *stall = None;
        }
        match cut_until(address, direction) {
            None => return Poll::Ready(()),
            Some(until) => *stall = Some(Box::pin(sleep_until(until.into()))),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Partitionable<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let incoming = Direction::Incoming;
        ready!(poll_healed(
            &mut this.reads,
            &this.address,
            incoming,
            context
        ));
        Pin::new(&mut this.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> Partitionable<S> {
    /// The stream, as soon as it can be written.
    fn poll_writable(&mut self, context: &mut Context<'_>) -> Poll<Pin<&mut S>> {
        let outgoing = Direction::Outgoing;
        ready!(poll_healed(
            &mut self.writes,
            &self.address,
            outgoing,
            context
        ));
        Poll::Ready(Pin::new(&mut self.stream))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Partitionable<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_writable(context)).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_writable(context)).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_writable(context)).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_writable(context)).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
    use tokio::time::timeout;
    use triumvir_faults::network::{Partition, begin};

    use super::*;

    const SHORT: Duration = Duration::from_millis(50);

    #[tokio::test]
    async fn data_waits_in_the_cut_direction_until_the_partition_ends() {
        let (mut peer, stream) = duplex(64);
        let mut stream = Partitionable::new(stream, "a:1");
        let partition = Partition {
            peers: vec!["a:1".to_owned()],
            only: Some(Direction::Incoming),
        };
        // The first read must end within this time, also on a slow machine.
        begin(partition, Duration::from_secs(5));
        stream.write_all(b"x").await.unwrap();
        assert_eq!(peer.read_u8().await.unwrap(), b'x');
        peer.write_all(b"y").await.unwrap();
        assert!(timeout(SHORT, stream.read_u8()).await.is_err());
        assert_eq!(stream.read_u8().await.unwrap(), b'y');
    }
}
