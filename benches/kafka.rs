//! Measures the adapter for Kafka with messages of 200 bytes, in alternating pairs. Prints a line of JSON for each pair.

#[expect(dead_code, reason = "only rates are compared")]
mod closed_loop;

use std::io::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use async_nats::jetstream::{self, stream};
use clap::Parser;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::sleep;
use triumvir_client::{Client, publish, put};
use triumvir_testkit::{Cluster, ClusterConfig, Kafka, Nats, ProcessName};

use crate::closed_loop::Times;

const TOPIC: &str = "orders";
const BYTES: usize = 200;
const BACKLOG: usize = 200_000;
const PUBLISHED: &str = "triumvir_messages_published_total";
const WAITING: &str = "triumvir_messages_waiting";

/// Compares commits with a Kafka part with those with a NATS part, and the draining of a backlog with Kafka's own producer.
#[derive(Parser)]
struct Args {
    /// The `triumvir` binary.
    #[arg(long)]
    triumvir: PathBuf,
    /// The directory with the jars of the broker and of its tools.
    #[arg(long)]
    jars: PathBuf,
    #[arg(long, value_delimiter = ',')]
    clients: Vec<usize>,
    #[arg(long)]
    pairs: u32,
    #[command(flatten)]
    times: Times,
}

/// Each of its transactions writes a key, and publishes a message.
struct Application {
    cluster: Client,
    broker: &'static str,
    key: String,
}

impl closed_loop::Client for Application {
    async fn operate(&mut self) -> anyhow::Result<()> {
        let transaction = self
            .cluster
            .transaction()
            .at("store", put(self.key.as_str(), "ordered"));
        let message = publish(TOPIC, "x".repeat(BYTES));
        transaction.at(self.broker, message).commit().await?;
        Ok(())
    }
}

struct Lab {
    args: Args,
    kafka: Kafka,
    cluster: Cluster,
    client: Client,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let (kafka, nats) = tokio::try_join!(Kafka::start(&args.jars), Nats::start())?;
    let stream = stream::Config {
        name: TOPIC.to_owned(),
        subjects: vec![TOPIC.to_owned()],
        ..stream::Config::default()
    };
    let streams = jetstream::new(async_nats::connect(nats.url()).await?);
    streams.create_stream(stream).await?;
    let mut config = ClusterConfig::new(&args.triumvir).with_participants(["store"]);
    config.databases = [
        ("kafka".to_owned(), kafka.url()),
        ("nats".to_owned(), nats.url()),
    ]
    .into();
    let cluster = Cluster::start(config).await?;
    let replicas = cluster
        .addresses()
        .into_iter()
        .map(|address| address.to_string());
    let client = Client::builder()
        .replicas(replicas)
        .credentials(cluster.credentials())
        .build()?;
    let lab = Lab {
        args,
        kafka,
        cluster,
        client,
    };
    let server = lab.kafka.address();
    lab.tool(&format!(
        "TopicCommand --bootstrap-server {server} --create --topic {TOPIC} --partitions 3"
    ))
    .await?;
    // The first pair warms the broker's JVM up.
    for pair in 0..=lab.args.pairs {
        for &clients in &lab.args.clients {
            let rate = |broker| lab.rate(broker, clients);
            let (kafka, nats) = in_turn(pair, rate("kafka"), rate("nats")).await?;
            let line = json!({"clients": clients, "kafka": kafka.0, "nats": nats.0, "ratio": kafka.0 / nats.0, "outbox": kafka.1});
            print(pair, &line)?;
        }
    }
    for pair in 0..=lab.args.pairs {
        let (adapter, producer) = in_turn(pair, lab.drain(), lab.producer()).await?;
        print(
            pair,
            &json!({"backlog": BACKLOG, "adapter": adapter, "producer": producer, "ratio": adapter / producer}),
        )?;
    }
    Ok(())
}

fn print(pair: u32, line: &Value) -> std::io::Result<()> {
    match pair {
        0 => Ok(()),
        _ => writeln!(std::io::stdout(), "{line}"),
    }
}

/// Runs both, the second one first in every other pair.
async fn in_turn<T>(
    pair: u32,
    first: impl Future<Output = anyhow::Result<T>>,
    second: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<(T, T)> {
    if pair.is_multiple_of(2) {
        let second = second.await?;
        return Ok((first.await?, second));
    }
    Ok((first.await?, second.await?))
}

impl Lab {
    /// Commits per second, and the messages in the outbox at the end.
    async fn rate(&self, broker: &'static str, clients: usize) -> anyhow::Result<(f64, f64)> {
        let applications = (0..clients).map(|number| Application {
            cluster: self.client.clone(),
            broker,
            key: number.to_string(),
        });
        let measured = closed_loop::run(applications.collect(), self.args.times).await?;
        let outbox = self.metric(broker, WAITING).await?;
        while self.metric(broker, WAITING).await? > 0.0 {
            sleep(Duration::from_millis(100)).await;
        }
        Ok((measured.per_second, outbox))
    }

    /// Commits a backlog while the broker hangs. Returns the messages per second from its first confirmation on.
    async fn drain(&self) -> anyhow::Result<f64> {
        let before = self.metric("kafka", PUBLISHED).await?;
        self.kafka.pause()?;
        for _ in 0..BACKLOG / 1000 {
            let mut transaction = self.client.transaction();
            for number in 0..1000 {
                transaction = transaction.at(
                    "kafka",
                    publish(TOPIC, "x".repeat(BYTES)).key(number.to_string()),
                );
            }
            transaction.commit().await?;
        }
        self.kafka.resume()?;
        let mut first = None;
        loop {
            sleep(Duration::from_millis(20)).await;
            let published = self.metric("kafka", PUBLISHED).await? - before;
            if published > 0.0 {
                let (began, earlier) = *first.get_or_insert((Instant::now(), published));
                if published >= BACKLOG as f64 {
                    return Ok((published - earlier) / began.elapsed().as_secs_f64());
                }
            }
        }
    }

    /// The messages per second that `ProducerPerformance` reports.
    async fn producer(&self) -> anyhow::Result<f64> {
        let server = self.kafka.address();
        let line = format!(
            "ProducerPerformance --bootstrap-server {server} --topic {TOPIC} --num-records {BACKLOG} --record-size {BYTES} \
             --throughput -1 --transactional-id producer --transaction-duration-ms 100"
        );
        let output = self.tool(&line).await?;
        let summary = output
            .lines()
            .last()
            .and_then(|line| line.split(' ').nth(3));
        Ok(summary.with_context(|| output.clone())?.parse()?)
    }

    /// Runs one of Kafka's tools, in a JVM with the usual settings.
    async fn tool(&self, line: &str) -> anyhow::Result<String> {
        let mut java = Command::new("java");
        java.arg("-cp").arg(self.args.jars.join("*"));
        let output = java
            .args(format!("org.apache.kafka.tools.{line}").split(' '))
            .output()
            .await?;
        ensure!(output.status.success(), "{line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    async fn metric(&self, broker: &str, name: &str) -> anyhow::Result<f64> {
        let metrics = self
            .cluster
            .metrics(&ProcessName::participant(broker))
            .await?;
        Ok(metrics.value(name, &[]).unwrap_or(0.0))
    }
}
