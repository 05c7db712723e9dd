//! The adapter and the broker are killed while a batch is open, and the evidence about it disappears.

use anyhow::{Context as _, ensure};
use serde_json::json;
use triumvir_client::{Publish, TxnId, payload, publish};

use super::judge::{Isolation, Judge, jars};
use super::shop::{Asked, ORDERS, Shop};
use crate::brokers::nats::{EVENTS, first_of};

const BEFORE_SENT: &str = "messages::before-sent";
pub(super) const BEFORE_COMMIT: &str = "kafka::before-commit";
const AFTER_STORED: &str = "messages::after-stored";

const STEPS: [&str; 5] = [
    "messages::before-batch-forced",
    BEFORE_SENT,
    BEFORE_COMMIT,
    AFTER_STORED,
    "messages::before-confirmed-forced",
];

/// Proves each scenario below.
#[tokio::test(flavor = "multi_thread")]
async fn crashes_lose_and_repeat_nothing() -> anyhow::Result<()> {
    all(&mut super::open(&jars()).await?).await
}

/// Proves: wherever the broker is killed, alone or with the adapter, a consumer gets each message once.
#[tokio::test(flavor = "multi_thread")]
async fn soak_the_broker_is_killed_at_every_step() -> anyhow::Result<()> {
    let mut shop = super::open(&jars()).await?;
    for step in STEPS {
        for with_adapter in [false, true] {
            let killed = the_broker_is_killed(&mut shop, step, with_adapter);
            killed.await.context(step)?;
        }
    }
    Ok(())
}

pub(super) async fn all(shop: &mut Shop) -> anyhow::Result<()> {
    for step in STEPS {
        the_adapter_is_killed(shop, step).await.context(step)?;
    }
    the_topic_replaces_the_receipt(shop)
        .await
        .context("no receipt")?;
    a_repeated_row_proves_no_batch(shop)
        .await
        .context("repeated row")?;
    a_foreign_record_is_passed_over(shop)
        .await
        .context("foreign record")?;
    without_evidence_an_operator_decides(shop)
        .await
        .context("no evidence")?;
    at_least_once_repeats_a_batch(shop)
        .await
        .context("at least once")?;
    the_broker_is_killed(shop, BEFORE_COMMIT, false)
        .await
        .context("broker")?;
    another_cluster_is_not_asked(shop)
        .await
        .context("another cluster")
}

/// Commits a message, and lets the adapter die at a step of publishing it. The commit may wait for the next start.
async fn die(
    shop: &mut Shop,
    step: &str,
    flags: &[&str],
    message: Publish,
) -> anyhow::Result<Asked> {
    shop.drain().await?;
    shop.restart(&format!("{step}=return(kill)"), flags).await?;
    let asked = shop.begin([message]);
    shop.system.wait_killed(&shop.adapter).await?;
    Ok(asked)
}

/// Only a consumer that reads uncommitted messages gets one twice.
async fn the_adapter_is_killed(shop: &mut Shop, step: &str) -> anyhow::Result<()> {
    let asked = die(shop, step, &[], publish(ORDERS, step)).await?;
    shop.restart("", &[]).await?;
    shop.ordered(asked, step).await?;
    shop.check().await?;
    let count = shop.count(step, Isolation::Uncommitted).await?;
    let is_repeated = step == BEFORE_COMMIT;
    ensure!(count == 1 + usize::from(is_repeated), "{count} times");
    Ok(())
}

/// The adapter finds its message in the topic, or sees that it is not there: also in one that is compacted.
async fn the_topic_replaces_the_receipt(shop: &mut Shop) -> anyhow::Result<()> {
    shop.judge
        .create("compacted", 1, &[("cleanup.policy", "compact")])
        .await?;
    let mut wanted = Vec::new();
    for step in [AFTER_STORED, BEFORE_SENT] {
        let asked = die(shop, step, &[], publish("compacted", step).key(step)).await?;
        shop.delete_receipts().await?;
        shop.restart("", &[]).await?;
        wanted.push(first_of(asked.await??, step));
    }
    shop.check().await?;
    shop.judge.wait_stored("compacted", &wanted).await
}

/// The search of a topic meets the id of an outbox's row, from an earlier delivery. The rest of the batch must not be lost.
async fn a_repeated_row_proves_no_batch(shop: &mut Shop) -> anyhow::Result<()> {
    shop.judge.create("rows", 1, &[]).await?;
    let txn = shop.publish(publish("rows", "first")).await?;
    let mut wanted = vec![first_of(txn, "first")];
    for (step, numbers) in [(AFTER_STORED, &["1"][..]), (BEFORE_SENT, &["1", "2"][..])] {
        let (mut rows, mut messages) = (Vec::new(), Vec::new());
        for number in numbers {
            let row = format!("00000000-0000-8000-8000-00000000000{number}");
            wanted.push((format!("{row}/{EVENTS}/1"), (*number).to_owned()));
            rows.push(json!([row, 1]));
            messages.push(json!({"to": "rows", "data": number}));
        }
        let part = json!({"batch": true, "rows": rows, "publish": messages}).to_string();
        shop.drain().await?;
        shop.restart(&format!("{step}=return(kill)"), &[]).await?;
        let batch = shop.system.client.transaction().at(EVENTS, payload(part));
        let asked = tokio::spawn(batch.commit());
        shop.system.wait_killed(&shop.adapter).await?;
        shop.delete_receipts().await?;
        shop.restart("", &[]).await?;
        asked.await??;
    }
    shop.check().await?;
    shop.judge.wait_stored("rows", &wanted).await
}

