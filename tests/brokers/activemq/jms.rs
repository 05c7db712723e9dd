//! The broker's own JMS client judges what has arrived: OpenWire for Classic, Core for Artemis.

use std::collections::BTreeMap;
use std::process::Stdio;

use anyhow::Context as _;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout};
use tokio::sync::Mutex;
use tokio::time::timeout;
use triumvir_testkit::{ActiveMq, ActiveMqKind};
use triumvir_tests::{DEADLINE, wait};

/// A message as JMS shows it: its properties, some headers such as `JMSMessageID`, and its content in `TextMessage`, or
/// as hexadecimal digits in `BytesMessage`.
pub(crate) type Received = BTreeMap<String, String>;

/// A Java process. It connects anew for each call, so it outlasts restarts of the broker.
pub(crate) struct Jms {
    _process: Child,
    pipes: Mutex<(ChildStdin, Lines<BufReader<ChildStdout>>)>,
}

impl Jms {
    pub(crate) async fn start(broker: &ActiveMq) -> anyhow::Result<Self> {
        let factory = match broker.kind() {
            ActiveMqKind::Classic => "org.apache.activemq.ActiveMQConnectionFactory",
            ActiveMqKind::Artemis => {
                "org.apache.activemq.artemis.jms.client.ActiveMQConnectionFactory"
            }
        };
        let mut java = broker
            .java(&[("Consumer", include_str!("Consumer.java"))])
            .await?;
        java.args(["Consumer", factory, &broker.jms_url()]);
        java.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = java.kill_on_drop(true).spawn()?;
        let input = process.stdin.take().context("no stdin")?;
        let output = BufReader::new(process.stdout.take().context("no stdout")?);
        Ok(Self {
            _process: process,
            pipes: Mutex::new((input, output.lines())),
        })
    }

    /// Consumes what is there now, or a part of it. The first call for `topic://NAME` subscribes.
    pub(crate) async fn take(&self, from: &str) -> anyhow::Result<Vec<Received>> {
        self.ask(&format!("take {from}")).await
    }

    /// Consumes until it has at least `count` messages.
    pub(crate) async fn receive(&self, from: &str, count: usize) -> anyhow::Result<Vec<Received>> {
        let mut all = Vec::new();
        while all.len() < count {
            let waited_for = format!("message {} of {count} in {from}", all.len() + 1);
            let more = wait(&waited_for, async || {
                let more = self.take(from).await?;
                Ok((!more.is_empty()).then_some(more).ok_or("none"))
            });
            all.extend(more.await?);
        }
        Ok(all)
    }

    /// Sends a `TextMessage` of one line.
    pub(crate) async fn send(&self, queue: &str, text: &str) -> anyhow::Result<()> {
        self.ask(&format!("send {queue} {text}")).await.map(drop)
    }

    async fn ask(&self, command: &str) -> anyhow::Result<Vec<Received>> {
        let (input, output) = &mut *self.pipes.lock().await;
        input.write_all(format!("{command}\n").as_bytes()).await?;
        let answer = timeout(DEADLINE, output.next_line()).await??;
        let answer = answer.context("the JMS client has ended")?;
        serde_json::from_str(&answer).with_context(|| format!("{command}: {answer}"))
    }
}
