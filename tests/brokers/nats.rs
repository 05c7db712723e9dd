//! NATS JetStream: each message is in the stream exactly once, if and only if its transaction commits.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_nats::ConnectOptions;
use async_nats::header::NATS_MESSAGE_ID;
use async_nats::jetstream::{self, stream};
use tokio::time::timeout;
use triumvir_client::{CommitError, Transaction, TxnId, draw_txn, expect, publish, put};
use triumvir_testkit::{Cluster, Nats, ProcessName};
use triumvir_tests::{DEADLINE, Setup, System, path, wait};

use super::{DUPLICATE_WINDOW, SHORT_WINDOW, commit, order_for, publish_all_bytes, refused, start};
use crate::operations::drain::begin_drain;

pub(crate) const EVENTS: &str = "events";
/// Kills the adapter when the broker has confirmed a message, before that is on disk.
const BEFORE_CONFIRMED: &str = "messages::before-confirmed-forced=return(kill)";

/// A server with a stream for the subjects `orders.>`, and a cluster with this server as a participant.
pub(crate) struct Shop {
    /// Declared before the server, so that it ends first.
    pub(crate) system: System,
    pub(crate) server: Nats,
}

/// A message in the stream: its id and its content.
pub(crate) type Stored = (String, String);

impl Shop {
    pub(crate) async fn open(setup: Setup) -> anyhow::Result<Self> {
        // So short that the server recognises no repetition.
        Self::open_with(setup, Duration::from_millis(100)).await
    }

    /// The server recognises a message that arrives again within `duplicate_window`.
    pub(crate) async fn open_with(
        setup: Setup,
        duplicate_window: Duration,
    ) -> anyhow::Result<Self> {
        let server = Nats::start().await?;
        let context = jetstream::new(async_nats::connect(server.url()).await?);
        let config = stream::Config {
            name: "ORDERS".to_owned(),
            subjects: vec!["orders.>".to_owned()],
            duplicate_window,
            ..stream::Config::default()
        };
        context.create_stream(config).await?;
        let system = start(setup, EVENTS, server.url()).await?;
        Ok(Self { system, server })
    }

    /// An order with one message, whose content is `data`.
    pub(crate) fn transaction(&self, txn: TxnId, data: &str) -> Transaction {
        let transaction = self.system.client.transaction().id(txn);
        transaction
            .at("orders", put(txn.to_string(), "one book"))
            .at(EVENTS, publish("orders.created", data))
    }

    /// Commits an order.
    pub(crate) async fn order(&self, data: &str) -> Result<TxnId, CommitError> {
        commit(|txn| self.transaction(txn, data)).await
    }

    /// All messages in the stream, in their order.
    pub(crate) async fn stored(url: &str) -> anyhow::Result<Vec<Stored>> {
        let context = jetstream::new(async_nats::connect(url).await?);
        let stream = context.get_stream("ORDERS").await?;
        let mut stored = Vec::new();
        for sequence in 1..=stream.cached_info().state.last_sequence {
            let message = stream.get_raw_message(sequence).await?;
            let id = message.headers.get(NATS_MESSAGE_ID).context("no id")?;
            let data = String::from_utf8(message.payload.to_vec())?;
            stored.push((id.to_string(), data));
        }
        Ok(stored)
    }

    /// Waits until the stream has exactly these messages, in this order.
    pub(crate) async fn wait_stored(&mut self, wanted: &[Stored]) -> anyhow::Result<()> {
        let url = self.server.url();
        let probe = async |_: &mut Cluster| match Self::stored(&url).await {
            Ok(stored) if stored == wanted => Ok(()),
            found => Err(format!("{found:?}")),
        };
        let waited_for = format!("the stream to have {wanted:?}");
        Ok(self.system.cluster.wait_until(&waited_for, probe).await?)
    }
}

pub(crate) fn first_of(txn: TxnId, data: &str) -> Stored {
    (format!("{txn}/{EVENTS}/1"), data.to_owned())
}

pub(crate) fn events() -> ProcessName {
    ProcessName::participant(EVENTS)
}

