//! One direction of the network between two replicas: a TCP forwarder that can be cut, and can be slow.

use std::time::Duration;

use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// Forwards connections to `target`. Dropping the link breaks all its connections soon.
pub(crate) struct Link {
    /// Where to connect.
    pub(crate) address: String,
    /// Where connections are forwarded to.
    pub(crate) target: String,
    cut: CancellationToken,
    task: AbortOnDropHandle<()>,
}

impl Link {
    pub(crate) async fn open(target: &str, is_slow: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let cut = CancellationToken::new();
        let task = tokio::spawn(forward(listener, target.to_owned(), is_slow, cut.clone()));
        Self {
            address,
            target: target.to_owned(),
            cut,
            task: AbortOnDropHandle::new(task),
        }
    }

    /// Breaks all connections. Nothing is forwarded after this returns.
    pub(crate) async fn cut(self) {
        self.cut.cancel();
        self.task.await.unwrap();
    }
}

async fn forward(listener: TcpListener, target: String, is_slow: bool, cut: CancellationToken) {
    let mut connections = JoinSet::new();
    while let Some(accepted) = cut.run_until_cancelled(listener.accept()).await {
        let (mut near, _) = accepted.unwrap();
        let target = target.clone();
        connections.spawn(async move {
            if let Ok(mut far) = TcpStream::connect(&target).await {
                let _ = near.set_nodelay(true);
                let _ = far.set_nodelay(true);
                let _ = match is_slow {
                    true => copy_slowly(&mut near, &mut far).await,
                    false => copy_bidirectional(&mut near, &mut far).await.map(drop),
                };
            }
        });
    }
    connections.shutdown().await;
}

/// Sends at most 3.3 MB a second to `far`.
async fn copy_slowly(near: &mut TcpStream, far: &mut TcpStream) -> io::Result<()> {
    let ((mut from_near, mut to_near), (mut from_far, mut to_far)) = (near.split(), far.split());
    let forth = async {
        let mut buffer = vec![0; 16 << 10];
        while let length @ 1.. = from_near.read(&mut buffer).await? {
            to_far.write_all(&buffer[..length]).await?;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    };
    tokio::select! {
        ended = forth => ended,
        ended = io::copy(&mut from_far, &mut to_near) => ended.map(drop),
    }
}
