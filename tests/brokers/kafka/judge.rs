//! Kafka's own Java clients, which change a cluster and say what its topics contain. One JVM runs `Judge.java`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context as _, bail};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout};
use tokio::sync::Mutex;
use triumvir_testkit::Kafka;
use triumvir_tests::{path, wait};

/// The directory with the jars of Kafka.
pub(crate) fn jars() -> PathBuf {
    path("target/jars/kafka")
}

/// The running program. It ends when this is dropped.
pub(crate) struct Judge {
    _process: Child,
    pipes: Mutex<(ChildStdin, Lines<BufReader<ChildStdout>>)>,
}

/// A consumer's `isolation.level`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Isolation {
    Committed,
    Uncommitted,
}

/// A message as a consumer gets it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Consumed {
    pub(crate) partition: u32,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: BTreeMap<String, Vec<u8>>,
}

impl Consumed {
    /// The header `triumvir_id`, and the value as text.
    pub(crate) fn stored(&self) -> (String, String) {
        let text = |bytes: Option<&Vec<u8>>| {
            String::from_utf8_lossy(bytes.map_or(&[], Vec::as_slice)).into_owned()
        };
        (
            text(self.headers.get("triumvir_id")),
            text(self.value.as_ref()),
        )
    }
}

impl Judge {
    /// Does not wait for the JVM, nor for the broker.
    pub(crate) fn start(broker: SocketAddr) -> anyhow::Result<Self> {
        let mut java = Kafka::java(&jars())?;
        java.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=error")
            .arg(path("tests/brokers/kafka/Judge.java"))
            .arg(broker.to_string());
        java.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = java.kill_on_drop(true).spawn()?;
        let requests = process.stdin.take().context("stdin")?;
        let answers = BufReader::new(process.stdout.take().context("stdout")?);
        Ok(Self {
            _process: process,
            pipes: Mutex::new((requests, answers.lines())),
        })
    }

    /// Any request that `Judge.java` knows.
    pub(crate) async fn ask(&self, request: Value) -> anyhow::Result<Value> {
        let (requests, answers) = &mut *self.pipes.lock().await;
        let line = format!("{request}\n");
        requests.write_all(line.as_bytes()).await?;
        let answer = answers.next_line().await?.context("the judge has ended")?;
        let mut answer: Value = serde_json::from_str(&answer)?;
        match answer.get("error") {
            Some(error) => bail!("{request}: {error}"),
            None => Ok(answer["ok"].take()),
        }
    }

    /// Repeats a request until its answer is as wanted. A broker learns of a change after the controller has confirmed it.
    pub(crate) async fn wait_answer(
        &self,
        request: Value,
        is_wanted: impl Fn(&Value) -> bool,
    ) -> anyhow::Result<Value> {
        wait(&format!("another answer to {request}"), async || {
            Ok(match self.ask(request.clone()).await {
                Ok(answer) if is_wanted(&answer) => Ok(answer),
                other => Err(other),
            })
        })
        .await
    }

    /// Creates a topic with these configs, and waits until the broker knows it.
    pub(crate) async fn create(
        &self,
        topic: &str,
        partitions: u32,
        configs: &[(&str, &str)],
    ) -> anyhow::Result<()> {
        let configs = BTreeMap::from_iter(configs.iter().copied());
        let request =
            json!({"do": "create", "topic": topic, "partitions": partitions, "configs": configs});
        self.ask(request).await?;
        let leaders = json!({"do": "leaders", "topic": topic});
        self.wait_answer(leaders, |_| true).await.map(drop)
    }

    /// Deletes a topic, and waits until the broker knows that.
    pub(crate) async fn delete(&self, topic: &str) -> anyhow::Result<()> {
        self.ask(json!({"do": "delete", "topic": topic})).await?;
        let is_gone = |all: &Value| {
            all.as_array()
                .is_some_and(|all| !all.contains(&topic.into()))
        };
        let topics = json!({"do": "topics"});
        self.wait_answer(topics, is_gone).await.map(drop)
    }

    /// Changes a config of a topic, and waits until the broker knows that.
    pub(crate) async fn alter(&self, topic: &str, name: &str, value: &str) -> anyhow::Result<()> {
        let request = |what| json!({"do": what, "topic": topic, "name": name, "value": value});
        self.ask(request("alter")).await?;
        let is_set = |found: &Value| found == value;
        self.wait_answer(request("config"), is_set).await.map(drop)
    }

    /// Gives or takes a right, such as `["write", "topic", "orders"]`, and waits until the broker knows that. The name of
    /// the resource is a prefix.
    pub(crate) async fn allow(
        &self,
        user: &str,
        [operation, kind, prefix]: [&str; 3],
        is_allowed: bool,
    ) -> anyhow::Result<()> {
        let request = |what| json!({"do": what, "user": user, "operation": operation, "type": kind, "prefix": prefix});
        self.ask(request(if is_allowed { "allow" } else { "revoke" }))
            .await?;
        let is_set = |count: &Value| *count == u32::from(is_allowed);
        self.wait_answer(request("acls"), is_set).await.map(drop)
    }

    /// Publishes a message. Returns the partition that Java's producer has chosen.
    pub(crate) async fn produce(
        &self,
        topic: &str,
        key: &[u8],
        value: &[u8],
    ) -> anyhow::Result<u32> {
        let request =
            json!({"do": "produce", "topic": topic, "key": hex(key), "value": hex(value)});
        Ok(serde_json::from_value(self.ask(request).await?)?)
    }

    /// All messages of a topic that a consumer gets now, by partition and offset.
    pub(crate) async fn read(
        &self,
        topic: &str,
        isolation: Isolation,
    ) -> anyhow::Result<Vec<Consumed>> {
        type Hex = Option<String>;
        let isolation = match isolation {
            Isolation::Committed => "read_committed",
            Isolation::Uncommitted => "read_uncommitted",
        };
        let request = json!({"do": "read", "topic": topic, "isolation": isolation});
        let found: Vec<(u32, Hex, Hex, BTreeMap<String, String>)> =
            serde_json::from_value(self.ask(request).await?)?;
        let consumed = |(partition, key, value, headers): (u32, Hex, Hex, BTreeMap<_, String>)| {
            let headers = headers.into_iter();
            Consumed {
                partition,
                key: key.as_deref().map(bytes),
                value: value.as_deref().map(bytes),
                headers: headers.map(|(name, value)| (name, bytes(&value))).collect(),
            }
        };
        let mut found: Vec<_> = found.into_iter().map(consumed).collect();
        found.sort_by_key(|one| one.partition);
        Ok(found)
    }

    /// Waits until a `read_committed` consumer gets exactly these ids and values, in this order.
    pub(crate) async fn wait_stored(
        &self,
        topic: &str,
        wanted: &[(String, String)],
    ) -> anyhow::Result<()> {
        wait(&format!("{topic} to have {wanted:?}"), async || {
            let found = self.read(topic, Isolation::Committed).await;
            let found = found.map(|found| Vec::from_iter(found.iter().map(Consumed::stored)));
            Ok(match found {
                Ok(found) if found == wanted => Ok(()),
                other => Err(other),
            })
        })
        .await
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn bytes(hex: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("Java writes hex");
    (0..hex.len()).step_by(2).map(byte).collect()
}