/// Proves: messages from the command line, from a file and from a client are published in the order of
/// their transactions, and an aborted transaction publishes nothing. Binary content arrives byte for byte.
#[tokio::test(flavor = "multi_thread")]
async fn messages_are_published_if_and_only_if_their_transaction_commits() -> anyhow::Result<()> {
    let mut shop = Shop::open(Setup::new()).await?;
    let [one, two] = [draw_txn(), draw_txn()];
    let line = format!("commit --id {one} --at orders put:1=book --at {EVENTS}");
    let mut line: Vec<_> = line.split(' ').collect();
    line.extend([
        "--publish",
        "orders.created",
        "--data",
        "one",
        "--header",
        "kind=book",
    ]);
    let output = shop.system.run(&line).await?;
    ensure!(output.status == Some(0), "{output:?}");
    let document = r#"{"parts": [{"at": "events", "publish": [
        {"to": "orders.created", "data": {"order": 2, "item": "é"}},
        {"to": "orders.paid", "data": "two", "headers": {"kind": "pen"}}]}]}"#;
    let id = two.to_string();
    let output = shop
        .system
        .commit_document(document, &["--id", &id])
        .await?;
    ensure!(output.status == Some(0), "{output:?}");
    let refused = shop.system.client.transaction();
    let refused = refused
        .at("orders", expect("1", "pen"))
        .at(EVENTS, publish("orders.created", "never"));
    ensure!(refused.commit().await.is_err());
    let three = shop.order("three").await?;
    let wanted = [
        first_of(one, "one"),
        first_of(two, r#"{"item":"é","order":2}"#),
        (format!("{two}/{EVENTS}/2"), "two".to_owned()),
        first_of(three, "three"),
    ];
    shop.wait_stored(&wanted).await?;

    let bytes = publish_all_bytes(&shop.system, EVENTS, "orders.created").await?;
    let context = jetstream::new(async_nats::connect(shop.server.url()).await?);
    let stream = context.get_stream("ORDERS").await?;
    let binary = wait("a fifth message", async || {
        Ok(stream.get_raw_message(5).await)
    })
    .await?;
    ensure!(binary.payload == bytes, "{binary:?}");
    Ok(())
}

/// Proves: at a server whose users have credentials files, the adapter publishes with such a file.
#[tokio::test(flavor = "multi_thread")]
async fn a_credentials_file_is_accepted() -> anyhow::Result<()> {
    let server = Nats::start_with(Some(path("tests/brokers/operator/server.conf"))).await?;
    let stranger = async_nats::connect(server.url()).await;
    ensure!(stranger.is_err(), "the server accepts everybody");
    let credentials = path("tests/brokers/operator/events.creds");
    let options = ConnectOptions::with_credentials_file(&credentials).await?;
    let context = jetstream::new(options.connect(server.url()).await?);
    let config = stream::Config {
        name: "ORDERS".to_owned(),
        subjects: vec!["orders.>".to_owned()],
        ..stream::Config::default()
    };
    let mut stream = context.create_stream(config).await?;
    let setup = Setup::new().environment("TRIUMVIR_USER_FILE", &credentials.to_string_lossy());
    let mut system = start(setup, EVENTS, server.url()).await?;
    commit(|txn| {
        let order = system.client.transaction().id(txn);
        let order = order.at("orders", put(txn.to_string(), "book"));
        order.at(EVENTS, publish("orders.created", "one"))
    })
    .await?;
    let probe = async |_: &mut Cluster| match stream.info().await {
        Ok(info) if info.state.messages == 1 => Ok(()),
        found => Err(format!("{found:?}")),
    };
    let waited = system
        .cluster
        .wait_until("one message in the stream", probe);
    Ok(waited.await?)
}

/// Proves: a message that the broker has confirmed, but that the journal still has in the outbox, is not
/// published again, even if the server does not remember its id any more.
#[tokio::test(flavor = "multi_thread")]
async fn a_crash_before_the_confirmation_is_journalled_repeats_no_message() -> anyhow::Result<()> {
    let mut shop = Shop::open(Setup::new().failpoints(events(), BEFORE_CONFIRMED)).await?;
    let one = shop.order("one").await?;
    shop.system.wait_killed(&events()).await?;
    let wanted = first_of(one, "one");
    shop.wait_stored(std::slice::from_ref(&wanted)).await?;
    tokio::time::sleep(Duration::from_millis(200)).await;
    shop.system.restart_missing().await?;
    let two = shop.order("two").await?;
    shop.wait_stored(&[wanted, first_of(two, "two")]).await
}

/// Proves: if the adapter is killed at any step of the commit protocol, the message is published once.
#[tokio::test(flavor = "multi_thread")]
async fn a_crash_at_any_step_loses_and_repeats_no_message() -> anyhow::Result<()> {
    for step in ["vote-forced", "vote-sent", "ack-sent", "committed-forced"] {
        let point = format!("participant::before-{step}=return(kill)");
        let mut shop = Shop::open(Setup::no_timeouts().failpoints(events(), &point)).await?;
        let one = draw_txn();
        let asked = tokio::spawn(shop.transaction(one, "one").commit());
        shop.system.wait_killed(&events()).await?;
        shop.system.restart_missing().await?;
        asked.await?.context(point)?;
        let two = shop.order("two").await?;
        shop.wait_stored(&[first_of(one, "one"), first_of(two, "two")])
            .await?;
    }
    Ok(())
}

