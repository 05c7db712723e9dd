//! Kafka and ActiveMQ with the commands that start adapters themselves: `dev`, `conformance` and `chaos`.

use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use triumvir_testkit::{ActiveMqKind, Kafka};
use triumvir_tests::{path, run_for};

use super::activemq;
use super::kafka::judge::{Isolation, Judge, jars};
use crate::databases::hosted::dev::Dev;
use crate::operations::conformance;

const DESTINATION: &str = "orders.created";

/// Prints the texts in the topic `orders.created`.
const TOPIC: &str = "import sys
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
consumer = Consumer({'bootstrap.servers': sys.argv[1], 'group.id': 'chaos', 'enable.partition.eof': True})
consumer.assign([TopicPartition('orders.created', 0, OFFSET_BEGINNING)])
while not (message := consumer.poll()).error():
    print(message.value().decode())
assert message.error().code() == KafkaError._PARTITION_EOF, message.error()";

/// Prints the texts in the queue `orders.created`, and leaves them there.
const QUEUE: &str = "import sys
from proton import Timeout, symbol
from proton.reactor import Copy, LinkOption
from proton.utils import BlockingConnection
class Queue(LinkOption):
    def apply(self, link):
        link.source.capabilities.put_object(symbol('queue'))
connection = BlockingConnection(sys.argv[1].replace('activemq:', 'amqp:'), allow_insecure_mechs=True)
receiver = connection.create_receiver('orders.created', credit=10000, options=[Copy(), Queue()])
try:
    while True:
        print(receiver.receive(timeout=5).body)
except Timeout:
    connection.close()";

/// Starts `triumvir dev` with the broker at `url`, and commits a message. It runs until the result is dropped.
async fn publish_with_dev(directory: &Path, url: &str) -> anyhow::Result<Dev> {
    let dev = Dev::start(&directory.join("dev"), url).await?;
    dev.commit_work(&["--publish", DESTINATION, "--data", "hello"])
        .await?;
    Ok(dev)
}

async fn kafka() -> anyhow::Result<(Kafka, Judge)> {
    let server = Kafka::start(&jars()).await?;
    let judge = Judge::start(server.address())?;
    judge.create(DESTINATION, 1, &[]).await?;
    Ok((server, judge))
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_works_in_dev_and_keeps_its_promises() -> anyhow::Result<()> {
    let (directory, (server, judge)) = (tempfile::tempdir()?, kafka().await?);
    let dev = publish_with_dev(directory.path(), &server.url()).await?;
    let read = triumvir_tests::wait("the message", async || {
        let read = judge.read(DESTINATION, Isolation::Committed).await?;
        Ok(read.first().map(|one| one.value.clone()).ok_or("none"))
    });
    ensure!(read.await?.as_deref() == Some(&b"hello"[..]));
    dev.stop().await?;
    conformance::broker("kafka", "KAFKA_SERVERS", &server.address().to_string()).await
}

async fn activemq_works(kind: ActiveMqKind) -> anyhow::Result<()> {
    let (directory, (server, jms)) = (tempfile::tempdir()?, activemq::broker(kind, &[]).await?);
    let dev = publish_with_dev(directory.path(), &server.url()).await?;
    let received = jms.receive(DESTINATION, 1).await?;
    ensure!(
        received[0].values().any(|text| text == "hello"),
        "{received:?}"
    );
    dev.stop().await?;
    conformance::broker(
        "activemq",
        "AMQP_URL",
        &server.url().replace("activemq:", "amqp:"),
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn classic_works_in_dev_and_keeps_its_promises() -> anyhow::Result<()> {
    activemq_works(ActiveMqKind::Classic).await
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_artemis_works_in_dev_and_keeps_its_promises() -> anyhow::Result<()> {
    activemq_works(ActiveMqKind::Artemis).await
}

/// Proves: under random faults, each of the three brokers gets the message of each committed transaction exactly once.
#[tokio::test(flavor = "multi_thread")]
async fn soak_chaos_finds_each_message_once() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let (kafka, _) = kafka().await?;
    let (classic, _) = activemq::broker(ActiveMqKind::Classic, &[]).await?;
    let (artemis, _) = activemq::broker(ActiveMqKind::Artemis, &[]).await?;
    let report = directory.path().join("chaos");
    let mut line = format!(
        "chaos --local --for 60s --rate 30 --folder {}",
        report.display()
    );
    for (name, url, program, server) in [
        ("kafka", kafka.url(), TOPIC, kafka.address().to_string()),
        ("classic", classic.url(), QUEUE, classic.url()),
        ("artemis", artemis.url(), QUEUE, artemis.url()),
    ] {
        let (list, file) = (
            directory.path().join(format!("list-{name}.py")),
            directory.path().join(name),
        );
        std::fs::write(&list, program)?;
        let list = format!(
            "{} {} {server}",
            path("target/python/bin/python").display(),
            list.display()
        );
        let add = format!(r#"{{"publish":[{{"to":"{DESTINATION}","data":"{{txn}}"}}]}}"#);
        std::fs::write(
            &file,
            format!("once = true\nadd = '{add}'\nlist = '{list}'\n"),
        )?;
        line += &format!(
            " --participant {name}={url} --other {name}={}",
            file.display()
        );
    }
    let output = run_for(
        Duration::from_secs(500),
        &line.split(' ').collect::<Vec<_>>(),
    )
    .await?;
    ensure!(output.status == Some(0), "{output:?}");
    let verdict: serde_json::Value = serde_json::from_str(&output.stdout)?;
    ensure!(
        verdict["counts"]["committed"].as_u64() > Some(50),
        "{verdict}"
    );
    Ok(())
}

/// Proves: `--dump-config` of no participant prints a password, wherever a setting has it. It prints a URL without one.
#[tokio::test]
async fn the_settings_are_dumped_without_passwords() -> anyhow::Result<()> {
    for (kind, flag, value) in [
        ("postgres", "--url", "postgres://app:hunter2@db/orders"),
        ("postgres", "--url", "postgres://db/orders?password=hunter2"),
        ("postgres", "--url", "host=db password=hunter2"),
        ("postgres", "--replication-url", "postgres://app:hunter2@db"),
        ("mariadb", "--url", "mysql://app:hunter2@db/orders"),
        ("nats", "--url", "nats://one,nats://hunter2@two"),
        ("nats", "--journal", "postgres://app:hunter2@db"),
        ("rabbitmq", "--url", "amqp://app:hunter2@mq"),
        ("activemq", "--url", "failover:(amqp://app:hunter2@mq)"),
        ("kafka", "--url", "kafka://app:hunter2@mq"),
        ("redis", "--url", "redis://:hunter2@cache"),
        ("webhook", "--url", "chat=https://chat/hunter2"),
        ("webhook", "--secret", "whsec_hunter2"),
        ("service", "--url", "https://app:hunter2@pay/"),
        ("service", "--url", "https://pay/?token=hunter2"),
        ("service", "--secret", "whsec_hunter2"),
        ("postgres", "--url", "postgres://app@db:5432/orders"),
    ] {
        let line = [
            "participant",
            kind,
            "--name",
            "a",
            flag,
            value,
            "--dump-config",
        ];
        let dumped = triumvir_tests::run(&line).await?;
        let shown = if value.contains("hunter2") {
            "(not shown)"
        } else {
            value
        };
        ensure!(dumped.stdout.contains(shown), "{dumped:?}");
        ensure!(!format!("{dumped:?}").contains("hunter2"), "{dumped:?}");
    }
    Ok(())
}
