//! RabbitMQ: each message is in its queue at least once, if and only if its transaction commits.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use lapin::options::{BasicGetOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::types::FieldTable;
use lapin::{Channel, Connection, ConnectionProperties};
use serde_json::json;
use tokio::time::sleep;
use triumvir_client::{CommitError, TxnId, draw_txn, expect, publish, put};
use triumvir_testkit::{Cluster, ProcessName, RabbitMq};
use triumvir_tests::{Setup, System, wait};

use super::{DUPLICATE_WINDOW, SHORT_WINDOW, commit, order_for, publish_all_bytes, refused, start};

const EVENTS: &str = "events";
pub(crate) const QUEUE: &str = "new-orders";

/// A server with the queue `new-orders`, and a cluster with this server as a participant.
pub(crate) struct Shop {
    /// Declared before the server, so that it ends first.
    pub(crate) system: System,
    pub(crate) server: RabbitMq,
}

/// A message in the queue: its id and its content.
pub(crate) type Stored = (String, String);

/// Connects to the server and opens a channel.
pub(super) async fn channel(url: &str) -> anyhow::Result<(Connection, Channel)> {
    let connection = Connection::connect(url, ConnectionProperties::default()).await?;
    let channel = connection.create_channel().await?;
    Ok((connection, channel))
}

/// Leads the messages with these keys from an exchange to the queue.
async fn bind(url: &str, keys: &str) -> anyhow::Result<()> {
    let (_connection, channel) = channel(url).await?;
    let (exchange, none) = ("amq.topic".into(), FieldTable::default());
    let options = QueueBindOptions::default();
    let bound = channel.queue_bind(QUEUE.into(), exchange, keys.into(), options, none);
    Ok(bound.await?)
}

impl Shop {
    pub(crate) async fn open(setup: Setup) -> anyhow::Result<Self> {
        Self::open_as("guest:guest", setup).await
    }

    /// With this user in the URL of the participant.
    async fn open_as(user: &str, setup: Setup) -> anyhow::Result<Self> {
        let server = RabbitMq::start().await?;
        let (_connection, channel) = channel(&server.url()).await?;
        let durable = QueueDeclareOptions::durable();
        let created = channel.queue_declare(QUEUE.into(), durable, FieldTable::default());
        created.await?;
        let url = server.url().replace("guest:guest", user);
        let system = start(setup, EVENTS, url).await?;
        Ok(Self { system, server })
    }

    /// Commits an order with one message, whose content is `data`.
    pub(crate) async fn order(&self, to: &str, data: &str) -> Result<TxnId, CommitError> {
        commit(|txn| {
            let transaction = self.system.client.transaction().id(txn);
            transaction
                .at("orders", put(txn.to_string(), "one book"))
                .at(EVENTS, publish(to, data))
        })
        .await
    }

