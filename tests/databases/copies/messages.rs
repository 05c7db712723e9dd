//! The adapter of a broker has its journal and its outbox in a database, and its holder is lost.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use triumvir_client::{CommitError, draw_txn, expect, publish};
use triumvir_testkit::{Cluster, Mariadb, Postgres, ProcessName};
use triumvir_tests::{Setup, System, run, stock, wait};

use super::steps::{Copies, HOLDER, Loss, STEPS, losses, retire};
use crate::brokers::nats::{EVENTS, Shop, events, first_of};
use crate::brokers::rabbitmq;

const CONNECTED: &str = "connected to the message broker";
const REMOVE: [&str; 4] = ["participant", "remove", EVENTS, "--force"];
const HANGS: Loss = Loss {
    hangs: true,
    with_leader: false,
};

/// A server that allows no prepared transactions, as by default.
async fn database() -> anyhow::Result<(Postgres, String)> {
    let server = Postgres::start(&[("max_prepared_transactions", "0")]).await?;
    let url = server.url("postgres");
    Ok((server, url))
}

/// Waits until no message is left in the journal's database.
async fn wait_no_messages(server: &Postgres) -> anyhow::Result<()> {
    let query = "select count(*) from triumvir_participant where part in ('messages_content', 'messages_outbox')";
    wait("the outbox to be empty", async || {
        let rows = server.psql("postgres", &[query]).await?;
        Ok((rows.trim() == "0").then_some(()).ok_or(rows))
    })
    .await
}

/// Waits until the adapter has published everything, stops it, and removes it from the cluster.
async fn remove(system: &mut System, adapter: &ProcessName) -> anyhow::Result<()> {
    system.run_ok(&["participant", "drain", EVENTS]).await?;
    retire(system, adapter).await?;
    system.run_ok(&REMOVE).await.map(drop)
}

/// Proves: a running adapter moves to a database and back, as docs/use/messages.md says. In between, committed messages
/// survive the loss of the holder and a crash of that database while the broker is down. And a holder that hangs before it
/// publishes sends nothing afterwards: this stream would not recognise the duplicate.
#[tokio::test(flavor = "multi_thread")]
async fn committed_messages_survive_their_holder() -> anyhow::Result<()> {
    let (mut server, url) = database().await?;
    let mut shop = Shop::open(Setup::new()).await?;
    let mut copies = Copies::new(EVENTS, url);
    let mut wanted = vec![first_of(shop.order("directory").await?, "directory")];
    let holder = copies.start(&mut shop.system, "", "TV0019").await?;
    remove(&mut shop.system, &events()).await?;
    shop.system.wait_logged(&holder, CONNECTED).await?;
    shop.system.cluster.wait_ready().await?;
    wanted.push(first_of(shop.order("moved").await?, "moved"));
    wait_no_messages(&server).await?;

    let standby = copies.start(&mut shop.system, "", "standing by").await?;
    shop.server.kill().await?;
    wanted.push(first_of(shop.order("one").await?, "one"));
    let refused = shop.transaction(draw_txn(), "never");
    let refused = refused.at("stock", expect("no such key", "pen")).commit();
    ensure!(matches!(refused.await, Err(CommitError::Aborted { .. })));
    retire(&mut shop.system, &holder).await?;
    shop.system.wait_logged(&standby, HOLDER).await?;
    wanted.push(first_of(shop.order("two").await?, "two"));
    server.kill().await?;
    shop.server.restart().await?;
    server.restart().await?;
    wanted.push(first_of(shop.order("three").await?, "three"));
    shop.wait_stored(&wanted).await?;
    wait_no_messages(&server).await?;
    copies.end(&mut shop.system).await?;

    let txn = draw_txn();
    let (order, step) = (
        shop.transaction(txn, "late"),
        ("messages::before-lease-checked", false),
    );
    copies.lose(&mut shop.system, order, step, HANGS).await?;
    wanted.push(first_of(txn, "late"));
    wait_no_messages(&server).await?;
    outlast_duplicate_window(&shop).await?;
    copies.wake(&mut shop.system, HANGS).await?;

    remove(&mut shop.system, &copies.last()).await?;
    let (cluster, back) = (&mut shop.system.cluster, ProcessName::copy(EVENTS, 0));
    cluster.set_args_of(EVENTS, &[]);
    cluster.add_slot(back.clone())?;
    shop.system.restart_missing().await?;
    shop.system.wait_logged(&back, CONNECTED).await?;
    wanted.push(first_of(shop.order("back").await?, "back"));
    shop.wait_stored(&wanted).await
}

