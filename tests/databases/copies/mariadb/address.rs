//! An address in front of the database. It can move to another server, and delay a packet.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, oneshot};

use crate::databases::mariadb::depot::USER;

pub(super) struct Address {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
}

struct State {
    target: SocketAddr,
    trap: Option<(&'static str, oneshot::Sender<Delayed>)>,
}

/// A packet that has not reached the server yet. Neither end hears of the other until this is dropped.
pub(super) struct Delayed {
    packet: Vec<u8>,
    far: TcpStream,
    _near: TcpStream,
}

impl Address {
    pub(super) async fn of(target: SocketAddr) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("mysql://{USER}@{}/stock", listener.local_addr()?);
        let state = Arc::new(Mutex::new(State { target, trap: None }));
        let shared = state.clone();
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(relay(near, shared.clone()));
            }
        });
        Ok(Self { url, state })
    }

    pub(super) async fn move_to(&self, target: SocketAddr) {
        self.state.lock().await.target = target;
    }

    /// Delays the next packet with these `words`.
    pub(super) async fn delay(&self, words: &'static str) -> oneshot::Receiver<Delayed> {
        let (sender, delayed) = oneshot::channel();
        self.state.lock().await.trap = Some((words, sender));
        delayed
    }
}

impl Delayed {
    /// Delivers the packet. Returns whether its session still answers.
    pub(super) async fn deliver(mut self) -> bool {
        const PING: [u8; 5] = [1, 0, 0, 0, 0x0e];
        let far = &mut self.far;
        // The server may have sent an error before it closed the connection. So ask twice.
        let answered = async {
            for packet in [&self.packet[..], &PING] {
                far.write_all(packet).await?;
                let length = far.read_u32_le().await? & 0xff_ffff;
                far.read_exact(&mut vec![0; length as usize]).await?;
            }
            std::io::Result::Ok(())
        };
        answered.await.is_ok()
    }
}

async fn relay(mut near: TcpStream, state: Arc<Mutex<State>>) -> std::io::Result<()> {
    let target = state.lock().await.target;
    let mut far = TcpStream::connect(target).await?;
    near.set_nodelay(true).and(far.set_nodelay(true))?;
    let (mut sent, mut received) = (vec![0; 1 << 16], vec![0; 1 << 16]);
    loop {
        tokio::select! {
            count = near.read(&mut sent) => {
                let packet = &sent[..count?];
                if packet.is_empty() {
                    return Ok(());
                }
                let has = |words: &str| String::from_utf8_lossy(packet).contains(words);
                let trap = state.lock().await.trap.take_if(|(words, _)| has(words));
                if let Some((_, sender)) = trap {
                    let _ = sender.send(Delayed { packet: packet.to_vec(), far, _near: near });
                    return Ok(());
                }
                far.write_all(packet).await?;
            }
            count = far.read(&mut received) => match count? {
                0 => return Ok(()),
                count => near.write_all(&received[..count]).await?,
            }
        }
    }
}