/// Proves: `participant drain` returns only when every committed message is published.
#[tokio::test(flavor = "multi_thread")]
async fn a_drained_adapter_has_published_everything() -> anyhow::Result<()> {
    let mut shop = Shop::open(Setup::new()).await?;
    let one = shop.order("one").await?;
    shop.wait_stored(&[first_of(one, "one")]).await?;
    shop.server.kill().await?;
    let two = shop.order("two").await?;
    let waits = "1 committed messages are not published yet";
    let mut draining = begin_drain(&mut shop.system, EVENTS, waits).await?;
    shop.server.restart().await?;
    let drained = timeout(DEADLINE, draining.wait()).await??;
    ensure!(drained.success(), "{drained}");
    let stored = Shop::stored(&shop.server.url()).await?;
    ensure!(
        stored == [first_of(one, "one"), first_of(two, "two")],
        "{stored:?}"
    );
    Ok(())
}

/// Proves: an operator sees a committed message that the broker refuses, and can drop it. The cluster records this.
#[tokio::test(flavor = "multi_thread")]
async fn an_operator_can_drop_a_refused_message() -> anyhow::Result<()> {
    let mut shop = Shop::open(Setup::new()).await?;
    let one = shop.order("one").await?;
    shop.wait_stored(&[first_of(one, "one")]).await?;
    let context = jetstream::new(async_nats::connect(shop.server.url()).await?);
    // The adapter asks only every ten seconds whether the stream exists.
    context.delete_stream("ORDERS").await?;
    let two = shop.order("two").await?;
    let system = &mut shop.system;
    system
        .wait_listed(EVENTS, "refuses a message to orders.created")
        .await?;
    let settled = system.settle(EVENTS, two, "aborted").await?;
    ensure!(settled.status == Some(0), "{settled:?}");
    let ended = system.client.outcome(two).await?;
    ensure!(!ended.ended_otherwise.is_empty(), "{ended:?}");
    let drained = system.run(&["participant", "drain", EVENTS]).await?;
    ensure!(drained.status == Some(0), "{drained:?}");
    Ok(())
}

/// Proves: orders are committed while the broker is down, and the adapter can restart meanwhile. All messages
/// follow in their order when the broker is back.
#[tokio::test(flavor = "multi_thread")]
async fn orders_continue_while_the_broker_is_down() -> anyhow::Result<()> {
    let mut shop = Shop::open(Setup::new()).await?;
    let mut wanted = Vec::new();
    for number in 0..30 {
        match number {
            10 => shop.server.kill().await?,
            20 => {
                shop.system.cluster.kill(&events()).await?;
                shop.system.restart_missing().await?;
            }
            _ => {}
        }
        let data = number.to_string();
        wanted.push(first_of(shop.order(&data).await?, &data));
    }
    shop.server.restart().await?;
    shop.wait_stored(&wanted).await
}

/// Proves: the broker can be away for longer than the window in which it recognises repeated messages.
/// Orders go on meanwhile, and each message is in the stream once, also one that the adapter published just
/// before it was killed.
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
    let setup = Setup::new().failpoints(events(), BEFORE_CONFIRMED);
    let mut shop = Shop::open_with(setup, time).await?;
    let mut wanted = vec![first_of(shop.order("first").await?, "first")];
    shop.system.wait_killed(&events()).await?;
    shop.wait_stored(&wanted).await?;
    shop.server.kill().await?;
    shop.system.restart_missing().await?;
    order_for(time, async |data| {
        wanted.push(first_of(shop.order(&data).await?, &data));
        Ok(())
    })
    .await?;
    shop.server.restart().await?;
    shop.wait_stored(&wanted).await
}

/// Proves: a full outbox and a subject without a stream are refused with the reason.
#[tokio::test(flavor = "multi_thread")]
async fn messages_that_cannot_be_kept_or_delivered_are_refused() -> anyhow::Result<()> {
    let setup = Setup::new().environment("TRIUMVIR_OUTBOX_BYTES_MAX", "1000");
    let mut shop = Shop::open(setup).await?;
    let one = shop.order("one").await?;
    let nowhere = commit(|txn| {
        let nowhere = shop.system.client.transaction().id(txn);
        nowhere.at(EVENTS, publish("stock.taken", "one"))
    });
    let refusal = refused(nowhere.await)?;
    ensure!(
        refusal.contains("no stream") && refusal.contains("stock.taken"),
        "{refusal}"
    );
    shop.wait_stored(&[first_of(one, "one")]).await?;
    shop.server.kill().await?;
    let two = shop.order(&"x".repeat(600)).await?;
    let refusal = refused(shop.order(&"x".repeat(600)).await)?;
    ensure!(refusal.contains("maximum is 1000"), "{refusal}");
    shop.server.restart().await?;
    shop.wait_stored(&[first_of(one, "one"), first_of(two, &"x".repeat(600))])
        .await
}

/// Proves: no message passes the second one for a subject that the adapter has not used yet.
#[tokio::test(flavor = "multi_thread")]
async fn new_subjects_of_one_stream_keep_their_order() -> anyhow::Result<()> {
    let mut shop = Shop::open(Setup::new()).await?;
    let published = super::publish_history(&shop.system, "orders").await?;
    shop.wait_stored(&published).await
}
