//! What a NATS server or its streams do not take: before the commit it is refused, and afterwards it stops no other message.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use async_nats::jetstream::consumer::pull;
use async_nats::jetstream::stream::{Config, DiscardPolicy, Stream};
use async_nats::jetstream::{self, Context};
use triumvir_client::{CommitError, TxnId, publish, put};
use triumvir_testkit::{Nats, ProcessName};
use triumvir_tests::{Setup, System, path, wait};

use super::{commit, refused, start};

const EVENTS: &str = "events";

/// A server with the stream ORDERS for `orders.>`, and a cluster with this server as a participant.
struct Shop {
    /// Declared before the server, so that it ends first.
    system: System,
    context: Context,
    _server: Nats,
}

impl Shop {
    async fn open(setup: Setup) -> anyhow::Result<Self> {
        Self::open_as(None, "", setup).await
    }

    /// With a configuration of the server, and with this user in the URL of the participant.
    async fn open_as(config: Option<PathBuf>, user: &str, setup: Setup) -> anyhow::Result<Self> {
        let server = Nats::start_with(config).await?;
        let options = async_nats::ConnectOptions::new();
        let options = options.user_and_password("admin".to_owned(), "admin".to_owned());
        let context = jetstream::new(options.connect(server.url()).await?);
        context.create_stream(stream("ORDERS", "orders.>")).await?;
        let url = server.url().replace("nats://", &format!("nats://{user}"));
        let system = start(setup, EVENTS, url).await?;
        Ok(Self {
            system,
            context,
            _server: server,
        })
    }

    /// Commits an order with one message.
    async fn order(&self, to: &str, data: &str) -> Result<TxnId, CommitError> {
        commit(|txn| {
            let order = self.system.client.transaction().id(txn);
            let order = order.at("orders", put(txn.to_string(), "one book"));
            order.at(EVENTS, publish(to, data))
        })
        .await
    }

    /// Waits until a stream has exactly these messages.
    async fn wait_stored(&self, stream: &str, wanted: &[&str]) -> anyhow::Result<()> {
        wait(&format!("{stream} to have {wanted:?}"), async || {
            let stream = self.context.get_stream(stream).await?;
            let found = content(&stream).await?;
            Ok(if found == wanted { Ok(()) } else { Err(found) })
        })
        .await
    }
}

fn stream(name: &str, subject: &str) -> Config {
    Config {
        name: name.to_owned(),
        subjects: vec![subject.to_owned()],
        ..Config::default()
    }
}

/// The content of all messages in a stream, in their order.
async fn content(stream: &Stream) -> anyhow::Result<Vec<String>> {
    let mut found = Vec::new();
    for sequence in 1..=stream.cached_info().state.last_sequence {
        let message = stream.get_raw_message(sequence).await?;
        found.push(String::from_utf8(message.payload.to_vec())?);
    }
    Ok(found)
}

/// Proves: a message that is too large for its stream is refused before the commit, and so is a stream that never
/// confirms a message, or takes no more.
#[tokio::test(flavor = "multi_thread")]
async fn messages_that_the_stream_does_not_take_are_refused() -> anyhow::Result<()> {
    let shop = Shop::open(Setup::new()).await?;
    let small = Config {
        max_message_size: 200,
        ..stream("SMALL", "small")
    };
    let silent = Config {
        no_ack: true,
        ..stream("SILENT", "silent")
    };
    shop.context.create_stream(small).await?;
    shop.context.create_stream(silent).await?;
    shop.order("small", "one").await?;
    for (to, data, reason) in [
        ("small", "x".repeat(200), "max_msg_size"),
        ("silent", "one".to_owned(), "no_ack"),
    ] {
        let refusal = refused(shop.order(to, &data).await)?;
        ensure!(refusal.contains(reason), "{refusal}");
    }
    shop.wait_stored("SMALL", &["one"]).await
}

