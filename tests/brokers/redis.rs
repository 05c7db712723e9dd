//! Redis and Valkey as participants.

mod late;
mod sentinel;

use anyhow::{Context as _, ensure};
use triumvir_client::{Publish, publish, publish_bytes, tombstone};
use triumvir_testkit::{PortLease, Redis};
use triumvir_tests::{Setup, path, wait};

use super::adapter::Adapter;
use super::nats::{EVENTS, events};

const AFTER_STORED: &str = "messages::after-stored";
const BEFORE_SENT: &str = "messages::before-sent";

struct Shop {
    adapter: Adapter,
    server: Redis,
}

impl Shop {
    async fn open(server: Redis) -> anyhow::Result<Self> {
        let adapter = Adapter::start(Setup::new().one_replica(), server.url()).await?;
        Ok(Self { adapter, server })
    }

    /// Runs a command. The values of its answer are separated by spaces.
    async fn ask(&self, line: &str) -> anyhow::Result<String> {
        let words: Vec<_> = line.split(' ').collect();
        Ok(self.server.command(&words).await?.replace('\n', " "))
    }

    async fn expect(&self, line: &str, wanted: &str) -> anyhow::Result<()> {
        let found = self.ask(line).await?;
        ensure!(found == wanted, "{line}: {found:?} instead of {wanted:?}");
        Ok(())
    }

    async fn wait_for(&self, line: &str, wanted: &str) -> anyhow::Result<()> {
        wait(&format!("{line} to answer {wanted}"), async || {
            let found = self.ask(line).await?;
            Ok((found == wanted).then_some(()).ok_or(found))
        })
        .await
    }

    /// Commits messages, and waits until they are published.
    async fn write(&self, messages: &[Publish]) -> anyhow::Result<()> {
        self.adapter.publish(messages).await?;
        self.adapter.drain().await
    }
}

