//! A receiver of webhooks. The test gives each answer.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{Instant, timeout};
use triumvir_tests::{DEADLINE, path};

/// Uses the library of the specification's authors.
const VERIFY: &str = "import json, sys, standardwebhooks
standardwebhooks.Webhook(sys.argv[1]).verify(sys.argv[2], json.loads(sys.argv[3]), json_parse=False)";

pub(crate) struct Receiver {
    pub(crate) address: SocketAddr,
    requests: UnboundedReceiver<Request>,
}

#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) arrived: Instant,
    /// Such as `POST / HTTP/1.1`.
    pub(crate) line: String,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
    stream: BufReader<TcpStream>,
}

impl Receiver {
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (address, (sender, requests)) = (listener.local_addr()?, unbounded_channel());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let sender = sender.clone();
                tokio::spawn(async move {
                    if let Ok(request) = Request::read(stream).await {
                        drop(sender.send(request));
                    }
                });
            }
        });
        Ok(Self { address, requests })
    }

    pub(crate) async fn next(&mut self) -> anyhow::Result<Request> {
        let request = timeout(DEADLINE, self.requests.recv()).await?;
        request.context("the receiver has ended")
    }

    /// The next request must have this body.
    pub(crate) async fn expect(&mut self, body: &str) -> anyhow::Result<Request> {
        let request = self.next().await.context(body.to_owned())?;
        let found = String::from_utf8_lossy(&request.body);
        ensure!(found == body, "{found} instead of {body}");
        Ok(request)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.requests.is_empty()
    }
}

impl Request {
    async fn read(stream: TcpStream) -> anyhow::Result<Self> {
        let (mut stream, mut line) = (BufReader::new(stream), String::new());
        stream.read_line(&mut line).await?;
        let mut headers = BTreeMap::new();
        loop {
            let mut header = String::new();
            stream.read_line(&mut header).await?;
            let Some((name, value)) = header.trim_end().split_once(": ") else {
                break;
            };
            headers.insert(name.to_owned(), value.to_owned());
        }
        let length: &String = headers.get("content-length").context("no length")?;
        let mut body = vec![0; length.parse()?];
        stream.read_exact(&mut body).await?;
        Ok(Self {
            arrived: Instant::now(),
            line: line.trim_end().to_owned(),
            headers,
            body,
            stream,
        })
    }

    /// `head` is the status, and perhaps further lines with headers.
    pub(crate) async fn answer(mut self, head: &str) -> anyhow::Result<()> {
        let answer = format!("HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
        Ok(self.stream.write_all(answer.as_bytes()).await?)
    }

    pub(crate) async fn is_signed_with(&self, secret: &str) -> anyhow::Result<bool> {
        let headers = serde_json::to_string(&self.headers)?;
        let mut python = Command::new(path("target/python/bin/python"));
        python.args(["-c", VERIFY, secret, str::from_utf8(&self.body)?, &headers]);
        let output = python.output().await?;
        let is_wrong = String::from_utf8_lossy(&output.stderr).contains("No matching signature");
        ensure!(output.status.success() || is_wrong, "{output:?}");
        Ok(!is_wrong)
    }
}