/// Proves: signs that a URL does not allow can be encoded in the password.
#[tokio::test(flavor = "multi_thread")]
async fn the_password_in_the_url_is_decoded() -> anyhow::Result<()> {
    let config = path("tests/brokers/users.conf");
    let shop = Shop::open_as(Some(config), "shop:p%40ss%25@", Setup::new()).await?;
    shop.order("orders.created", "one").await?;
    shop.wait_stored("ORDERS", &["one"]).await
}

/// Proves: a committed message to a subject to which the user may not publish stops no other message. An operator sees the
/// reason, and the next one is refused before the commit.
#[tokio::test(flavor = "multi_thread")]
async fn a_forbidden_subject_stops_no_other() -> anyhow::Result<()> {
    let config = path("tests/brokers/users.conf");
    let mut shop = Shop::open_as(Some(config), "app:app@", Setup::new()).await?;
    let stock = shop.context.create_stream(stream("STOCK", "stock.>"));
    stock.await?;
    let forbidden = shop.order("stock.taken", "never").await?;
    shop.order("orders.created", "one").await?;
    shop.wait_stored("ORDERS", &["one"]).await?;
    let reason = "this user may not publish to";
    shop.system.wait_listed(EVENTS, reason).await?;
    let refusal = refused(shop.order("stock.taken", "never").await)?;
    ensure!(refusal.contains(reason), "{refusal}");
    let settled = shop.system.settle(EVENTS, forbidden, "aborted").await?;
    ensure!(settled.status == Some(0), "{settled:?}");
    Ok(())
}

/// Proves: while a full stream refuses a message, smaller ones that would still fit wait behind it, and another stream gets
/// its messages.
#[tokio::test(flavor = "multi_thread")]
async fn no_message_overtakes_a_refused_one() -> anyhow::Result<()> {
    let mut shop = Shop::open(Setup::new()).await?;
    let full = |max_bytes| Config {
        max_bytes,
        discard: DiscardPolicy::New,
        ..stream("FULL", "full")
    };
    shop.context.create_stream(full(1000)).await?;
    let large = "x".repeat(2000);
    shop.order("full", "one").await?;
    shop.order("full", &large).await?;
    shop.system.wait_listed(EVENTS, "maximum bytes").await?;
    let behind = shop.order("full", "two").await?;
    shop.order("full", "three").await?;
    shop.order("orders.created", "other").await?;
    shop.wait_stored("ORDERS", &["other"]).await?;
    // The adapter starts with a full outbox, so that it could send all at once.
    let events = ProcessName::participant(EVENTS);
    shop.system.cluster.terminate(&events)?;
    shop.system.cluster.wait_exit(&events).await?;
    shop.system.restart_missing().await?;
    shop.system.wait_listed(EVENTS, "maximum bytes").await?;
    let settled = shop.system.settle(EVENTS, behind, "aborted").await?;
    ensure!(settled.status == Some(0), "{settled:?}");
    shop.context.update_stream(full(10_000)).await?;
    shop.wait_stored("FULL", &["one", &large, "three"]).await
}

/// Proves: after a crash, the adapter also finds out what a stream has stored if the stream allows no further consumer.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_without_room_for_a_reader_gets_each_message_once() -> anyhow::Result<()> {
    let events = ProcessName::participant(EVENTS);
    let point = "messages::before-confirmed-forced=return(kill)";
    let mut shop = Shop::open(Setup::new().failpoints(events.clone(), point)).await?;
    let busy = Config {
        max_consumers: 1,
        duplicate_window: Duration::from_millis(100),
        ..stream("BUSY", "busy")
    };
    let busy = shop.context.create_stream(busy).await?;
    let consumer = pull::Config {
        durable_name: Some("shipping".to_owned()),
        ..pull::Config::default()
    };
    busy.create_consumer(consumer).await?;
    shop.order("busy", "one").await?;
    shop.system.wait_killed(&events).await?;
    shop.wait_stored("BUSY", &["one"]).await?;
    tokio::time::sleep(Duration::from_millis(200)).await;
    shop.system.restart_missing().await?;
    shop.order("busy", "two").await?;
    shop.wait_stored("BUSY", &["one", "two"]).await
}
