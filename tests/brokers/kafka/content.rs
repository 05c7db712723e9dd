//! What consumers get, and what happens to messages that a topic does not take.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use serde_json::json;
use triumvir_client::{expect, publish, publish_bytes, tombstone};

use super::judge::{Consumed, Isolation, jars};
use super::shop::{ORDERS, Shop};
use crate::brokers::nats::{EVENTS, first_of};

const COMPACT: (&str, &str) = ("cleanup.policy", "compact");
const BYTES_MAX: &str = "max.message.bytes";

/// Proves each scenario below.
#[tokio::test(flavor = "multi_thread")]
async fn messages_arrive_as_they_are_or_are_refused() -> anyhow::Result<()> {
    all(&mut super::open(&jars()).await?).await
}

pub(super) async fn all(shop: &mut Shop) -> anyhow::Result<()> {
    all_fields_arrive(shop).await.context("fields")?;
    keys_go_where_java_puts_them(shop).await.context("keys")?;
    the_vote_checks_the_topic(shop).await.context("vote")?;
    a_poison_message_waits_alone(shop).await.context("poison")?;
    a_deleted_topic_waits_alone(shop).await.context("deleted")?;
    keys_can_go_by_crc32(shop).await.context("crc32")
}

/// Waits until a topic has so many messages.
async fn read(shop: &Shop, topic: &str, count: usize) -> anyhow::Result<Vec<Consumed>> {
    triumvir_tests::wait(&format!("{count} messages in {topic}"), async || {
        let all = shop.judge.read(topic, Isolation::Committed).await?;
        Ok(if all.len() == count {
            Ok(all)
        } else {
            Err(all.len())
        })
    })
    .await
}

/// Not even `read_uncommitted` shows anything else: no aborted transaction, and nothing of the check of rights.
async fn all_fields_arrive(shop: &mut Shop) -> anyhow::Result<()> {
    shop.judge.create("fields", 1, &[]).await?;
    let bytes: Vec<u8> = (0..=255).collect();
    let full = publish_bytes("fields", &bytes)
        .key([0, 42])
        .header("kind", "böök");
    let messages = [
        full.header_bytes("__value_schema_id", [1, 0, 255]),
        tombstone("fields", "41"),
        publish("fields", "").key(""),
        publish("fields", "no key"),
    ];
    let txn = shop.publish_all(messages).await?;
    let aborted = shop
        .system
        .client
        .transaction()
        .at(EVENTS, publish("fields", "never"));
    ensure!(
        aborted
            .at("stock", expect("no such key", "pen"))
            .commit()
            .await
            .is_err()
    );
    let message = |number: u32, key: Option<&[u8]>, value: Option<&[u8]>| Consumed {
        partition: 0,
        key: key.map(Vec::from),
        value: value.map(Vec::from),
        headers: BTreeMap::from([
            (
                "triumvir_id".into(),
                format!("{txn}/{EVENTS}/{number}").into(),
            ),
            ("triumvir_topic".into(), "fields".into()),
        ]),
    };
    let mut wanted = [
        message(1, Some(&[0, 42]), Some(&bytes)),
        message(2, Some(b"41"), None),
        message(3, Some(b""), Some(b"")),
        message(4, None, Some(b"no key")),
    ];
    wanted[0].headers.insert("kind".into(), "böök".into());
    wanted[0]
        .headers
        .insert("__value_schema_id".into(), vec![1, 0, 255]);
    shop.check().await?;
    let found = shop.judge.read("fields", Isolation::Uncommitted).await?;
    ensure!(found == wanted, "{found:?}");
    Ok(())
}

/// Also after partitions are added. Messages without a key stay together.
async fn keys_go_where_java_puts_them(shop: &mut Shop) -> anyhow::Result<()> {
    shop.judge.create("java", 7, &[]).await?;
    shop.judge.create("keys", 2, &[]).await?;
    shop.publish(publish("keys", "1").partition(1)).await?;
    shop.judge
        .ask(json!({"do": "grow", "topic": "keys", "partitions": 7}))
        .await?;
    let leaders = json!({"do": "leaders", "topic": "keys"});
    shop.judge.wait_answer(leaders, |all| all[6] == 1).await?;
    // While the broker takes more than a second to answer, the adapter goes by the partitions that it knows.
    let probe = async || match shop
        .publish(publish("keys", "6").key("any").partition(6))
        .await
    {
        Err(error) if error.to_string().contains("has no partition 6") => {
            Ok(Err(error.to_string()))
        }
        published => published.map(Ok),
    };
    triumvir_tests::wait("the new partitions to be used", probe).await?;
    let mut keyed = Vec::new();
    for length in 0..24_u8 {
        let key: Vec<u8> = (0..length)
            .map(|at| at.wrapping_mul(113) ^ !length)
            .collect();
        let partition = shop.judge.produce("java", &key, b"").await?;
        keyed.push(publish("keys", partition.to_string()).key(key));
    }
    shop.publish_all(keyed).await?;
    shop.publish_all(vec![publish("keys", "no key"); 10])
        .await?;
    let (keyless, placed): (Vec<_>, _) =
        (read(shop, "keys", 36).await?.into_iter()).partition(|one| one.stored().1 == "no key");
    for one in placed {
        ensure!(one.stored().1 == one.partition.to_string(), "{one:?}");
    }
    ensure!(BTreeSet::from_iter(keyless.iter().map(|one| one.partition)).len() == 1);
    rows_without_a_key_stay_together(shop).await
}