    /// Waits until `count` messages have left the outbox. The adapter sends none of them again.
    async fn wait_published(&mut self, count: u32) -> anyhow::Result<()> {
        let probe = async |cluster: &mut Cluster| {
            let metrics = cluster.metrics(&events()).await;
            let metrics = metrics.map_err(|error| error.to_string())?;
            match metrics.value("triumvir_messages_published_total", &[]) {
                Some(published) if published >= f64::from(count) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        };
        let waited_for = format!("{count} messages to be published");
        Ok(self.system.cluster.wait_until(&waited_for, probe).await?)
    }

    /// Takes messages out of the queue until it has returned `count` different ones. Returns all of them.
    pub(crate) async fn receive(&mut self, count: usize) -> anyhow::Result<Vec<Stored>> {
        let url = self.server.url();
        let mut received = Vec::new();
        let probe = async |_: &mut Cluster| {
            let taken = take(&url, &mut received).await;
            taken.map_err(|error| error.to_string())?;
            let different: BTreeSet<_> = received.iter().collect();
            match different.len() == count {
                true => Ok(()),
                false => Err(format!("{received:?}")),
            }
        };
        let waited_for = format!("{count} messages");
        self.system.cluster.wait_until(&waited_for, probe).await?;
        Ok(received)
    }
}

/// Takes all messages out of the queue.
async fn take(url: &str, received: &mut Vec<Stored>) -> anyhow::Result<()> {
    let (_connection, channel) = channel(url).await?;
    let options = BasicGetOptions { no_ack: true };
    while let Some(message) = channel.basic_get(QUEUE.into(), options).await? {
        let id = message.delivery.properties.message_id();
        let id = id.as_ref().context("no id")?.to_string();
        received.push((id, String::from_utf8(message.delivery.data)?));
    }
    Ok(())
}

fn first_of(txn: TxnId, data: &str) -> Stored {
    (format!("{txn}/{EVENTS}/1"), data.to_owned())
}

fn events() -> ProcessName {
    ProcessName::participant(EVENTS)
}

/// Proves: committed messages reach their queue in order, directly or through an exchange. An aborted
/// transaction publishes nothing, and a queue that does not exist is refused before the commit. The user is in a
/// file. Binary content arrives byte for byte.
#[tokio::test(flavor = "multi_thread")]
async fn messages_reach_their_queue_if_their_transaction_commits() -> anyhow::Result<()> {
    let user = tempfile::NamedTempFile::new()?;
    std::fs::write(user.path(), "guest:guest\n")?;
    let setup = Setup::new().environment("TRIUMVIR_USER_FILE", &user.path().to_string_lossy());
    let mut shop = Shop::open_as("nobody:wrong", setup).await?;
    bind(&shop.server.url(), "orders.*").await?;
    let one = shop.order(QUEUE, "one").await?;
    let aborted = shop.system.client.transaction();
    let aborted = aborted
        .at("orders", expect("1", "pen"))
        .at(EVENTS, publish(QUEUE, "never"));
    ensure!(aborted.commit().await.is_err());
    for nowhere in ["old-orders", "/exchanges/old/orders.created"] {
        let refusal = refused(shop.order(nowhere, "one").await)?;
        ensure!(refusal.contains("old"), "{refusal}");
    }
    let two = shop
        .order("/exchanges/amq.topic/orders.created", "two")
        .await?;
    let received = shop.receive(2).await?;
    ensure!(
        received == [first_of(one, "one"), first_of(two, "two")],
        "{received:?}"
    );

    let bytes = publish_all_bytes(&shop.system, EVENTS, QUEUE).await?;
    let (_connection, channel) = channel(&shop.server.url()).await?;
    let binary = wait("a third message", async || {
        let next = channel.basic_get(QUEUE.into(), BasicGetOptions { no_ack: true });
        Ok(next.await?.ok_or("none"))
    })
    .await?;
    ensure!(binary.delivery.data == bytes, "{binary:?}");
    Ok(())
}

/// Proves: after a crash between the broker's confirmation and the journal, the queue has the message twice, with
/// the same id.
#[tokio::test(flavor = "multi_thread")]
async fn a_crash_before_the_confirmation_is_journalled_repeats_the_message() -> anyhow::Result<()> {
    let point = "messages::before-confirmed-forced=return(kill)";
    let mut shop = Shop::open(Setup::new().failpoints(events(), point)).await?;
    let one = first_of(shop.order(QUEUE, "one").await?, "one");
    shop.system.wait_killed(&events()).await?;
    shop.system.restart_missing().await?;
    let two = first_of(shop.order(QUEUE, "two").await?, "two");
    let received = shop.receive(2).await?;
    ensure!(received == [one.clone(), one, two], "{received:?}");
    Ok(())
}

/// Proves: orders are committed while the broker is away. Their messages follow in order.
#[tokio::test(flavor = "multi_thread")]
async fn orders_continue_while_the_broker_is_away() -> anyhow::Result<()> {
    away_for(SHORT_WINDOW).await
}

/// Proves the same for two minutes.
#[tokio::test(flavor = "multi_thread")]
async fn soak_orders_continue_while_the_broker_is_away_for_minutes() -> anyhow::Result<()> {
    away_for(DUPLICATE_WINDOW).await
}

async fn away_for(time: Duration) -> anyhow::Result<()> {
    let mut shop = Shop::open(Setup::new()).await?;
    let mut wanted = Vec::new();
    for number in 0..10 {
        let data = number.to_string();
        wanted.push(first_of(shop.order(QUEUE, &data).await?, &data));
    }
    shop.server.kill().await?;
    order_for(time, async |data| {
        wanted.push(first_of(shop.order(QUEUE, &data).await?, &data));
        Ok(())
    })
    .await?;
    shop.server.restart().await?;
    let mut received = shop.receive(wanted.len()).await?;
    // The killed server may have stored several messages without confirming them.
    let mut seen = BTreeSet::new();
    received.retain(|one| seen.insert(one.clone()));
    ensure!(received == wanted, "{received:?}");
    Ok(())
}

/// Proves: a committed message that reaches no queue waits until there is one, and delays no message for another
/// destination.
#[tokio::test(flavor = "multi_thread")]
async fn a_message_waits_for_its_queue() -> anyhow::Result<()> {
    let mut shop = Shop::open(Setup::new()).await?;
    let late = shop.order("/exchanges/amq.topic/late", "late").await?;
    let one = shop.order(QUEUE, "one").await?;
    let received = shop.receive(1).await?;
    ensure!(received == [first_of(one, "one")], "{received:?}");
    bind(&shop.server.url(), "late").await?;
    let received = shop.receive(1).await?;
    ensure!(received == [first_of(late, "late")], "{received:?}");
    Ok(())
}

/// Limits the messages of this server to 1000 bytes.
async fn limit_size(server: &RabbitMq) -> anyhow::Result<()> {
    let limit = "application:set_env(rabbit, max_message_size, 1000).";
    Ok(server.control(&["eval", limit]).await?)
}

/// Proves: what the server would not take is refused before the commit, with the server's reason: an exchange to which the
/// user may not publish, too much data, too many headers, and a header that the server reads itself.
#[tokio::test(flavor = "multi_thread")]
async fn messages_that_the_server_does_not_take_are_refused() -> anyhow::Result<()> {
    let mut shop = Shop::open(Setup::new()).await?;
    limit_size(&shop.server).await?;
    let only_queues = ["set_permissions", "guest", ".*", "amq.default", ".*"];
    shop.server.control(&only_queues).await?;
    for (message, reason) in [
        (
            publish("/exchanges/amq.topic/late", "one"),
            "refused for user",
        ),
        (publish(QUEUE, "x".repeat(1001)), "larger than"),
        (
            publish(QUEUE, "one").header("kind", "x".repeat(200_000)),
            "frame_max",
        ),
        (publish(QUEUE, "one").header("CC", "other"), "reserved"),
    ] {
        let transaction = shop.system.client.transaction().at(EVENTS, message);
        let refusal = refused(commit(|txn| transaction.clone().id(txn)).await)?;
        ensure!(refusal.contains(reason), "{refusal}");
    }
    let one = shop.order(QUEUE, "one").await?;
    let received = shop.receive(1).await?;
    ensure!(received == [first_of(one, "one")], "{received:?}");
    Ok(())
}

/// Proves: committed messages that the server does not take any more stop no other message. An operator sees why they
/// wait. When the server takes them again, they are published.
#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_the_server_does_not_take_stops_no_other() -> anyhow::Result<()> {
    let mut shop = Shop::open(Setup::new()).await?;
    bind(&shop.server.url(), "late").await?;
    let topic = "/exchanges/amq.topic/late";
    // The adapter knows both destinations when the server is away.
    let mut wanted = vec![
        first_of(shop.order(topic, "zero").await?, "zero"),
        first_of(shop.order(QUEUE, "one").await?, "one"),
    ];
    shop.wait_published(2).await?;
    shop.server.kill().await?;
    let late = shop.order(topic, "late").await?;
    wanted.push(first_of(shop.order(QUEUE, "two").await?, "two"));
    shop.system.cluster.terminate(&events())?;
    shop.system.cluster.wait_exit(&events()).await?;