/// Waits until the server has forgotten the ids of all messages so far: a later id, in a stream with the same window.
async fn outlast_duplicate_window(shop: &Shop) -> anyhow::Result<()> {
    use async_nats::jetstream::{self, message::PublishMessage, stream};
    let context = jetstream::new(async_nats::connect(shop.server.url()).await?);
    let orders = context.get_stream("ORDERS").await?;
    let config = stream::Config {
        name: "CLOCK".to_owned(),
        duplicate_window: 2 * orders.cached_info().config.duplicate_window,
        ..stream::Config::default()
    };
    context.get_or_create_stream(config).await?;
    let id = draw_txn().to_string();
    let is_duplicate = async || {
        let message = PublishMessage::build().message_id(&id);
        anyhow::Ok(
            context
                .send_publish("CLOCK", message)
                .await?
                .await?
                .duplicate,
        )
    };
    is_duplicate().await?;
    wait("the duplicate window to end", async || {
        Ok((!is_duplicate().await?).then_some(()).ok_or("not yet"))
    })
    .await
}

/// Proves: when a journal is given up, its outbox is published. Messages that had only a vote are published if their
/// transaction is committed, and deleted otherwise.
#[tokio::test(flavor = "multi_thread")]
async fn messages_survive_a_journal_that_is_given_up() -> anyhow::Result<()> {
    let (server, url) = database().await?;
    let point = "participant::before-commit=2*off->return(kill)";
    let setup = Setup::no_timeouts().journal(EVENTS, &url);
    let mut shop = Shop::open(setup.failpoints(events(), point)).await?;
    let mut wanted = vec![first_of(shop.order("published").await?, "published")];
    wait_no_messages(&server).await?;
    shop.server.kill().await?;
    wanted.push(first_of(shop.order("outbox").await?, "outbox"));
    shop.system.freeze(&stock()).await?;
    let [aborted, committed] = [draw_txn(), draw_txn()];
    let refused = shop.transaction(aborted, "never");
    let refused = tokio::spawn(refused.at("stock", expect("no such key", "pen")).commit());
    shop.system.wait_vote(aborted, EVENTS).await?;
    let voted = tokio::spawn(shop.transaction(committed, "voted").commit());
    shop.system.wait_killed(&events()).await?;
    shop.system.cluster.remove_slot(&events())?;
    shop.system.cluster.resume(&stock())?;
    ensure!(matches!(refused.await?, Err(CommitError::Aborted { .. })));
    shop.system.run_ok(&REMOVE).await?;
    voted.await??;
    wanted.push(first_of(committed, "voted"));

    shop.server.restart().await?;
    let flags = ["--replace-lost-folder"];
    let mut copies = Copies::new(EVENTS, url);
    copies
        .start_with(&mut shop.system, "", &flags, "giving up the journal")
        .await?;
    wait_no_messages(&server).await?;
    shop.wait_stored(&wanted).await
}