/// The rows of one batch of an outbox keep their order, although the id of each follows from its row.
async fn rows_without_a_key_stay_together(shop: &mut Shop) -> anyhow::Result<()> {
    shop.judge.create("keyless", 7, &[]).await?;
    let row = |number| json!([format!("00000000-0000-8000-8000-00000000010{number}"), 1]);
    let rows: Vec<_> = (0..10).map(row).collect();
    let messages = vec![json!({"to": "keyless", "data": "row"}); rows.len()];
    let part = json!({"batch": true, "rows": rows, "publish": messages}).to_string();
    let batch = shop.system.client.transaction();
    let batch = batch.at(EVENTS, triumvir_client::payload(part));
    batch.commit().await?;
    let stored = read(shop, "keyless", rows.len()).await?;
    ensure!(BTreeSet::from_iter(stored.iter().map(|one| one.partition)).len() == 1);
    Ok(())
}

/// What passes the check arrives, although the limit counts whole record batches.
async fn the_vote_checks_the_topic(shop: &mut Shop) -> anyhow::Result<()> {
    shop.judge
        .create("small", 1, &[(BYTES_MAX, "2000"), COMPACT])
        .await?;
    let small = |bytes: usize| publish("small", "x".repeat(bytes));
    for (message, words) in [
        (publish("ordres", "typo"), "there is no topic \"ordres\""),
        (publish("a b", "space"), "not the name of a topic"),
        (publish("__consumer_offsets", "own"), "belongs to Kafka"),
        (
            publish(ORDERS, "id").header("triumvir_id", "1"),
            "set by the adapter",
        ),
        (publish(ORDERS, "beyond").partition(1), "has no partition 1"),
        (small(1), "is compacted"),
        (small(1827).key("k"), "accepts 1872 (`max.message.bytes`)"),
    ] {
        shop.expect_refused(message, words).await?;
    }
    let many = (0..200).map(|key| small(100).key(key.to_string()));
    shop.publish_all(many.chain([small(1824).key("k")])).await?;
    read(shop, "small", 201).await?;
    let all = shop.judge.read("small", Isolation::Uncommitted).await?;
    ensure!(all.len() == 201, "a batch has failed");
    let topics = shop.judge.ask(json!({"do": "topics"})).await?;
    ensure!(!topics.to_string().contains("ordres"), "{topics}");
    Ok(())
}

/// The limit is lowered after the vote. Only a later message with the same key waits, too.
async fn a_poison_message_waits_alone(shop: &mut Shop) -> anyhow::Result<()> {
    shop.judge.create("poison", 1, &[]).await?;
    shop.drain().await?;
    shop.restart("messages::before-sent=1*return(stop)", &[])
        .await?;
    let keyed = |key: &str, data: &str| publish("poison", data).key(key);
    let asked = shop.begin([
        keyed("a", "before"),
        keyed("b", &"x".repeat(5000)),
        keyed("c", "after"),
    ]);
    shop.system.cluster.wait_stopped(&shop.adapter).await?;
    shop.judge.alter("poison", BYTES_MAX, "2000").await?;
    shop.system.cluster.resume(&shop.adapter)?;
    let poisoned = asked.await??;
    let behind = shop.publish(keyed("b", "behind")).await?;
    let other = shop.publish(keyed("d", "other")).await?;
    let after = (format!("{poisoned}/{EVENTS}/3"), "after".to_owned());
    let mut wanted = vec![
        first_of(poisoned, "before"),
        after,
        first_of(other, "other"),
    ];
    shop.judge.wait_stored("poison", &wanted).await?;
    shop.system.wait_listed(EVENTS, BYTES_MAX).await?;
    shop.settle(poisoned, "aborted").await?;
    wanted.push(first_of(behind, "behind"));
    shop.judge.wait_stored("poison", &wanted).await
}

/// Its message shares a batch with another one, and arrives when the topic is back.
async fn a_deleted_topic_waits_alone(shop: &mut Shop) -> anyhow::Result<()> {
    shop.judge.create("deleted", 1, &[]).await?;
    shop.drain().await?;
    shop.restart("kafka::before-begin=1*off->1*return(stop)", &[])
        .await?;
    shop.publish(publish("deleted", "first")).await?;
    shop.drain().await?;
    let asked = shop.begin([publish("deleted", "waits"), publish(ORDERS, "goes on")]);
    shop.system.cluster.wait_stopped(&shop.adapter).await?;
    shop.judge.delete("deleted").await?;
    shop.system.cluster.resume(&shop.adapter)?;
    let txn = asked.await??;
    shop.wanted
        .push((format!("{txn}/{EVENTS}/2"), "goes on".to_owned()));
    shop.judge.wait_stored(ORDERS, &shop.wanted).await?;
    shop.system.wait_listed(EVENTS, "there is no topic").await?;
    shop.expect_refused(publish("deleted", "later"), "there is no topic")
        .await?;
    shop.judge.create("deleted", 1, &[]).await?;
    shop.judge
        .wait_stored("deleted", &[first_of(txn, "waits")])
        .await?;
    shop.check().await
}

/// `cbf43926` is the check value of CRC-32.
async fn keys_can_go_by_crc32(shop: &mut Shop) -> anyhow::Result<()> {
    shop.restart("", &["--partitioner", "crc32"]).await?;
    shop.publish(publish("keys", "crc32").key("123456789"))
        .await?;
    let all = read(shop, "keys", 37).await?;
    let own = all.iter().find(|one| one.stored().1 == "crc32");
    ensure!(
        own.is_some_and(|own| own.partition == 0xcbf4_3926 % 7),
        "{own:?}"
    );
    ensure!(shop.judge.produce("java", b"123456789", b"").await? != 0xcbf4_3926 % 7);
    Ok(())
}
