//! A TCP proxy in front of the database server, which holds a one-phase commit back.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use triumvir::TxnId;

use crate::libraries::{is_mysql, url};

#[derive(Clone)]
pub(crate) struct Proxy(Arc<Shared>);

struct Shared {
    own: String,
    server: String,
    trap: Mutex<Option<oneshot::Sender<Held>>>,
    is_down: AtomicBool,
    has_seen_table: AtomicBool,
}

/// The statements with a marker and its commit, which the server has not got. Dropping this cuts both connections.
pub(crate) struct Held {
    client: Option<TcpStream>,
    server: TcpStream,
    sql: String,
    pub(crate) key: TxnId,
}

impl Proxy {
    pub(crate) async fn start() -> Result<Self> {
        let (listener, url) = (TcpListener::bind("127.0.0.1:0").await?, url(""));
        let (_, server) = url
            .trim_end_matches('/')
            .split_once('@')
            .context("no user")?;
        let proxy = Self(Arc::new(Shared {
            own: listener.local_addr()?.to_string(),
            server: server.to_owned(),
            trap: Mutex::default(),
            is_down: AtomicBool::default(),
            has_seen_table: AtomicBool::default(),
        }));
        let shared = proxy.0.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                if !shared.is_down.load(SeqCst) {
                    tokio::spawn(relay(shared.clone(), client));
                }
            }
        });
        Ok(proxy)
    }

    pub(crate) fn url(&self, database: &str) -> String {
        url(database).replace(&self.0.server, &self.0.own)
    }

    /// Holds the next commit back.
    pub(crate) fn trap(&self) -> oneshot::Receiver<Held> {
        let (trap, held) = oneshot::channel();
        *self.0.trap.lock().unwrap() = Some(trap);
        held
    }

    /// Meanwhile, each new connection is closed at once.
    pub(crate) fn set_down(&self, is_down: bool) {
        self.0.is_down.store(is_down, SeqCst);
    }

    /// Whether any statement has named the table `triumvir_commit`.
    pub(crate) fn has_seen_table(&self) -> bool {
        self.0.has_seen_table.load(SeqCst)
    }
}

async fn relay(shared: Arc<Shared>, mut client: TcpStream) -> Result<()> {
    let mut server = TcpStream::connect(&shared.server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut request, mut answer) = (vec![0; 1 << 16], vec![0; 1 << 16]);
    loop {
        let length = tokio::select! {
            length = client.read(&mut request) => length?,
            length = server.read(&mut answer) => match length? {
                0 => return Ok(()),
                length => {
                    client.write_all(&answer[..length]).await?;
                    continue;
                }
            },
        };
        if length == 0 {
            return Ok(());
        }
        let sql = String::from_utf8_lossy(&request[..length]);
        let has_table = sql.contains("triumvir_commit");
        shared.has_seen_table.fetch_or(has_table, SeqCst);
        if has_table && sql.contains("INSERT") && sql.contains(end_of_marker()) {
            let trap = shared.trap.lock().unwrap().take();
            if let Some(trap) = trap {
                // This leaves out the header, and the messages with which a driver closes an earlier statement.
                let first = if is_mysql() { "INSERT" } else { "CLOSE" };
                let sql = &sql[sql.find(first).context("no first statement")?..];
                let (_, key) = sql.split_once("THEN '").context("no key")?;
                let _ = trap.send(Held {
                    client: Some(client),
                    server,
                    sql: sql.trim_end_matches('\0').to_owned(),
                    key: TxnId::from_u128(u128::from_str_radix(&key[..36].replace('-', ""), 16)?),
                });
                return Ok(());
            }
        }
        server.write_all(&request[..length]).await?;
    }
}

fn end_of_marker() -> &'static str {
    if is_mysql() { "; XA END" } else { "; COMMIT" }
}

impl Held {
    /// The server keeps its session.
    pub(crate) fn cut_client(&mut self) {
        self.client = None;
    }

    /// Lets the server insert the marker, and still holds the commit back.
    pub(crate) async fn deliver_marker(&mut self) -> Result<()> {
        let end = self.sql.find(end_of_marker()).context("no commit")?;
        let commit = self.sql.split_off(end);
        self.send().await?;
        self.sql = commit["; ".len()..].to_owned();
        let mut answer = vec![self.server.read_u8().await?];
        while !is_mysql() && !answer.ends_with(b"INSERT 0 1") {
            answer.push(self.server.read_u8().await?);
        }
        Ok(())
    }

    /// Returns when the server has run the statements and ended the session. The client gets no answer.
    pub(crate) async fn deliver(mut self) -> Result<()> {
        self.send().await?;
        let quit = if is_mysql() {
            b"\x01\0\0\0\x01"
        } else {
            b"X\0\0\0\x04"
        };
        self.server.write_all(quit).await?;
        self.server.read_to_end(&mut Vec::new()).await?;
        Ok(())
    }

    async fn send(&mut self) -> Result<()> {
        let (sql, length) = (self.sql.as_bytes(), u32::try_from(self.sql.len())?);
        let message = match is_mysql() {
            true => [&(length + 1).to_le_bytes()[..], &[3], sql].concat(),
            false => [&b"Q"[..], &(length + 5).to_be_bytes(), sql, &[0]].concat(),
        };
        Ok(self.server.write_all(&message).await?)
    }
}
