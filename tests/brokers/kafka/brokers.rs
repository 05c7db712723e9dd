//! A cluster of three brokers, in which partitions change or lose their leader.

use anyhow::Context as _;
use serde_json::{Value, json};
use triumvir_client::publish;
use triumvir_testkit::Kafka;

use super::crashes::BEFORE_COMMIT;
use super::judge::jars;
use super::shop::{ORDERS, Shop};
use crate::brokers::nats::{EVENTS, first_of};

const REPLICATED: [(&str, &str); 5] = [
    ("default.replication.factor", "3"),
    ("offsets.topic.replication.factor", "3"),
    ("transaction.state.log.replication.factor", "3"),
    ("transaction.state.log.min.isr", "2"),
    ("auto.leader.rebalance.enable", "false"),
];

/// Broker 1 is the controller, too, and stays. Returns the brokers 2 and 3.
async fn open() -> anyhow::Result<(Shop, Vec<Kafka>)> {
    let (first, mut others) = (Kafka::start_with(&jars(), &REPLICATED).await?, Vec::new());
    for id in ["2", "3"] {
        let mut other = Kafka::new(&jars())?;
        other.configure(&REPLICATED);
        other.configure(&[
            ("node.id", id),
            ("process.roles", "broker"),
            ("listeners", &format!("PLAINTEXT://{}", other.address())),
            (
                "controller.quorum.voters",
                &format!("1@{}", first.controller()),
            ),
        ]);
        other.format(Kafka::CLUSTER).await?;
        other.restart().await?;
        others.push(other);
    }
    let mut shop = Shop::new(first).await?;
    // With the default timeout of transactions.
    shop.place.truncate(1);
    shop.restart("", &[]).await?;
    shop.check().await?;
    Ok((shop, others))
}

async fn wait_leader(shop: &Shop, topic: &str, leader: i64) -> anyhow::Result<()> {
    let leaders = json!({"do": "leaders", "topic": topic});
    let is_leader = |all: &Value| all[0] == leader;
    shop.judge.wait_answer(leaders, is_leader).await.map(drop)
}

/// Proves: if the leader of a partition is killed while a batch is open, its messages arrive once and in order. And a
/// partition without a leader lets only its topic wait.
#[tokio::test(flavor = "multi_thread")]
async fn soak_leaders_change_while_a_batch_is_open() -> anyhow::Result<()> {
    let (mut shop, mut others) = open().await?;
    for (step, leader) in [("kafka::before-begin", 2), (BEFORE_COMMIT, 3)] {
        let [topic, alone] = ["replicated", "alone"].map(|name| format!("{name}-{leader}"));
        for (topic, replicas) in [
            (&topic, json!([leader, 1, 5 - leader])),
            (&alone, json!([leader])),
        ] {
            let place = json!({"do": "place", "topic": topic, "replicas": {"0": replicas}});
            shop.judge.ask(place).await?;
            wait_leader(&shop, topic, leader).await?;
        }
        shop.judge.alter(&topic, "min.insync.replicas", "2").await?;
        shop.restart(&format!("{step}=1*return(stop)"), &[]).await?;
        let asked = shop.begin((1..=100).map(|number| publish(&topic, number.to_string())));
        shop.system.cluster.wait_stopped(&shop.adapter).await?;
        let server = &mut others[usize::try_from(leader)? - 2];
        server.kill().await?;
        shop.system.cluster.resume(&shop.adapter)?;
        let txn = asked.await??;
        let wanted =
            (1..=100).map(|number| (format!("{txn}/{EVENTS}/{number}"), number.to_string()));
        let mut wanted: Vec<_> = wanted.collect();
        wanted.push(first_of(
            shop.publish(publish(&topic, "next")).await?,
            "next",
        ));
        wait_leader(&shop, &topic, 1).await?;
        shop.drain().await?;
        shop.judge
            .wait_stored(&topic, &wanted)
            .await
            .context(step)?;

        wait_leader(&shop, &alone, -1).await?;
        let waits = shop.publish(publish(&alone, "waits")).await?;
        shop.order("goes on").await?;
        shop.judge.wait_stored(ORDERS, &shop.wanted).await?;
        shop.system.wait_listed(EVENTS, "has no leader").await?;
        server.restart().await?;
        shop.judge
            .wait_stored(&alone, &[first_of(waits, "waits")])
            .await?;
        shop.check().await?;
    }
    Ok(())
}