    shop.server.restart().await?;
    let only_queues = ["set_permissions", "guest", ".*", "amq.default", ".*"];
    shop.server.control(&["await_startup"]).await?;
    // The server was killed right after the binding was made, and may have lost it.
    bind(&shop.server.url(), "late").await?;
    shop.server.control(&only_queues).await?;
    shop.system.restart_missing().await?;
    let received = shop.receive(wanted.len()).await?;
    ensure!(received == wanted, "{received:?}");
    shop.system.wait_listed(EVENTS, "refused for user").await?;
    let all = ["set_permissions", "guest", ".*", ".*", ".*"];
    shop.server.control(&all).await?;
    let received = shop.receive(1).await?;
    ensure!(received == [first_of(late, "late")], "{received:?}");
    Ok(())
}

/// Proves: while the server is short of memory, the adapter waits. Then each message is published once, and in order.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_without_memory_gets_each_message_once() -> anyhow::Result<()> {
    let setup = Setup::new().environment("TRIUMVIR_CALL_TIMEOUT", "3s");
    let mut shop = Shop::open(setup).await?;
    let mut wanted = vec![first_of(shop.order(QUEUE, "first").await?, "first")];
    let memory = async |share| {
        let set = ["set_vm_memory_high_watermark", share];
        shop.server.control(&set).await
    };
    memory("0").await?;
    for number in 0..20 {
        let data = number.to_string();
        wanted.push(first_of(shop.order(QUEUE, &data).await?, &data));
    }
    // Longer than the adapter waits for a server that is silent.
    sleep(Duration::from_secs(10)).await;
    memory("0.9").await?;
    let received = shop.receive(wanted.len()).await?;
    ensure!(received == wanted, "{received:?}");
    Ok(())
}