async fn valkey(settings: &[&str]) -> anyhow::Result<Redis> {
    let program = path("target/conda/valkey-server/bin/valkey-server");
    let started = Redis::start_program(&program, settings).await;
    started.context("`cargo xtask test NAME` installs Valkey")
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_gets_streams_lists_and_keys() -> anyhow::Result<()> {
    content(Shop::open(Redis::start(&[]).await?).await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn valkey_gets_streams_lists_and_keys() -> anyhow::Result<()> {
    content(Shop::open(valkey(&[]).await?).await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_loses_and_repeats_nothing() -> anyhow::Result<()> {
    crashes(Shop::open(Redis::start(&[]).await?).await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn valkey_loses_and_repeats_nothing() -> anyhow::Result<()> {
    crashes(Shop::open(valkey(&[]).await?).await?).await
}

/// Proves: the adapter says why it cannot use a server.
#[tokio::test(flavor = "multi_thread")]
async fn cluster_mode_and_a_wrong_password_are_named() -> anyhow::Result<()> {
    let (cluster, plain) = (["--cluster-enabled", "yes"], Redis::start(&[]).await?);
    let port = PortLease::take()?;
    let bus = port.address().port().to_string();
    let cluster = Redis::start(&[&cluster[..], &["--cluster-port", &bus]].concat()).await?;
    let setup = Setup::new().one_replica().database(EVENTS, cluster.url());
    let setup = setup.database("cache", plain.url().replace("//", "//app:hunter2@"));
    let mut system = triumvir_tests::System::start_with(setup).await?;
    let cache = triumvir_testkit::ProcessName::participant("cache");
    system.wait_logged(&events(), "cluster mode").await?;
    system.wait_logged(&cache, "refuses the user").await
}

async fn content(mut shop: Shop) -> anyhow::Result<()> {
    each_destination_gets_its_command(&shop).await?;
    a_wrong_type_delays_only_its_key(&mut shop).await?;
    a_missing_permission_delays_only_its_key(&mut shop).await?;
    a_full_server_gets_no_part_of_a_batch(&mut shop).await?;
    a_replica_gets_nothing_until_it_is_promoted(&mut shop).await
}

async fn crashes(mut shop: Shop) -> anyhow::Result<()> {
    the_adapter_is_killed_at_each_step(&mut shop).await?;
    without_a_receipt_an_operator_decides(&mut shop).await?;
    an_emptied_server_needs_no_operator(&mut shop).await?;
    a_batch_that_is_stored_in_part_is_not_repeated(&mut shop).await
}

async fn each_destination_gets_its_command(shop: &Shop) -> anyhow::Result<()> {
    shop.ask("hset user:2 name ann").await?;
    let messages = [
        publish("stream:orders", "{}").key("42").header("kind", "a"),
        publish("list:jobs", "one").header("traceparent", "00"),
        publish("list:jobs", "two").key("42"),
        publish_bytes("key:user:", [0, 255, b'\r', b'\n']).key("1"),
        tombstone("key:user:", "2"),
    ];
    let txn = shop.adapter.publish(&messages).await?;
    shop.adapter.drain().await?;
    let entry = shop.ask("xrange orders - +").await?;
    let fields = entry.split_once(' ').context("no entry")?.1;
    let wanted = format!("triumvir_id {txn}/events/1 data {{}} key 42 kind a");
    ensure!(fields == wanted, "{entry}");
    shop.expect("rpop jobs 3", "one two").await?;
    shop.expect("--no-raw get user:1", r#""\x00\xff\r\n""#)
        .await?;
    shop.expect("exists user:2", "0").await?;
    for (message, words) in [
        (publish("orders", "1"), "stream:NAME"),
        (publish("list:orders", "1"), "holds a stream, not a list"),
        (publish("stream:user:1", "1"), "holds a string"),
    ] {
        shop.adapter.expect_refused(message, words).await?;
    }
    Ok(())
}

/// The type changes after the vote, through the message before it. The others are in the same batch.
async fn a_wrong_type_delays_only_its_key(shop: &mut Shop) -> anyhow::Result<()> {
    let messages = [
        publish("list:good", "one"),
        publish("key:", "text").key("changed"),
        publish("list:changed", "one"),
        publish("list:good", "two"),
        publish("list:changed", "two"),
    ];
    shop.adapter.publish(&messages).await?;
    shop.adapter.wait_listed("holds a string").await?;
    shop.wait_for("lrange good 0 -1", "two one").await?;
    shop.ask("del changed").await?;
    shop.adapter.drain().await?;
    shop.expect("lrange changed 0 -1", "two one").await?;
    shop.expect("lrange good 0 -1", "two one").await
}

/// A vote checks only the largest message for each destination.
async fn a_missing_permission_delays_only_its_key(shop: &mut Shop) -> anyhow::Result<()> {
    shop.ask("acl setuser default resetkeys ~triumvir.* ~open:* -lpush")
        .await?;
    for to in ["list:open:list", "stream:closed"] {
        let refused = shop.adapter.expect_refused(publish(to, "1"), "permission");
        refused.await?;
    }
    let messages = [
        publish("stream:open:stream", "once"),
        publish("key:", "1").key("closed"),
        publish("key:", "the largest").key("open:key"),
    ];
    shop.adapter.publish(&messages).await?;
    shop.adapter.wait_listed("permission").await?;
    shop.wait_for("get open:key", "the largest").await?;
    shop.ask("acl setuser default allkeys allcommands").await?;
    shop.adapter.drain().await?;
    shop.expect("get closed", "1").await?;
    shop.expect("xlen open:stream", "1").await
}

/// Redis deletes keys even when it is full.
async fn a_full_server_gets_no_part_of_a_batch(shop: &mut Shop) -> anyhow::Result<()> {
    let messages = [tombstone("key:user:", "1"), publish("list:jobs", "full")];
    shop.ask("config set maxmemory 1").await?;
    shop.adapter.publish(&messages).await?;
    shop.adapter.system.wait_logged(&events(), "OOM").await?;
    shop.expect("exists user:1", "1").await?;
    shop.ask("config set maxmemory 0").await?;
    shop.adapter.drain().await?;
    shop.expect("exists user:1", "0").await?;
    shop.expect("rpop jobs 3", "full").await
}

async fn a_replica_gets_nothing_until_it_is_promoted(shop: &mut Shop) -> anyhow::Result<()> {
    let nobody = PortLease::take()?;
    let primary = nobody.address().port();
    shop.ask(&format!("replicaof 127.0.0.1 {primary}")).await?;
    let job = [publish("list:jobs", "promoted")];
    shop.adapter.publish(&job).await?;
    let system = &mut shop.adapter.system;
    system.wait_logged(&events(), "read only replica").await?;
    shop.ask("replicaof no one").await?;
    shop.adapter.drain().await?;
    shop.expect("rpop jobs 3", "promoted").await
}

async fn the_adapter_is_killed_at_each_step(shop: &mut Shop) -> anyhow::Result<()> {
    for step in [
        "messages::before-batch-forced",
        BEFORE_SENT,
        AFTER_STORED,
        "messages::before-confirmed-forced",
    ] {
        let messages = [publish("list:jobs", step), publish("list:jobs", "next")];
        let asked = shop.adapter.die(step, &messages).await?;
        shop.adapter.restart("").await?;
        asked.await??;
        shop.adapter.drain().await?;
        shop.expect("rpop jobs 9", &format!("{step} next")).await?;
    }
    Ok(())
}

/// Keys are simply written again.
async fn without_a_receipt_an_operator_decides(shop: &mut Shop) -> anyhow::Result<()> {
    let (job, key) = (publish("list:jobs", "lost"), publish("key:", "1").key("k"));
    let asked = shop.adapter.die(AFTER_STORED, &[job]).await?;
    shop.ask("flushall").await?;
    shop.adapter.restart("").await?;
    shop.adapter.wait_listed("Redis has no receipt").await?;
    shop.expect("llen jobs", "0").await?;
    shop.adapter.settle(asked.await??, "committed").await?;
    shop.adapter.drain().await?;
    shop.expect("rpop jobs 9", "lost").await?;

    for (end, again) in [("undelivered", "1"), ("delivered", "0")] {
        let asked = shop
            .adapter
            .die(AFTER_STORED, &[publish("list:jobs", end)])
            .await?;
        shop.ask("flushall").await?;
        shop.adapter.restart("").await?;
        shop.adapter.wait_listed("Redis has no receipt").await?;
        let txn = asked.await??;
        shop.adapter.settle(txn, end).await?;
        shop.adapter.drain().await?;
        shop.expect("llen jobs", again).await?;
        let outcome = shop.adapter.system.client.outcome(txn).await?;
        anyhow::ensure!(outcome.ended_otherwise.is_empty(), "{outcome:?}");
    }

    let asked = shop.adapter.die(AFTER_STORED, &[key]).await?;
    shop.ask("flushall").await?;
    shop.adapter.restart("").await?;
    asked.await??;
    shop.adapter.drain().await?;
    shop.expect("get k", "1").await
}

/// No batch was on its way.
async fn an_emptied_server_needs_no_operator(shop: &mut Shop) -> anyhow::Result<()> {
    shop.ask("flushall").await?;
    shop.write(&[publish("list:jobs", "flushed")]).await?;
    shop.expect("rpop jobs 9", "flushed").await?;
    shop.server.kill().await?;
    let job = [publish("list:jobs", "restarted")];
    shop.adapter.publish(&job).await?;
    shop.server.restart().await?;
    shop.adapter.drain().await?;
    shop.expect("rpop jobs 9", "restarted").await
}

/// The script does not check whether a stream has an id left.
async fn a_batch_that_is_stored_in_part_is_not_repeated(shop: &mut Shop) -> anyhow::Result<()> {
    shop.ask(&format!("xadd full {0}-{0} a b", u64::MAX))
        .await?;
    let messages = [publish("list:jobs", "first"), publish("stream:full", "1")];
    let txn = shop.adapter.publish(&messages).await?;
    shop.adapter.wait_listed("failed in its middle").await?;
    shop.adapter.settle(txn, "aborted").await?;
    shop.write(&[publish("list:jobs", "next")]).await?;
    shop.expect("rpop jobs 9", "first next").await
}
