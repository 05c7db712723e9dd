//! A consumer in Python writes to two databases and publishes, exactly once for each message. `receiving/kills.py` kills it
//! before and after each PREPARE and before the acknowledgement, and then looks at the databases and the broker.

use std::net::SocketAddr;

use anyhow::ensure;
use triumvir_testkit::{ActiveMq, ActiveMqKind, Kafka, Nats, ProcessSlot, RabbitMq};
use triumvir_tests::{Setup, Shop, path, python};

use crate::databases::postgres::example::application;

async fn kill_consumers(broker: &str, address: SocketAddr, url: String) -> anyhow::Result<()> {
    let setup = Setup::new().without_encryption();
    // Only the next delivery ends what a dead consumer has prepared.
    let setup = setup.environment("TRIUMVIR_ORPHAN_AFTER", "1h");
    let mut shop = Shop::open_with(setup.database("events", url)).await?;
    shop.wait_logged("events", "connected to the message broker")
        .await?;

    let line = python("tests/brokers/receiving/kills.py")?;
    let mut kills = application(&shop, &line, ProcessSlot::http_address);
    let modules = ["clients/python/client/src", "docs/examples/python/client"].map(path);
    kills.env("PYTHONPATH", std::env::join_paths(modules)?);
    let output = kills.args([broker, &address.to_string()]).output().await?;
    let report = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {report}", output.status);
    Ok(())
}

/// Proves it for the example packer.py, with confluent-kafka.
#[tokio::test(flavor = "multi_thread")]
async fn each_message_from_kafka_takes_effect_once() -> anyhow::Result<()> {
    let server = Kafka::start(&path("target/jars/kafka")).await?;
    kill_consumers("kafka", server.address(), server.url()).await
}

/// Proves it with nats-py.
#[tokio::test(flavor = "multi_thread")]
async fn each_message_from_nats_takes_effect_once() -> anyhow::Result<()> {
    let server = Nats::start().await?;
    kill_consumers("nats", server.address(), server.url()).await
}

/// Proves it with pika.
#[tokio::test(flavor = "multi_thread")]
async fn each_message_from_rabbitmq_takes_effect_once() -> anyhow::Result<()> {
    let server = RabbitMq::start().await?;
    kill_consumers("rabbitmq", server.address(), server.url()).await
}

/// Proves it with Qpid Proton.
#[tokio::test(flavor = "multi_thread")]
async fn each_message_from_classic_takes_effect_once() -> anyhow::Result<()> {
    with_activemq(ActiveMqKind::Classic).await
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_each_message_from_artemis_takes_effect_once() -> anyhow::Result<()> {
    with_activemq(ActiveMqKind::Artemis).await
}

async fn with_activemq(kind: ActiveMqKind) -> anyhow::Result<()> {
    let jars = path("target/jars").join(kind.name());
    let queues = ("queues", "orders.created,parcels.packed");
    let server = ActiveMq::start_with(kind, &jars, &[queues]).await?;
    kill_consumers("activemq", server.address(), server.url()).await
}