/// Proves: a thousand messages that reach no queue raise one alarm, and an operator can drop each transaction, also one
/// whose message waits behind another.
#[tokio::test(flavor = "multi_thread")]
async fn messages_without_a_queue_raise_one_alarm_and_can_be_dropped() -> anyhow::Result<()> {
    let shop = Shop::open(Setup::new()).await?;
    let messages: Vec<_> = (0..1000)
        .map(|number| json!({"to": format!("/exchanges/amq.topic/{number}"), "data": number}))
        .collect();
    let document = json!({"parts": [{"at": EVENTS, "publish": messages}]}).to_string();
    let first = draw_txn();
    let id = first.to_string();
    let line = ["--id", &id];
    let committed = shop.system.commit_document(&document, &line);
    let committed = committed.await?;
    ensure!(committed.status == Some(0), "{committed:?}");
    let second = shop.order("/exchanges/amq.topic/1", "behind").await?;
    let system = &shop.system;
    for txn in [second, first] {
        wait("the message to be refused and dropped", async || {
            let settled = system.settle(EVENTS, txn, "aborted").await?;
            Ok(match settled.status {
                Some(0) => Ok(()),
                _ => Err(settled),
            })
        })
        .await?;
    }
    let drained = system.run(&["participant", "drain", EVENTS]).await?;
    ensure!(drained.status == Some(0), "{drained:?}");
    let log = std::fs::read_to_string(system.cluster.slot(&events())?.log())?;
    let lines = log.lines().filter(|line| line.contains("ALARM")).count();
    // One a minute.
    ensure!((1..10).contains(&lines), "{lines} lines");
    Ok(())
}

/// Proves: no message passes the second one for a routing key that the adapter has not used yet.
#[tokio::test(flavor = "multi_thread")]
async fn new_routing_keys_of_one_queue_keep_their_order() -> anyhow::Result<()> {
    let mut shop = Shop::open(Setup::new()).await?;
    bind(&shop.server.url(), "orders.*").await?;
    let published = super::publish_history(&shop.system, "/exchanges/amq.topic/orders").await?;
    let received = shop.receive(published.len()).await?;
    ensure!(received == published, "{received:?}");
    Ok(())
}