/// Proves: a wrong `--journal` is refused at once, and its password is neither in the error nor in `--dump-config`, from
/// which a support bundle has its settings.
#[tokio::test]
async fn the_url_of_a_journal_is_not_shown() -> anyhow::Result<()> {
    for (kind, url) in [
        ("nats", "nats://127.0.0.1:1"),
        ("service", "http://127.0.0.1:1"),
    ] {
        let line = [
            "participant",
            kind,
            "--name",
            EVENTS,
            "--url",
            url,
            "--journal",
        ];
        let dump = ["postgres://app:hunter2@db/events", "--dump-config"];
        let dumped = run(&[&line[..], &dump].concat()).await?;
        ensure!(
            dumped.stdout.contains("journal = \"(not shown)\""),
            "{dumped:?}"
        );
        ensure!(!format!("{dumped:?}").contains("hunter2"), "{dumped:?}");
        for wrong in [
            "database",
            "redis://app:hunter2@db",
            "postgres://app:hunter2@db:port/",
        ] {
            let refused = run(&[&line[..], &[wrong]].concat()).await?;
            ensure!(
                refused.status == Some(2) && refused.stderr.contains("journal"),
                "{refused:?}"
            );
            ensure!(!format!("{refused:?}").contains("hunter2"), "{refused:?}");
        }
    }
    Ok(())
}

losses!(lost_at_every_step);

/// Proves: wherever the holder is lost, the stream gets each committed message once and in order, and no other.
async fn lost_at_every_step(loss: Loss) -> anyhow::Result<()> {
    let (_server, url) = database().await?;
    let own = [
        "messages::before-lease-checked",
        "messages::before-confirmed-forced",
    ];
    let steps = STEPS.into_iter().chain(own.map(|point| (point, false)));
    lost_at(url, Duration::from_millis(100), steps, loss).await
}

/// Proves: the stream drops what a former holder was about to send, within its duplicate window. The journal is in MariaDB.
#[tokio::test(flavor = "multi_thread")]
async fn soak_a_late_message_is_a_duplicate() -> anyhow::Result<()> {
    let server = Mariadb::start(&[]).await?;
    server.sql("create database events").await?;
    let steps = [
        ("messages::before-sent", false),
        ("participant::before-vote-sent", true),
    ];
    lost_at(
        server.url_as("root", "events"),
        Duration::from_secs(3600),
        steps,
        HANGS,
    )
    .await
}