/// The search of a topic meets a record whose header the client library cannot read.
async fn a_foreign_record_is_passed_over(shop: &mut Shop) -> anyhow::Result<()> {
    shop.judge.create("shared", 1, &[]).await?;
    let asked = die(shop, BEFORE_SENT, &[], publish("shared", "own")).await?;
    shop.delete_receipts().await?;
    super::foreign::produce(shop.server.address(), "shared").await?;
    shop.restart("", &[]).await?;
    asked.await??;
    shop.check().await?;
    let found = shop.judge.read("shared", Isolation::Uncommitted).await?;
    ensure!(found.len() == 2, "{} records", found.len());
    Ok(())
}

/// Starts the adapter, and waits until it asks an operator.
async fn wait_doubt(shop: &mut Shop, asked: Asked, why: &str) -> anyhow::Result<TxnId> {
    shop.restart("", &[]).await?;
    shop.system.wait_listed(EVENTS, why).await?;
    asked.await?
}

async fn without_evidence_an_operator_decides(shop: &mut Shop) -> anyhow::Result<()> {
    let asked = die(shop, BEFORE_SENT, &[], publish("compacted", "own").key("k")).await?;
    shop.delete_receipts().await?;
    shop.judge.produce("compacted", b"k", b"later").await?;
    let txn = wait_doubt(shop, asked, "compaction may have removed").await?;
    shop.settle(txn, "aborted").await?;

    shop.judge.create("expired", 1, &[]).await?;
    let asked = die(shop, AFTER_STORED, &[], publish("expired", "stored")).await?;
    shop.delete_receipts().await?;
    shop.judge
        .ask(json!({"do": "truncate", "topic": "expired"}))
        .await?;
    let txn = wait_doubt(shop, asked, "have been deleted").await?;
    shop.settle(txn, "aborted").await?;
    shop.check().await
}

/// There is no Kafka transaction: the message is visible although the adapter dies before the commit.
async fn at_least_once_repeats_a_batch(shop: &mut Shop) -> anyhow::Result<()> {
    let flags = ["--at-least-once"];
    let asked = die(shop, BEFORE_COMMIT, &flags, publish(ORDERS, "twice")).await?;
    shop.restart("", &flags).await?;
    shop.ordered(asked, "twice").await?;
    shop.wanted.extend(shop.wanted.last().cloned());
    shop.check().await
}

/// Orders go on while it is down.
async fn the_broker_is_killed(
    shop: &mut Shop,
    step: &str,
    with_adapter: bool,
) -> anyhow::Result<()> {
    shop.restart(&format!("{step}=1*return(stop)"), &[]).await?;
    let asked = shop.begin([publish(ORDERS, step)]);
    shop.system.cluster.wait_stopped(&shop.adapter).await?;
    shop.server.kill().await?;
    match with_adapter {
        true => shop.start("", &[]).await?,
        false => shop.system.cluster.resume(&shop.adapter)?,
    }
    shop.ordered(asked, step).await?;
    shop.system.cluster.wait_ready().await?;
    shop.order("while it is down").await?;
    shop.server.restart().await?;
    shop.check().await
}

/// The batch has two transactions. The operator names one, and both are published.
async fn another_cluster_is_not_asked(shop: &mut Shop) -> anyhow::Result<()> {
    shop.wanted.clear();
    shop.server.pause()?;
    shop.start(&format!("{BEFORE_SENT}=return(kill)"), &[])
        .await?;
    shop.system.cluster.wait_ready().await?;
    let one = shop.publish(publish(ORDERS, "one")).await?;
    shop.wanted.push(first_of(one, "one"));
    let two = shop.publish(publish(ORDERS, "two")).await?;
    shop.wanted.push(first_of(two, "two"));
    shop.system.wait_listed(EVENTS, &two.to_string()).await?;
    shop.server.resume()?;
    shop.system.wait_killed(&shop.adapter).await?;
    shop.server.kill().await?;
    shop.server.format("AnotherTestClusterAAAA").await?;
    shop.server.restart().await?;
    // A client of the first cluster would not go on with this one.
    shop.judge = Judge::start(shop.server.address())?;
    shop.judge.create(ORDERS, 1, &[]).await?;
    shop.restart("", &[]).await?;
    shop.system
        .wait_listed(EVENTS, "a batch of 2 messages")
        .await?;
    shop.system
        .wait_listed(EVENTS, "AnotherTestCluster")
        .await?;
    shop.order("three").await?;
    ensure!(
        shop.judge
            .read(ORDERS, Isolation::Uncommitted)
            .await?
            .is_empty()
    );
    shop.settle(one, "committed").await?;
    shop.check().await
}