async fn lost_at(
    url: String,
    duplicate_window: Duration,
    steps: impl IntoIterator<Item = (&'static str, bool)>,
    loss: Loss,
) -> anyhow::Result<()> {
    let setup = Setup::new().journal(EVENTS, &url);
    let mut shop = Shop::open_with(setup, duplicate_window).await?;
    let mut wanted = vec![first_of(shop.order("first").await?, "first")];
    shop.system.wait_settled().await?;
    shop.system
        .run_ok(&["participant", "drain", EVENTS])
        .await?;
    shop.system
        .run_ok(&["participant", "resume", EVENTS])
        .await?;
    retire(&mut shop.system, &events()).await?;
    let mut copies = Copies::new(EVENTS, url);
    for step in steps {
        let txn = draw_txn();
        let order = shop.transaction(txn, step.0);
        if copies.lose(&mut shop.system, order, step, loss).await? {
            wanted.push(first_of(txn, step.0));
        }
        wanted.push(first_of(shop.order("next").await?, "next"));
        shop.wait_stored(&wanted).await?;
        copies.wake(&mut shop.system, loss).await?;
        copies.end(&mut shop.system).await?;
        shop.wait_stored(&wanted).await?;
    }
    Ok(())
}

/// Proves: a standby reads an outbox of many pages, by rows and by bytes, and publishes each message.
#[tokio::test(flavor = "multi_thread")]
async fn soak_a_large_outbox_is_taken_over() -> anyhow::Result<()> {
    let (_server, url) = database().await?;
    large_outbox(url).await
}

/// Proves the same for MariaDB.
#[tokio::test(flavor = "multi_thread")]
async fn soak_a_large_outbox_in_mariadb_is_taken_over() -> anyhow::Result<()> {
    let server = Mariadb::start(&[]).await?;
    server.sql("create database events").await?;
    large_outbox(server.url_as("root", "events")).await
}

async fn large_outbox(url: String) -> anyhow::Result<()> {
    let mut shop = Shop::open(Setup::new().journal(EVENTS, &url)).await?;
    let first = first_of(shop.order("first").await?, "first");
    shop.wait_stored(&[first]).await?;
    shop.server.kill().await?;
    let (large, mut count) = ("x".repeat(900_000), 1);
    for _ in 0..3 {
        let small = vec![serde_json::json!({"to": "orders.created", "data": "small"}); 1000];
        let part = serde_json::json!({"publish": small})
            .to_string()
            .into_bytes();
        let order = shop.system.client.transaction();
        order
            .at(EVENTS, triumvir_client::payload(part))
            .commit()
            .await?;
        count += 1000;
    }
    loop {
        let order = shop.system.client.transaction();
        match order
            .at(EVENTS, publish("orders.created", &*large))
            .commit()
            .await
        {
            Ok(_) => count += 1,
            Err(error) if error.to_string().contains("maximum is 67108864") => break,
            Err(error) => return Err(error.into()),
        }
    }
    retire(&mut shop.system, &events()).await?;
    let mut copies = Copies::new(EVENTS, url);
    copies.start_with(&mut shop.system, "", &[], HOLDER).await?;
    shop.server.restart().await?;
    shop.system
        .run_ok(&["participant", "drain", EVENTS])
        .await?;
    let context = async_nats::jetstream::new(async_nats::connect(shop.server.url()).await?);
    let stored = context
        .get_stream("ORDERS")
        .await?
        .cached_info()
        .state
        .messages;
    ensure!(stored == count, "{stored} of {count}");
    Ok(())
}

/// Proves: RabbitMQ gets what a lost holder had committed, and the thread of a connection ends with its term.
#[tokio::test(flavor = "multi_thread")]
async fn soak_rabbitmq_gets_the_messages_of_former_terms() -> anyhow::Result<()> {
    let (mut server, url) = database().await?;
    let point = "messages::before-sent=1*off->return(kill)";
    let setup = Setup::new()
        .journal(EVENTS, &url)
        .failpoints(events(), point);
    let mut shop = rabbitmq::Shop::open(setup).await?;
    let standby = shop.system.start_standby(EVENTS, 2).await?;
    let mut wanted = Vec::new();
    for number in 0..5 {
        let data = number.to_string();
        wanted.push(first_of(shop.order(rabbitmq::QUEUE, &data).await?, &data));
        if number == 1 {
            shop.system.wait_killed(&events()).await?;
        }
        wait_no_messages(&server).await?;
        if number > 1 {
            server.kill().await?;
            wait_connections(&mut shop.system, &standby, 0).await?;
            server.restart().await?;
            wait_connections(&mut shop.system, &standby, 1).await?;
        }
    }
    let received = shop.receive(wanted.len()).await?;
    ensure!(received == wanted, "{received:?}");
    Ok(())
}

/// Waits until `copy` has so many threads of RabbitMQ's client library.
async fn wait_connections(
    system: &mut System,
    copy: &ProcessName,
    count: usize,
) -> anyhow::Result<()> {
    let pid = system.cluster.slot(copy)?.pid().context("it runs")?;
    let process = procfs::process::Process::new(pid)?;
    let probe = async |_: &mut Cluster| {
        let threads = process.tasks().map_err(|error| error.to_string())?;
        let names = threads.filter_map(|thread| Some(thread.ok()?.stat().ok()?.comm));
        match names.filter(|name| name == "lapin-io-loop").count() {
            found if found == count => Ok(()),
            found => Err(found.to_string()),
        }
    };
    Ok(system
        .cluster
        .wait_until(&format!("{count} connections"), probe)
        .await?)
}
